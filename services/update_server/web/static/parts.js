// The pieces that pages share: navigation, actions, headings, tables and states.

import { apiUrl, path, withQuery } from "./api.js";
import { explain, select, text } from "./dialog.js";
import { h } from "./dom.js";
import { number, words } from "./format.js";

export const PAGE_SIZE = 50;
const TOAST_MS = 6000;
const TYPING_MS = 250;

/** The label and the tone of each state of a machine. */
export const STATES = {
  idle: ["Idle", "soft"],
  waiting: ["Waiting", "warn"],
  granted: ["Granted", "busy"],
  downloading: ["Downloading", "busy"],
  downloaded: ["Downloaded", "busy"],
  installed: ["Installed", "busy"],
  deferred: ["Reboot deferred", "warn"],
  held: ["Reboot held", "warn"],
  complete: ["Complete", "good"],
  failed: ["Failed", "bad"],
  "rolled-back": ["Rolled back", "bad"],
  silent: ["Silent", "warn"],
  gone: ["Gone", "soft"],
};
export const FAILED = ["failed", "rolled-back"];
export const UPDATING = ["granted", "downloading", "downloaded", "installed", "deferred"];

export const sum = (states, names) => names.reduce((total, name) => total + (states[name] ?? 0), 0);
export const badge = (label, tone) => h(`span.badge.${tone}`, label);
export const stateBadge = (state) => badge(...(STATES[state] ?? [words(state), "soft"]));

export function route() {
  const [place, search] = location.hash.replace(/^#\/?/, "").split("?");
  const query = Object.fromEntries(new URLSearchParams(search));
  try {
    return { place, segments: place.split("/").map(decodeURIComponent), query };
  } catch {
    return { place, segments: [place], query };
  }
}

/** The URL of this page with some parameters changed. */
export const here = (changes) => withQuery(`#/${route().place}`, { ...route().query, ...changes });
export const groupUrl = (appId, id) => path`#/groups/${appId}/${id}`;
export const machinesUrl = (filters) => withQuery("#/machines", filters);
export const machineLinks = (appId, machines) =>
  machines.map(({ id, alias }, index) => [
    index > 0 && ", ",
    machineLink(appId, id, alias || id.slice(0, 12)),
  ]);
export const machineLink = (appId, id, alias) =>
  h("a", { href: path`#/machines/${appId}/${id}`, title: id }, h("bdi", alias || id));

let toastTimer, typingTimer;

function toast(message) {
  const element = document.querySelector("#toast");
  element.textContent = message;
  clearTimeout(toastTimer);
  toastTimer = setTimeout(() => element.replaceChildren(), TOAST_MS);
}

/** Report a change that the server has accepted, and show its result. */
export function changed(message) {
  toast(message);
  dispatchEvent(new Event("refresh"));
}

export function button(label, action, style, name) {
  const onclick = async (event) => {
    if (event.detail > 1) return; // The second click of a double click.
    try {
      await action();
    } catch (error) {
      if (error.status === undefined) throw error;
      changed(explain(error));
    }
  };
  return h(
    style ? `button.${style}` : "button",
    { type: "button", onclick, "data-key": label, "aria-label": name && `${label} ${name}` },
    label,
  );
}

export const head = (title, subtitle, ...actions) =>
  h("div.head", h("div", h("h1", title), subtitle && h("p", subtitle)), h("div.actions", actions));

export const section = (id, title, actions, ...body) =>
  h("section", { id }, h("div.head", h("h2", title), h("div.actions", actions)), body);

export const facts = (pairs) =>
  h(
    "dl.facts",
    pairs.filter((pair) => pair && pair[1]).map(([name, value]) => [h("dt", name), h("dd", value)]),
  );

export const figures = (entries) =>
  h(
    "dl.figures",
    entries
      .filter(Boolean)
      .map(([name, value, note]) =>
        h("div", h("dt", name), h("dd", value, note && h("small", note))),
      ),
  );

/** A table. A column is [heading, cell function, class], and `key` identifies a row. */
export function table(rows, key, columns, empty) {
  if (!rows.length) return h("p.empty", empty);
  const tag = (name, style) => (style ? `${name}.${style}` : name);
  return h(
    "table",
    h(
      "thead",
      h(
        "tr",
        columns.map(([heading, , style]) =>
          h(tag("th", style), { scope: "col" }, heading || h("span.unseen", "Actions")),
        ),
      ),
    ),
    h(
      "tbody",
      rows.map((row) =>
        h(
          "tr",
          { "data-key": key(row) },
          columns.map(([heading, cell, style]) =>
            h(tag("td", style), { "data-label": heading }, cell(row)),
          ),
        ),
      ),
    ),
  );
}

export function pager(total, query) {
  const offset = Number(query.offset ?? 0);
  if (total <= PAGE_SIZE && !offset) return null;
  const link = (label, to, enabled) =>
    h(
      "a.button.small",
      enabled ? { href: here({ offset: to || null }) } : { "aria-disabled": "true" },
      label,
    );
  const range = `${number(Math.min(offset + 1, total))}–${number(Math.min(offset + PAGE_SIZE, total))}`;
  return h(
    "nav.actions.pager",
    { "aria-label": "Pages" },
    h("span.soft", `${range} of ${number(total)}`),
    h(
      "div.actions",
      link("Previous", Math.max(offset - PAGE_SIZE, 0), offset > 0),
      link("Next", offset + PAGE_SIZE, offset + PAGE_SIZE < total),
    ),
  );
}

export const exportLinks = (name, filters) =>
  ["csv", "json"].map((format) =>
    h(
      "a.button.small",
      { href: apiUrl(`/exports/${name}`, { ...filters, format }), download: "" },
      `Export ${format.toUpperCase()}`,
    ),
  );

/** A field that sets a parameter of the page while the user types. */
export function searchBox(name, label, query) {
  const oninput = ({ target }) => {
    clearTimeout(typingTimer);
    typingTimer = setTimeout(
      () =>
        target.isConnected && location.replace(here({ [name]: target.value.trim(), offset: null })),
      TYPING_MS,
    );
  };
  return text(name, query[name], {
    type: "search",
    placeholder: label,
    "aria-label": label,
    oninput,
  });
}

/** A list that sets a parameter of the page. `parameters` maps a choice to several of them. */
export function filter(
  name,
  label,
  options,
  chosen = "",
  parameters = (value) => ({ [name]: value }),
) {
  const known = options.some(([value]) => value === chosen);
  const onchange = ({ target }) =>
    location.assign(here({ ...parameters(target.value), offset: null }));
  return select(name, known ? options : [...options, [chosen, chosen]], chosen, {
    "aria-label": label,
    onchange,
  });
}

/** A group's name, with its application if the user sees several. */
export const groupName = (group, groups) =>
  groups.every((each) => each.app_id === group.app_id)
    ? group.id
    : `${group.id} (${group.app_id.slice(0, 8)})`;

export function groupFilter(groups, query) {
  const value = (appId, id) => (id ? `${appId ?? ""}/${id}` : "");
  const options = groups.map((group) => [value(group.app_id, group.id), groupName(group, groups)]);
  return filter(
    "group",
    "Group",
    [["", "All groups"], ...options],
    value(query.app_id, query.group_id),
    (choice) => {
      const group = groups.find((each) => value(each.app_id, each.id) === choice);
      return { app_id: group?.app_id, group_id: group?.id };
    },
  );
}
