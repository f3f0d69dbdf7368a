// The key browser. It holds one page of one folder, and reads it again when a watch reports changes.

import {
  action, alert, button, buttons, bytes, card, code, confirm, count, dialog, empty, Failure, field, h,
  label, muted, pre, problem, redraw, select, spinner, table,
} from "../common/kit.js";
import { ask, connectionControls, onWatch } from "./etcd.js";

const MAX_CHANGES = 50;
const MAX_SHOWN = 20000;
const OWNED = ["/strake/fleet/", "/coreos.com/"];
const OWNED_WARNING = "fleet, flannel or the reboot lock owns this. A change can disrupt the cluster.";

let shown = null;
let starts = [""];
let watched = null;
let changes = [];
let changeCount = 0;
let reloading = false;
let isStale = false;
const values = new Map();

const isOwned = (key) => OWNED.some((own) => key.startsWith(own));
const prefix = () => String(cockpit.location.options.prefix ?? "");
const go = (to) => cockpit.location.go(["keys"], to ? { prefix: to } : {});

export async function loadKeys() {
  const key = prefix();
  if (shown?.key !== key) [starts, changes, changeCount] = [[""], [], 0];
  const start = starts.at(-1);
  const isCurrent = () => key === prefix() && start === starts.at(-1);
  try {
    const listing = await ask("list", { key, start });
    if (!isCurrent()) return;
    shown = { key, ...listing };
    const revisions = new Map(listing.entries.map((entry) => [entry.key, entry.revision]));
    for (const [name, known] of values) {
      if (revisions.has(name) && revisions.get(name) !== known.revision) readValue({ key: name });
    }
    if (watched !== key && !cockpit.hidden) {
      watched = key;
      await ask("watch", { key, revision: listing.revision });
    }
  } catch (failure) {
    if (isCurrent()) shown = { key, failure };
  }
}

export function stopWatching() {
  if (watched !== null) ask("unwatch").catch(() => {});
  watched = null;
}

onWatch((report) => {
  if (!report) values.clear();
  if (!report || report.error) watched = null;
  else if (report.watch === watched) {
    changes = [...report.changes.reverse(), ...changes].slice(0, MAX_CHANGES);
    changeCount += report.count;
    reload();
  }
});

/** Read the page again, with one request at a time however many changes arrive. */
async function reload() {
  isStale = true;
  if (reloading) return;
  for (reloading = true; isStale; redraw()) {
    isStale = false;
    await loadKeys();
  }
  reloading = false;
}

async function readValue({ key, keys }) {
  if (keys) return;
  values.set(key, await ask("read", { key }).catch((failure) => ({ failure })));
  redraw();
}

export function keysView() {
  const actions = [...connectionControls(), action("New key", () => edit(null), { id: "new-key" })];
  const isLoaded = shown?.key === prefix();
  const body = !isLoaded ? empty(spinner("Loading")) : shown.failure ? failureView() : listingView();
  return [card({ title: "Keys", actions }, prefixForm(), body), isLoaded && !shown.failure && changesCard()];
}

function failureView() {
  return problem(shown.failure, "The keys cannot be listed", "warning");
}

function prefixForm() {
  const onsubmit = (event) => {
    event.preventDefault();
    go(event.target.elements.prefix.value);
  };
  const input = {
    id: "prefix",
    key: prefix(),
    value: prefix(),
    placeholder: "Prefix, such as /services/",
    "aria-label": "Prefix",
    autocomplete: "off",
    spellcheck: "false",
  };
  const up = () => go(prefix().replace(/[^/]*\/?$/, ""));
  return h(
    "form",
    { id: "prefix-form", onsubmit },
    button("Up", up, { id: "up", disabled: prefix() === "" }),
    h("input", input),
    h("button", { class: "button secondary" }, "List"),
  );
}

