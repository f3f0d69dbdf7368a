// The page "Updates". Everything on it comes from strakectl, rpm-ostree and locksmithctl.

import { currentTab, page, problem, spinner, tabs } from "../common/kit.js";
import { ctl, watchProgress } from "./agent.js";
import * as etc from "./etc.js";
import * as extensions from "./extensions.js";
import * as history from "./history.js";
import * as overview from "./overview.js";
import * as releases from "./releases.js";
import { summary } from "./summary.js";

const TABS = { overview, releases, history, extensions, etc };
const TITLES = Object.fromEntries(Object.entries(TABS).map(([name, tab]) => [name, tab.TITLE]));
const SHELL_TYPES = { danger: "error", warning: "warning", info: "info" };

page({ title: "Updates", load, view, interval: ({ tab }) => TABS[tab].INTERVAL ?? 30000 });
watchProgress();

async function load() {
  const tab = currentTab(TITLES);
  const loadingStatus = ctl(["status"]);
  const own = TABS[tab].load(loadingStatus).catch((error) => error);
  const status = await loadingStatus;
  tellShell(summary(status));
  return { status, tab, own: await own };
}

function view({ status, tab, own }) {
  const shown = currentTab(TITLES);
  if (shown !== tab) return [tabs(TITLES), spinner("Loading")];
  // The overview has the status to show even if its own data is missing.
  const failed = own instanceof Error && tab !== "overview";
  return [tabs(TITLES), failed ? problem(own) : TABS[tab].view(status, own)];
}

/** Put what needs attention in Cockpit's menu, and on the Health card of its Overview page. */
function tellShell({ kind, title, attention }) {
  const status = attention ? { type: SHELL_TYPES[kind], title } : null;
  cockpit.transport.control("notify", { page_status: status });
}
