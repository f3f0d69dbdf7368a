// fleet's units and machines. dashboard.js, which fleetd's own page also uses, follows the cluster.
// Changes go through fleetctl, which waits for their result and explains a failure.

import {
  action, alert, bar, button, card, checkbox, confirm, empty, Failure, h, label, muted, notify, pre,
  redraw, run, spinner, table, unitLink,
} from "../common/kit.js";
import { Dashboard } from "./dashboard.js";

const SOCKET = "/run/fleet.sock";
const PROBLEMS = {
  "not-found": "fleet is not running on this machine",
  "access-denied": "Only administrators and the group fleet may see the cluster",
};
const WAIT = "--block-attempts=30";

const opened = new Map();

function request(path) {
  return cockpit.http(SOCKET, { superuser: "try" }).get(`/fleet/v1/${path}`);
}

function isSocketClosedToUser() {
  return run(["test", "-S", SOCKET, "-a", "!", "-w", SOCKET]).then(() => true, () => false);
}

function explained(pending) {
  return new Promise((resolve, reject) =>
    pending.then(resolve, async (error, body) => {
      // Cockpit also reports a socket that the user may not open as not found.
      const isDenied = error.problem === "not-found" && (await isSocketClosedToUser());
      let message = PROBLEMS[isDenied ? "access-denied" : error.problem];
      message ??= `fleet does not respond: ${error.message}`;
      try {
        message = JSON.parse(body).error.message;
      } catch {
        // Only the API's own errors have a body.
      }
      reject(new Failure(message));
    }),
  );
}

const api = {
  get: (path) => explained(request(path)),
  stream(path, onText) {
    const pending = request(path);
    pending.stream((text) => void onText(text));
    return { done: explained(pending), stop: () => pending.close() };
  },
};
const dashboard = new Dashboard(api, () => cockpit.hidden || redraw());
let running = null;

export function loadFleet() {
  running ??= dashboard.run();
}

function withRows(title, view) {
  const { loaded, error } = dashboard;
  if (!loaded && !error) return empty(spinner("Loading"));
  if (!loaded) {
    const advice = "A machine's config makes it part of a cluster, and starts ";
    const isAbsent = error === PROBLEMS["not-found"];
    return empty(h("h2", {}, error), isAbsent && h("p", {}, advice, unitLink("fleet.service"), "."));
  }
  const rows = dashboard.rows();
  return [
    error && alert("warning", "This page may be out of date", error),
    rows.notice && alert("warning", rows.notice),
    card({ title, actions: h("span", { id: "summary", class: "muted" }, rows.summary) }, view(rows)),
  ];
}

async function fleetctl(verb, target, ...flags) {
  const output = await run(["fleetctl", verb, ...flags, "--", target], { admin: true });
  // fleetctl calls a stopped unit "loaded".
  notify("success", verb === "stop" ? `Unit ${target} stopped` : output.trim().split("\n").at(-1));
}

export function unitsView() {
  const state = ({ active, sub, level }) => active && label(sub && sub !== active ? `${active} (${sub})` : active, level);
  const columns = [
    { title: "Unit", sort: (unit) => unit.name },
    { title: "State", sort: (unit) => unit.active, cell: (unit) => state(unit) || muted(unit.desired) },
    { title: "Age", cell: (unit) => unit.age && h("span", { class: "brief" }, unit.age) },
    { title: "Machine", sort: (unit) => unit.where },
    { title: "Reason", sort: (unit) => unit.cause },
    { cell: unitActions },
  ];
  const options = { id: "units", columns, details, onOpen: explain, key: (unit) => unit.name };
  return withRows("Units", ({ units }) =>
    table({ ...options, rows: units, empty: "There are no units. Add one with fleetctl start." }),
  );
}

function unitActions({ name, desired, active, pending }) {
  if (desired === "not in the registry" || /@\.\w+$/.test(name)) return null;
  const offer = (verb, perform) => action(verb, perform, { name: `${verb} ${name}` });
  const ask = (verb, loses) => () =>
    confirm({
      title: `${verb} ${name}?`,
      verb,
      loses,
      submit: () => fleetctl(verb.toLowerCase(), name, WAIT),
    });
  if (desired !== "launched") return offer("Start", () => fleetctl("start", name, WAIT));
  return [
    !pending && active && offer("Restart", ask("Restart", "The unit is unavailable while it restarts.")),
    offer("Stop", ask("Stop", "The unit stops on every machine, until you start it again.")),
  ];
}

function explain({ name }) {
  const found = {};
  opened.set(name, found);
  for (const [part, text] of Object.entries(dashboard.details(name) ?? {})) {
    Promise.resolve(text).then((value) => {
      found[part] = value;
      redraw();
    });
  }
}

function details(unit) {
  const found = opened.get(unit.name) ?? {};
  const part = (title, text) => [h("h3", {}, title), text === undefined ? spinner("Loading") : pre(text)];
  return h(
    "div",
    { class: "stack" },
    part("Reasons", found.reasons),
    part("Journal", found.journal),
    part("Unit file", found.contents),
    h("div", {}, button("Refresh", () => explain(unit), { name: `Refresh ${unit.name}` })),
  );
}

export function machinesView() {
  const usage = (title, resource) => ({
    title,
    sort: (machine) => machine[resource].used,
    cell: ({ [resource]: { used, capacity, text } }) =>
      capacity ? bar(used / capacity, text, { usage: true }) : text,
  });
  const columns = [
    {
      title: "Machine",
      sort: (machine) => `${machine.hostname} ${machine.id}`,
      cell: (machine) => [machine.hostname, h("div", {}, muted(machine.id.slice(0, 8)))],
    },
    { title: "Address", sort: (machine) => machine.address },
    { title: "Status", sort: (machine) => machine.status, cell: statusCell },
    { title: "Units", sort: (machine) => machine.units },
    usage("CPU of units", "cpu"),
    usage("Memory of units", "memory"),
    { title: "Metadata", sort: (machine) => machine.metadata },
    { cell: machineActions },
  ];
  return withRows("Machines", ({ machines }) =>
    table({ id: "machines", rows: machines, columns, key: (machine) => machine.id }),
  );
}

function statusCell({ status, level }) {
  return label(status.split(":")[0], level);
}

function machineActions(machine) {
  const name = machine.hostname || machine.id.slice(0, 8);
  const offer = (verb, perform) =>
    action(verb, perform, { name: `${verb} ${name} (${machine.id.slice(0, 8)})` });
  const drain = () =>
    confirm({
      title: `Drain ${name}?`,
      verb: "Drain",
      loses: [
        "Its units stop here and start on other machines. Their data on this machine does not move.",
        "Global units and single writers stay. The machine gets no new units until you uncordon it.",
      ],
      body: checkbox("force", "Also stop units that fit nowhere else, and move single writers"),
      submit: ({ force }) =>
        fleetctl("drain", machine.id, WAIT, force ? "--force" : "--keep-single-writers"),
    });
  const toggle = machine.cordoned ? "Uncordon" : "Cordon";
  return [offer(toggle, () => fleetctl(toggle.toLowerCase(), machine.id)), offer("Drain", drain)];
}
