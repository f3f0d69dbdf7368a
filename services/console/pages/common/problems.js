// The machine's list of problems, and how a page reports its share to Cockpit.

import { runJson } from "./machine.js";

const BACKGROUND_INTERVAL = 60000;

export const STORAGE_KINDS = [
  "disk-full", "disk-low", "disk-errors", "state-unusable", "volume-locked", "volume-missing",
  "not-mounted",
];

/** Return the list, with the critical problems first. */
export async function loadProblems() {
  return (await runJson(["strakectl", "status", "--json"])).problems;
}

/** Capitalize a message, unless it starts with a name such as a unit's or a program's. */
export function sentence(text) {
  return text.replace(/^(the|a|an|see|remove|delete|unlock|attach|mount|replace)\b/, (word) =>
    word[0].toUpperCase() + word.slice(1),
  );
}

/** Mark the page in Cockpit's menu, and put a line on the Health card of its Overview page. */
export function tellShell([first, ...others]) {
  const more = others.length ? ` (and ${others.length} more)` : "";
  const status = first && {
    type: first.severity === "critical" ? "error" : "warning",
    title: sentence(first.message) + more,
  };
  cockpit.transport.control("notify", { page_status: status ?? null });
}

/**
 * Keep calling `report` while the page is hidden, so that the Health card stays current.
 * The calls never overlap, because their processes would pile up on a machine that is overloaded.
 */
export async function watchInBackground(report) {
  for (;;) {
    await new Promise((resolve) => setTimeout(resolve, BACKGROUND_INTERVAL));
    // The page itself shows a failure once it is opened.
    if (cockpit.hidden) await report().catch(() => {});
  }
}
