// Buttons that start something on the machine, and refresh the page when it has ended.

import { isAdmin } from "./machine.js";
import { clearNotices, notify, redraw, refresh } from "./page.js";
import { button } from "./widgets.js";

const busy = new Set();

/** Return a `task` that changes the machine. It is disabled without administrative access. */
export function action(text, perform, options = {}) {
  const disabled = isAdmin() ? options.disabled : "Needs administrative access";
  return task(text, perform, { ...options, disabled });
}

/**
 * Return a button for something that takes time and may fail.
 *
 * While the promise of `perform()` is pending, the button cannot be pressed again. Afterwards the
 * page is refreshed, and an error is shown. In a table, give each a `name` such as "Stop web".
 */
export function task(text, perform, options = {}) {
  const key = options.id ?? options.name ?? text;
  const onclick = async () => {
    busy.add(key);
    clearNotices();
    redraw();
    try {
      await perform();
    } catch (error) {
      notify("danger", error);
    }
    await refresh();
    busy.delete(key);
    redraw();
  };
  const disabled = options.disabled || busy.has(key);
  const element = button(text, onclick, { ...options, disabled });
  element.setAttribute("aria-busy", busy.has(key));
  return element;
}
