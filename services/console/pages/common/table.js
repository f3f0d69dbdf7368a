// Tables that filter, sort and page their rows, so that thousands of rows stay fast.

import { h } from "./dom.js";
import { redraw } from "./page.js";
import { button, empty as emptyState, muted } from "./widgets.js";

const FILTER_FROM = 10;
const collator = new Intl.Collator(undefined, { numeric: true });
const states = new Map();

/**
 * Return a table. On a narrow screen, each row becomes a list.
 *
 * `id` names the table, which remembers its filter, order, page and open rows. `key(row)`
 * identifies a row. A column has a `title` and `cell(row)`. With `sort(row)`, which returns a
 * string or a number, the column can be sorted and the filter searches it; `sort` alone is also
 * the cell. `end` aligns a column to the right, and a column without a title holds buttons.
 * `search(row)` replaces the text that the filter searches, and `search: false` removes the filter.
 * `details(row)` is shown below a row that the user has opened, and `onOpen(row)` is called then.
 * `name(row)` names the row for screen readers, if its key does not.
 */
export function table(options) {
  const { id, rows, columns, details, empty = "Nothing to show", pageSize = 50 } = options;
  if (!states.has(id)) states.set(id, { filter: "", by: -1, sign: 1, page: 0, open: new Set() });
  const state = states.get(id);
  if (rows.length === 0) return h("div", { id }, emptyState(empty));

  const found = arrange(options, state);
  state.page = Math.max(Math.min(state.page, Math.ceil(found.length / pageSize) - 1), 0);
  const start = state.page * pageSize;
  const shown = found.slice(start, start + pageSize);
  const filtered = options.search !== false && (rows.length > FILTER_FROM || state.filter !== "");
  const headings = columns.map((column, index) => heading(column, index, state));
  return h(
    "div",
    { id },
    (filtered || found.length > pageSize) &&
      h(
        "div",
        { class: "toolbar", key: "toolbar" },
        filtered && filterField(state),
        found.length > pageSize && pager(state, start, shown.length, found.length),
      ),
    h(
      "table",
      { class: details && "expandable" },
      h("thead", {}, h("tr", {}, details && h("td", { class: "toggle" }), headings)),
      shown.map((row) => rowGroup(row, options, state)),
    ),
    found.length === 0 && emptyState("Nothing matches the filter"),
  );
}

function arrange({ rows, columns, key, search }, { filter, by, sign }) {
  const sortable = columns.filter((column) => column.sort);
  const text = search || ((row) => [key(row), ...sortable.map(({ sort }) => sort(row))].join(" "));
  const words = filter.toLowerCase().split(/\s+/).filter(Boolean);
  const matches = (haystack) => words.every((word) => haystack.includes(word));
  const found = words.length ? rows.filter((row) => matches(text(row).toLowerCase())) : rows;
  const sort = columns[by]?.sort;
  if (!sort) return found;
  const compare = (a, b) => (typeof a === "number" ? a - b : collator.compare(a ?? "", b ?? ""));
  return found.toSorted((a, b) => sign * compare(sort(a), sort(b)));
}

function change(state, changes) {
  Object.assign(state, changes);
  redraw();
}

function filterField(state) {
  const oninput = (event) => change(state, { filter: event.target.value, page: 0 });
  const words = { placeholder: "Filter", "aria-label": "Filter" };
  // In a dialog, Enter would submit the form.
  const onkeydown = (event) => event.key !== "Enter";
  return h("input", { type: "search", value: state.filter, oninput, onkeydown, ...words });
}

function pager(state, start, length, total) {
  const turn = (text, name, step, disabled) =>
    button(text, () => change(state, { page: state.page + step }), {
      kind: "link",
      name,
      disabled,
    });
  return h(
    "div",
    { class: "buttons pager" },
    muted(`${start + 1}–${start + length} of ${total.toLocaleString("en")}`),
    turn("Previous", "Previous page", -1, start === 0),
    turn("Next", "Next page", 1, start + length === total),
  );
}

function heading({ title, sort, end }, index, state) {
  if (!title) return h("td", {});
  const sorted = state.by === index;
  const order = sorted ? (state.sign > 0 ? "ascending" : "descending") : null;
  const onclick = () => change(state, { by: index, sign: sorted ? -state.sign : 1, page: 0 });
  const content = sort ? h("button", { type: "button", onclick }, title) : title;
  return h("th", { scope: "col", class: end && "end", "aria-sort": order }, content);
}

function rowGroup(row, { columns, key, name: spoken = key, details, onOpen }, state) {
  const name = String(key(row));
  const open = details && state.open.has(name);
  const onclick = () => {
    if (!state.open.delete(name)) {
      state.open.add(name);
      onOpen?.(row);
    }
    redraw();
  };
  const about = `Details of ${spoken(row)}`;
  const toggle = { type: "button", "aria-expanded": open, "aria-label": about };
  const cell = ({ title, cell, sort, end }) => {
    const attributes = { "data-label": title, class: title ? end && "end" : "actions" };
    const content = (cell ?? sort)(row);
    return h("td", attributes, h("div", {}, content === "" ? null : content));
  };
  return h(
    "tbody",
    { key: name },
    h(
      "tr",
      {},
      details && h("td", { class: "toggle" }, h("button", { ...toggle, onclick })),
      columns.map(cell),
    ),
    open && h("tr", { class: "details" }, h("td", { colspan: columns.length + 1 }, details(row))),
  );
}
