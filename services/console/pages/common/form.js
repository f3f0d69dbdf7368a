// The fields of a dialog. Each `name` becomes a key of the values that the dialog submits.

import { h } from "./dom.js";

/** Return a text field. With `rows`, it has several lines. Other options become attributes. */
export function field(name, title, { value = "", help, ...attributes } = {}) {
  const common = {
    ...control(name, help),
    autocomplete: "off",
    spellcheck: "false",
    ...attributes,
  };
  const input = attributes.rows
    ? h("textarea", common, value)
    : h("input", { type: "text", value, ...common });
  return row(name, title, input, help);
}

/** Return a list to choose from. Each choice is a string or a `[value, text]` pair. */
export function select(name, title, choices, { value, help } = {}) {
  const options = choices
    .map((choice) => (Array.isArray(choice) ? choice : [choice, choice]))
    .map(([own, text]) => h("option", { value: own, selected: own === value }, text));
  return row(name, title, h("select", control(name, help), options), help);
}

/** Return a checkbox. Its value is true or false. */
export function checkbox(name, title, { value = false, help } = {}) {
  const input = h("input", { type: "checkbox", checked: value, ...control(name, help) });
  return h(
    "div",
    { class: "field" },
    h("label", { class: "check" }, input, title),
    hint(name, help),
  );
}

function control(name, help) {
  return { name, id: `field-${name}`, "aria-describedby": help ? `help-${name}` : null };
}

function row(name, title, input, help) {
  const label = h("label", { for: `field-${name}` }, title);
  return h("div", { class: "field" }, label, input, hint(name, help));
}

function hint(name, help) {
  return help && h("small", { id: `help-${name}`, class: "muted" }, help);
}
