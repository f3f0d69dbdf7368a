// Modal dialogs. The browser's <dialog> keeps the focus inside, and closes on Escape.

import { h, render } from "./dom.js";
import { field } from "./form.js";
import { Failure } from "./machine.js";
import { alert, problem } from "./widgets.js";

/**
 * Show a dialog, and return a promise of whether it was submitted.
 *
 * `submit(values)` gets the fields in `body` by name. If it throws, the dialog shows the error and
 * keeps what the user entered. `verb` is the text of its button. Without `submit`, the dialog only
 * shows `body`. If `body` is a function, it is called again whenever the page is drawn.
 */
export function dialog({ title, body, verb = "Save", submit, danger = false, wide = false }) {
  const errors = h("div", { class: "errors" });
  const kind = danger ? "danger" : "primary";
  const accept = submit && h("button", { id: "dialog-submit", class: `button ${kind}` }, verb);
  const cancel = h(
    "button",
    { id: "dialog-cancel", type: "button", class: `button ${submit ? "link" : "secondary"}` },
    submit ? "Cancel" : "Close",
  );
  const content = h("div", { class: "stack" });
  const draw = () => render(content, typeof body === "function" ? body() : body);
  draw();
  if (typeof body === "function") addEventListener("redraw", draw);
  const form = h(
    "form",
    {},
    h("h2", { id: "dialog-title" }, title),
    h("div", { class: "stack" }, errors, content),
    h("footer", { class: "buttons" }, accept, cancel),
  );
  const element = h("dialog", { class: wide && "wide", "aria-labelledby": "dialog-title" }, form);
  let working = false;
  const setWorking = (value) => {
    working = cancel.disabled = value;
    accept.setAttribute("aria-busy", value);
    accept.setAttribute("aria-disabled", value);
  };
  cancel.onclick = () => element.close();
  element.oncancel = () => !working;
  document.body.append(element);
  element.showModal();
  // Enter must not destroy anything by accident.
  const first = form.querySelector("[name]:not([type=checkbox])");
  (first ?? cancel).focus({ preventScroll: !first });

  return new Promise((resolve, reject) => {
    element.onclose = () => {
      element.remove();
      removeEventListener("redraw", draw);
      if (!working) resolve(false);
    };
    form.onsubmit = async (event) => {
      event.preventDefault();
      if (working || !submit) return;
      setWorking(true);
      render(errors, []);
      try {
        await submit(values(form));
        resolve(true);
        element.close();
      } catch (error) {
        // Browsers close a dialog on a second Escape even while it works.
        if (!element.open) reject(error);
        render(errors, problem(error));
        errors.scrollIntoView({ block: "nearest" });
      }
      setWorking(false);
    };
  });
}

/**
 * Ask before a destructive action. `loses` says what will be lost, as a sentence or a list of them.
 * With `typed`, the user must type that text first. The other options are those of `dialog`.
 */
export function confirm({ loses, typed, body, submit = () => {}, ...options }) {
  const [first, ...others] = [loses].flat().filter(Boolean);
  return dialog({
    danger: true,
    ...options,
    body: [
      alert("warning", first, ...others),
      body,
      typed && field("confirmation", `Type ${typed} to confirm`, { required: true }),
    ],
    submit: (entered) => {
      if (typed && entered.confirmation.trim() !== typed) {
        throw new Failure(`Type ${typed} to confirm`);
      }
      return submit(entered);
    },
  });
}

function values(form) {
  const named = [...form.querySelectorAll("[name]")];
  const value = (input) => (input.type === "checkbox" ? input.checked : input.value);
  return Object.fromEntries(named.map((input) => [input.name, value(input)]));
}
