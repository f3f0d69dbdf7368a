// The tab with the system extensions.

import { action, card, confirm, h, label, muted, notify, table, warnings } from "../common/kit.js";
import { ctl } from "./agent.js";

export const TITLE = "Extensions";

const SOURCES = { release: "Follows updates", local: "Your own", image: "Part of the OS" };
const OWN = "This is the console itself. Use a shell: sudo strakectl extension disable cockpit";

export function load() {
  return ctl(["extension", "list"]);
}

export function view(_status, { extensions, notes }) {
  return card(
    { title: "System extensions" },
    warnings(notes),
    table({
      id: "extensions",
      rows: extensions,
      key: ({ kind, name }) => `${kind} ${name}`,
      columns: [
        { title: "Name", sort: (it) => it.name, cell: (it) => h("strong", {}, it.name) },
        { title: "State", sort: (it) => it.state, cell: state },
        { title: "Source", sort: (it) => SOURCES[it.source] ?? it.source },
        {
          title: "Images",
          cell: (it) => (it.source === "local" ? it.path : it.versions.join(", ")),
        },
        { cell: (it) => it.source === "release" && toggle(it) },
      ],
    }),
  );
}

function state({ state: text, enabled, loaded, problem, hint }) {
  return [
    label(text, loaded ? "success" : enabled ? "danger" : ""),
    [problem, hint].filter(Boolean).map((line) => h("div", {}, muted(line))),
  ];
}

function toggle({ name, enabled }) {
  if (!enabled) return action("Enable", () => enable(name), { name: `Enable ${name}` });
  const options = { name: `Disable ${name}`, disabled: name === "cockpit" && OWN };
  return action("Disable", () => disable(name), options);
}

function enable(name) {
  return confirm({
    title: `Enable ${name}?`,
    loses: "Running services that the extension replaces are restarted.",
    body: h("p", {}, "It is downloaded and loaded at once, and then follows updates."),
    verb: "Enable",
    danger: false,
    submit: () => change("enable", name),
  });
}

function disable(name) {
  return confirm({
    title: `Disable ${name}?`,
    loses: "Its services stop, and its programs are deleted.",
    body: h("p", {}, "Its data in /var stays. Enabling it again needs a download."),
    verb: "Disable",
    submit: () => change("disable", name),
  });
}

async function change(verb, name) {
  const { notes } = await ctl(["extension", verb, name], { admin: true });
  notify(notes.length ? "warning" : "success", `${name} is ${verb}d`, ...notes);
}
