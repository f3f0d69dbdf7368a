// The tab with the owner's changes to /etc, and its snapshots.

import {
  action,
  card,
  code,
  confirm,
  count,
  dateTime,
  dialog,
  empty,
  field,
  h,
  isAdmin,
  label,
  notify,
  pre,
  problem,
  redraw,
  run,
  spinner,
  table,
  warnings,
} from "../common/kit.js";
import { ctl } from "./agent.js";

export const TITLE = "/etc";
export const INTERVAL = 0; // Loading reads all of /etc.

const KINDS = { conflict: "danger", modified: "info", added: "success" };
const LINES = { "+": "added", "-": "removed", "@": "muted" };
const REASONS = new Map([
  ["update", "Before an update"],
  ["rollback", "Before a rollback"],
  ["config", "Before a config was applied"],
  ["restore", "Before files were restored"],
  ["manual", "Taken by hand"],
]);
/** Files that cannot be restored, because they hold the machine's accounts and identity. */
const PER_MACHINE = /^\/etc\/(passwd|group|g?shadow|sub[ug]id|machine-id)$/;
const MAX_LINES = 2000;
const diffs = new Map();

export async function load() {
  if (!isAdmin()) return null;
  const [changed, { snapshots }] = await Promise.all([ctl(["etc", "diff"]), ctl(["etc", "log"])]);
  return { ...changed, snapshots };
}

export function view(_status, found) {
  if (!found) return empty("Only administrators can see the changes to /etc.");
  const take = action("Take a snapshot", snapshot, { id: "snapshot" });
  return [
    card({ title: "Your changes to /etc" }, warnings(found.notes), files(found.files)),
    card({ title: "Snapshots", actions: take }, snapshots(found.snapshots)),
  ];
}

function files(rows) {
  const named = (text, perform, path) =>
    action(text, () => perform(path), { name: `${text} ${path}`, kind: "link" });
  const offers = ({ path, state }) => [
    state === "conflict" && named("Keep", keep, path),
    state !== "added" && !PER_MACHINE.test(path) && named("Restore", restore, path),
  ];
  return table({
    id: "files",
    rows,
    key: (file) => file.path,
    pageSize: 20,
    empty: "/etc is as the release ships it.",
    columns: [
      { title: "File", sort: (file) => file.path, cell: (file) => code(file.path) },
      { title: "Change", sort: (it) => it.state, cell: (it) => label(it.state, KINDS[it.state]) },
      { cell: offers },
    ],
    details: ({ path }) => diff(diffs.get(path)),
    onOpen: ({ path }) => loadDiff(path),
  });
}

async function loadDiff(path) {
  diffs.delete(path);
  diffs.set(path, await etc("diff", path).catch((error) => error));
  redraw();
}

function diff(text) {
  if (text === undefined) return spinner("Loading");
  if (text instanceof Error) return problem(text);
  const lines = text.trimEnd().split("\n");
  const left = lines.length - MAX_LINES;
  return pre(
    lines.slice(0, MAX_LINES).map((line) => h("div", { class: LINES[line[0]] }, line)),
    left > 0 && `… and ${count(left, "more line")}`,
  );
}

function snapshots(rows) {
  const offer = (it) =>
    !it.error &&
    action("Revert", () => revert(it), { name: `Revert to ${it.number}`, kind: "link" });
  return table({
    id: "snapshots",
    rows,
    key: (it) => it.number,
    pageSize: 10,
    empty: "There are no snapshots. One is taken before each update.",
    columns: [
      { title: "Number", sort: (it) => it.number },
      { title: "Time", sort: (it) => it.time, cell: (it) => dateTime(it.time) },
      { title: "Release", sort: (it) => it.release },
      { title: "Reason", sort: (it) => it.error ?? REASONS.get(it.reason) ?? it.reason },
      { cell: offer },
    ],
  });
}

function etc(...words) {
  return run(["strakectl", "etc", ...words], { admin: true });
}

function restore(path) {
  return confirm({
    title: "Restore the release's version?",
    loses: `Your changes to ${path} are undone.`,
    body: h("p", {}, "A snapshot is taken first. No service is restarted."),
    verb: "Restore",
    submit: async () => notify("success", await etc("restore", path)),
  });
}

function keep(path) {
  return confirm({
    title: "Keep your version?",
    loses: `The release's changes to ${path} are not applied, and the note about them is removed.`,
    verb: "Keep",
    danger: false,
    submit: () => etc("keep", path),
  });
}

function snapshot() {
  return dialog({
    title: "Take a snapshot of /etc",
    body: field("reason", "Note", { placeholder: "Optional" }),
    verb: "Take snapshot",
    submit: async ({ reason }) =>
      notify("success", await etc("snapshot", ...(reason.trim() ? [`--reason=${reason}`] : []))),
  });
}

function revert({ number, time }) {
  return confirm({
    title: `Revert /etc to snapshot ${number}?`,
    loses: [
      `All changes to /etc since ${dateTime(time)} are undone, and later files are removed.`,
      "Users, passwords and network settings go back too.",
    ],
    body: h("p", {}, "A snapshot is taken first. No service is restarted."),
    verb: "Revert",
    submit: async () => notify("success", "Reverted /etc", await etc("revert", String(number))),
  });
}
