// Cards, buttons, labels and other small parts, in the style of Cockpit's own pages.
// A `kind` is "success", "info", "warning" or "danger".

import { h } from "./dom.js";

/** Return a card with a heading, and optionally buttons beside it. */
export function card({ title, id, actions }, ...children) {
  const header = h("header", {}, h("h2", {}, title), actions && buttons(actions));
  return h("section", { class: "card", id }, header, children);
}

/** Return cards side by side, or below each other on a narrow screen. */
export function grid(...cards) {
  return h("div", { class: "grid" }, cards);
}

/** Return a row of buttons or labels that wraps. */
export function buttons(...children) {
  return h("div", { class: "buttons" }, children);
}

/**
 * Return a button. `kind` is "primary", "secondary", "danger" or "link". `disabled` may be the
 * reason, which becomes the tooltip. A disabled button can still be reached with the keyboard.
 */
export function button(text, onclick, { kind = "secondary", disabled = false, id, name } = {}) {
  const attributes = {
    type: "button",
    id,
    key: name,
    class: `button ${kind}`,
    "aria-label": name,
    "aria-disabled": Boolean(disabled),
    title: typeof disabled === "string" ? disabled : null,
    onclick: disabled ? null : () => void onclick(),
  };
  return h("button", attributes, text);
}

/** Return a link to a page of the console, such as "/system/services#/sshd.service". */
export function link(text, path) {
  const onclick = (event) => {
    if (event.ctrlKey || event.metaKey || event.shiftKey) return;
    event.preventDefault();
    cockpit.jump(path);
  };
  return h("a", { href: path, target: "_top", onclick }, text);
}

/** Return a link to a systemd unit on Cockpit's Services page. */
export function unitLink(unit, text = unit) {
  return link(text, `/system/services#/${encodeURIComponent(unit)}`);
}

/** Return a link to a unit's messages on Cockpit's Logs page. */
export function logLink(unit, text = "Logs") {
  return link(text, `/system/logs#/?priority=debug&service=${encodeURIComponent(unit)}`);
}

/** Return tabs for `{ name: title }`. The name of the current one is in the page's URL. */
export function tabs(titles) {
  const current = currentTab(titles);
  const tab = ([name, title]) =>
    h("a", { href: `#/${name}`, id: `tab-${name}`, "aria-current": name === current }, title);
  return h("nav", { class: "tabs" }, Object.entries(titles).map(tab));
}

/** Return the name of the current tab, which is the first unless the URL has another. */
export function currentTab(titles) {
  const [name] = cockpit.location.path;
  return Object.hasOwn(titles, name) ? name : Object.keys(titles)[0];
}

/** Return a list of `[term, value]` pairs. Pairs without a value are left out. */
export function facts(...pairs) {
  const shown = pairs.filter((pair) => pair && ![null, undefined, false, ""].includes(pair[1]));
  const row = ([term, value]) => h("div", { key: term }, h("dt", {}, term), h("dd", {}, value));
  return h("dl", { class: "facts" }, shown.map(row));
}

/** Return a short status in a coloured pill. Without a kind, it is grey. */
export function label(text, kind = "") {
  return h("span", { class: `label ${kind}` }, text);
}

/** Return a message box. */
export function alert(kind, title, ...details) {
  const lines = details.filter(Boolean).map((line) => h("div", {}, line));
  const role = kind === "danger" ? "alert" : null;
  return h("div", { class: `alert ${kind}`, role }, h("strong", {}, title), lines);
}

/** Return one message box for a command's warnings, or nothing if there are none. */
export function warnings(notes) {
  return notes.length > 0 && alert("warning", notes.length > 1 ? "Warnings" : "Warning", ...notes);
}

/** Return a message box for an error, or for any object with `message` and `hint`. */
export function problem({ message, hint }, title = null, kind = "danger") {
  return title ? alert(kind, title, message, hint) : alert(kind, message, hint);
}

/** Return a bar for a fraction from 0 to 1. With `usage`, it changes colour as it fills up. */
export function bar(fraction, text, { usage = false } = {}) {
  const value = Math.round(Math.min(Math.max(fraction || 0, 0), 1) * 100);
  const kind = !usage || value < 80 ? "" : value < 90 ? "warning" : "danger";
  const track = { role: "progressbar", "aria-valuenow": value, "aria-label": text };
  const filled = h("div", { style: { width: `${value}%` } });
  return h("div", { class: `bar ${kind}` }, h("span", {}, text), h("div", track, filled));
}

/** Return a spinner with a text. */
export function spinner(text) {
  return h("span", { class: "spinner", role: "status" }, text);
}

/** Return the text that stands in for an empty list. */
export function empty(...children) {
  return h("div", { class: "empty" }, children);
}

/** Return secondary text. */
export function muted(...children) {
  return h("span", { class: "muted" }, children);
}

/** Return a name or a command in a fixed-width font. */
export function code(text) {
  return h("code", {}, text);
}

/** Return a scrolling block of text in a fixed-width font. */
export function pre(...children) {
  return h("pre", { tabindex: 0 }, children);
}
