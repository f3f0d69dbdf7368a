// The tab with past updates and their results.

import { card, dateTime, label, logLink, table } from "../common/kit.js";
import { ctl } from "./agent.js";

export const TITLE = "History";

const KINDS = { good: "success", staged: "info", failed: "danger" };

export function load() {
  return ctl(["history"]);
}

export function view(_status, { history }) {
  const result = (entry) => label(entry.description, KINDS[entry.result]);
  return card(
    { title: "Past updates", actions: logLink("update-engine.service", "The update agent's log") },
    table({
      id: "history",
      rows: history.toReversed(),
      key: (entry) => `${entry.time} ${entry.version}`,
      empty: "No update has been installed.",
      columns: [
        { title: "Time", sort: (entry) => entry.time, cell: (entry) => dateTime(entry.time) },
        { title: "From", sort: (entry) => entry.previous },
        { title: "To", sort: (entry) => entry.version },
        { title: "Result", sort: (entry) => entry.description, cell: result },
      ],
    }),
  );
}