function listingView() {
  const { entries, next, total, partial } = shown;
  const folder = prefix().replace(/[^/]*$/, "");
  const name = ({ key }) => code(key.slice(folder.length) || key);
  const columns = [
    {
      title: "Name",
      cell: (row) =>
        row.keys ? button(name(row), () => go(row.key), { kind: "link", name: `Open ${row.key}` }) : name(row),
    },
    { title: "Value", cell: contents },
    { title: "Revision", cell: (row) => row.revision, end: true },
    { cell: rowActions },
  ];
  const turn = (text, to, disabled) =>
    button(text, () => ((starts = to), reload()), { kind: "link", name: `${text} page`, disabled });
  const pager = [
    turn("Previous", starts.slice(0, -1), starts.length === 1),
    turn("Next", [...starts, next], next === null),
  ];
  const summary = `${count(total, "key")}${partial ? " that you may read" : ""}`;
  const isPaged = starts.length > 1 || next !== null;
  return [
    h("div", { class: "toolbar" }, h("span", { id: "total", class: "muted" }, summary), isPaged && buttons(pager)),
    table({
      id: "keys",
      rows: entries,
      columns,
      key: (row) => row.key,
      search: false,
      details,
      onOpen: readValue,
      empty: "No keys have this prefix",
    }),
  ];
}

function contents({ keys, preview, size, lease }) {
  if (keys) return muted(count(keys, "key"));
  const value = preview ? code(preview.replace(/\s+/g, " ")) : muted(bytes(size));
  return buttons(value, lease && label("Has a lease"));
}

function details({ key, keys }) {
  if (keys) return button(`Open ${key}`, () => go(key), { kind: "link" });
  const found = values.get(key);
  if (!found) return button("Show the value", () => readValue({ key }), { kind: "link" });
  if (found.failure) return problem(found.failure);
  const notes = [
    bytes(found.size),
    `version ${found.version}`,
    found.encoding === "base64" && "shown in Base64",
    found.value.length > MAX_SHOWN && "shortened",
    found.lease && `lease ${found.lease}`,
  ];
  return [found.size > 0 && pre(found.value.slice(0, MAX_SHOWN)), muted(notes.filter(Boolean).join(", "))];
}

function rowActions(row) {
  const { key, keys } = row;
  const { revision } = shown;
  const open = async () => edit(await ask("read", { key }));
  const remove = () =>
    confirm({
      title: keys ? `Delete ${count(keys, "key")}?` : "Delete this key?",
      verb: "Delete",
      typed: keys > 1 && String(keys),
      loses: [
        keys ? `Every key that starts with ${key} will be lost.` : `${key} and its value will be lost.`,
        (isOwned(key) || (keys && OWNED.some((own) => own.startsWith(key)))) && OWNED_WARNING,
      ],
      submit: () => ask("delete", { key, revision, folder: Boolean(keys) }),
    });
  return [
    !keys && action("Edit", open, { name: `Edit ${key}` }),
    action("Delete", remove, { name: `Delete ${key}`, kind: "danger" }),
  ];
}

function edit(found) {
  const help = "Write \\\\ for a backslash, and \\xNN for any byte.";
  let isWarned = isOwned(found?.key ?? prefix());
  return dialog({
    title: found ? `Edit ${found.key}` : "New key",
    wide: true,
    body: [
      isWarned && alert("warning", OWNED_WARNING),
      !found && field("key", "Key", { value: prefix(), required: true, help }),
      field("value", "Value", { value: found?.value, rows: 12 }),
      select("encoding", "The value is written as", [["text", "Text"], ["base64", "Base64"]], {
        value: found?.encoding,
      }),
    ],
    submit: (entered) => {
      if (!found && !isWarned && isOwned(entered.key)) {
        isWarned = true;
        throw new Failure(OWNED_WARNING, "To write the key anyway, save again.");
      }
      return ask("write", { key: found?.key, revision: found?.revision ?? 0, ...entered });
    },
  });
}

function changesCard() {
  const columns = [
    { title: "Key", cell: (change) => code(change.key) },
    { title: "Change", cell: ({ type, size }) => (type === "put" ? `Written, ${bytes(size)}` : "Deleted") },
    { title: "Revision", cell: (change) => change.revision, end: true },
  ];
  const state = watched === prefix() ? label("Live", "success") : label("Not watching", "warning");
  return card(
    { title: "Changes", actions: [changeCount > 0 && muted(count(changeCount, "change")), state] },
    table({
      id: "changes",
      rows: changes,
      columns,
      key: (change) => `${change.revision} ${change.key}`,
      search: false,
      pageSize: 10,
      empty: "Changes to these keys appear here as they happen",
    }),
  );
}
