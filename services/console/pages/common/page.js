// The life of a page: loading its data, drawing it, and coping with failures.

import { h, render } from "./dom.js";
import { isAdmin, watchAdmin } from "./machine.js";
import { reloadAfterReboot } from "./reconnect.js";
import { alert, problem, spinner } from "./widgets.js";

const READ_ONLY = "This page is read-only. Turn on administrative access to make changes.";

let definition = null;
let data;
let failed = null;
let notices = [];
let timer = null;
let loading = null;
let queued = null;

/**
 * Start the page, which fills the document's <main>.
 *
 * `load()` returns a promise of the data. It is called every `interval` milliseconds while the
 * page is visible, and after each action. `interval` may be a function of the data. If loading
 * fails, the last data stays on the page under a warning, and the page keeps trying.
 * `view(data)` returns the elements. A page without actions sets `readOnly`.
 */
export function page({ title, load, view, interval = 5000, readOnly = false }) {
  definition = { title, load, view, interval, readOnly };
  redraw();
  watchAdmin(() => refresh());
  reloadAfterReboot();
  cockpit.addEventListener("visibilitychange", () => cockpit.hidden || refresh());
  cockpit.addEventListener("locationchanged", () => {
    redraw();
    refresh();
  });
}

/** Load the data again. The promise resolves when data from after this call has been drawn. */
export function refresh() {
  if (loading) {
    queued ??= loading.then(() => {
      queued = null;
      return refresh();
    });
    return queued;
  }
  clearTimeout(timer);
  loading = loadOnce().finally(() => (loading = null));
  return loading;
}

async function loadOnce() {
  try {
    data = await definition.load();
    failed = null;
  } catch (error) {
    failed = error;
  }
  const { interval } = definition;
  const delay = typeof interval !== "function" ? interval : failed ? 5000 : interval(data);
  if (delay) timer = setTimeout(() => cockpit.hidden || refresh(), delay);
  redraw();
}

/** Show a message until the user closes it or starts another action. `message` may be an Error. */
export function notify(kind, message, ...details) {
  notices = [...notices.slice(-2), { kind, message, details }];
  redraw();
}

/** Remove the messages of earlier actions. */
export function clearNotices() {
  notices = [];
}

/** Draw the page again from the data that it has. */
export function redraw() {
  const loaded = data !== undefined;
  const title = loaded ? "This page may be out of date" : "This page could not be loaded";
  render(document.querySelector("main"), [
    h("h1", { class: "screen-reader" }, definition.title),
    h("div", { id: "notices", "aria-live": "polite" }, notices.map(notice)),
    failed && h("div", { id: "stale" }, problem(failed, title, loaded ? "warning" : "danger")),
    loaded &&
      !definition.readOnly &&
      !isAdmin() &&
      h("div", { id: "read-only" }, alert("info", READ_ONLY)),
    loaded && h("div", { id: "content", class: "stack" }, definition.view(data)),
    !loaded && !failed && h("div", { id: "loading", class: "empty" }, spinner("Loading")),
  ]);
  dispatchEvent(new Event("redraw"));
}

function notice(entry) {
  const { kind, message, details } = entry;
  const element =
    message instanceof Error ? problem(message, null, kind) : alert(kind, message, ...details);
  const onclick = () => {
    notices = notices.filter((other) => other !== entry);
    redraw();
  };
  element.append(h("button", { class: "close", "aria-label": "Close", onclick }, "×"));
  return element;
}
