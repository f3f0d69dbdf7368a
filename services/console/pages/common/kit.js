// The look and the widgets that the console's own pages share.
//
// A page is a function from data to elements. `page` loads the data, calls that function whenever
// something has changed, and updates the document in place, so that focus and scrolling are kept.
// Strings always become text nodes: nothing here parses HTML.

export { confirm, dialog } from "./dialog.js";
export { h } from "./dom.js";
export { ago, bytes, count, dateTime, percent } from "./format.js";
export { checkbox, field, select } from "./form.js";
export { Failure, isAdmin, run, runJson, stream } from "./machine.js";
export { notify, page, redraw, refresh } from "./page.js";
export { table } from "./table.js";
export { action, task } from "./tasks.js";
export * from "./widgets.js";
