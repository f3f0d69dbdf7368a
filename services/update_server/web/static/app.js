// Shows the page that the URL's fragment names, and keeps it up to date.
//
// A page has `load(query, ...segments)`, which fetches its data, and `view(data, query)`, which
// returns its elements. The fragment holds all of a page's state, so links and the Back button work.

import { get, may, send, session } from "./api.js";
import * as audit from "./audit.js";
import { explain } from "./dialog.js";
import { h, render } from "./dom.js";
import { dateTime, now } from "./format.js";
import * as group from "./group.js";
import * as locks from "./locks.js";
import { loginForm } from "./login.js";
import * as machine from "./machine.js";
import * as machines from "./machines.js";
import * as overview from "./overview.js";
import { button, head, route } from "./parts.js";
import * as releases from "./releases.js";
import * as rollout from "./rollout.js";
import * as tokens from "./tokens.js";
import * as vulnerabilities from "./vulnerabilities.js";
import * as vulnerability from "./vulnerability.js";

const REFRESH_MS = 3000;
/** The pages by their first segment and their number of further segments. */
const PAGES = new Map(
  Object.entries({
    "/0": overview,
    "groups/2": group,
    "rollouts/1": rollout,
    "machines/0": machines,
    "machines/2": machine,
    "releases/0": releases,
    "vulnerabilities/0": vulnerabilities,
    "vulnerabilities/1": vulnerability,
    "locks/0": locks,
    "audit/0": audit,
    "tokens/0": tokens,
  }),
);
const SECTIONS = [
  ["", "Overview"],
  ["machines", "Machines"],
  ["releases", "Releases"],
  ["vulnerabilities", "Vulnerabilities"],
  ["locks", "Locks"],
  ["audit", "Audit"],
  ["tokens", "Tokens"],
];
const NOT_FOUND = {
  load() {
    throw Object.assign(new Error("there is no such page"), { status: 404 });
  },
};

const $ = (selector) => document.querySelector(selector);
const product = document.title;
let timer,
  latest = 0,
  shown = null,
  loadedAt = 0;

async function refresh() {
  clearTimeout(timer);
  const request = ++latest,
    started = performance.now();
  const {
    segments: [name, ...rest],
    query,
  } = route();
  const key = JSON.stringify([name, rest]);
  const page = PAGES.get(`${name}/${rest.length}`) ?? NOT_FOUND;
  try {
    session.identity ??= await get("/whoami");
    const data = await page.load(query, ...rest);
    if (request !== latest) return;
    show(key, name, page.view(data, query));
    loadedAt = now();
  } catch (error) {
    if (request !== latest) return;
    if (error.status === undefined) reportError(error);
    if (error.status === 401) return showLogin();
    if (key === shown && (error.status === 0 || error.status >= 500)) {
      $("#stale").textContent = `${explain(error)} This is the state of ${dateTime(loadedAt)}.`;
      $("#stale").hidden = false;
    } else {
      show(`error ${key}`, name, [
        head("This page cannot be shown"),
        h("p.note.bad", explain(error)),
        h("a", { href: "#/" }, "Go to the overview"),
      ]);
    }
  }
  // A slow server is asked less often.
  const pause = Math.max(REFRESH_MS, 5 * (performance.now() - started));
  timer = setTimeout(() => document.hidden || refresh(), Math.min(pause, 10 * REFRESH_MS));
}

function show(key, section, content) {
  const main = $("main"),
    moved = key !== shown;
  if (moved) main.replaceChildren();
  render(main, content);
  showHeader(SECTIONS.some(([name]) => name === section) ? section : "");
  $("#stale").hidden = true;
  document.title = `${$("h1").firstChild.textContent} · ${product}`;
  if (moved && shown !== null) {
    scrollTo(0, 0);
    main.focus({ preventScroll: true });
  }
  shown = key;
}

function showHeader(section) {
  const { identity } = session;
  const sections = identity ? SECTIONS.filter(([name]) => name !== "tokens" || may("admin")) : [];
  render(
    $("header nav"),
    sections.map(([name, label]) =>
      h("a", { href: `#/${name}`, "aria-current": name === section && "page" }, label),
    ),
  );
  render(
    $("#account"),
    identity && [
      h("span.soft", { title: identity.roles.join(", ") }, identity.user),
      button("Log out", logOut, "small"),
    ],
  );
}

async function showLogin() {
  const expired = session.identity !== null;
  session.identity = null;
  if (shown === "login") return;
  closeDialogs();
  const { oidc } = await get("/login-options").catch(() => ({}));
  show("login", "", loginForm({ oidc, expired, done: refresh }));
  $("[name=token]").focus();
}

async function logOut() {
  await send("DELETE", "/session");
  session.identity = null;
  await refresh();
}

const closeDialogs = () => document.querySelectorAll("dialog").forEach((dialog) => dialog.close());

addEventListener("hashchange", () => {
  closeDialogs();
  refresh();
});
addEventListener("refresh", refresh);
document.addEventListener("visibilitychange", () => document.hidden || refresh());
addEventListener("keydown", (event) => {
  if (event.key !== "/" || event.ctrlKey || event.metaKey || event.altKey) return;
  if (!session.identity || event.target.closest("input, select, dialog")) return;
  event.preventDefault();
  if ($("[type=search]")) return $("[type=search]").focus();
  history.pushState(null, "", "#/machines");
  refresh().then(() => $("[type=search]")?.focus());
});
$("#skip").onclick = () => $("main").focus();

// The provider's login returns to the start page, and not to the page that asked for it.
const wanted = sessionStorage.getItem("page");
sessionStorage.removeItem("page");
if (wanted && !location.hash) history.replaceState(null, "", wanted);
refresh();
