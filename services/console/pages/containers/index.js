// The page "Container services": units that run containers, their limits, and gear's links.

import {
  action,
  bar,
  buttons,
  bytes,
  card,
  code,
  confirm,
  count,
  facts,
  h,
  label,
  link,
  logLink,
  muted,
  page,
  percent,
  problem,
  run,
  runJson,
  table,
  unitLink,
} from "../common/kit.js";
import { gearDetails, loadGear } from "./gear.js";
import { BACKEND, editLimits } from "./limits.js";

const KINDS = { running: "success", listening: "info", restarting: "warning", failed: "danger" };
const COLUMNS = [
  { title: "Name", sort: (row) => row.name, cell: name },
  { title: "Managed by", sort: (row) => row.manager },
  { title: "State", sort: (row) => row.state, cell: state },
  { title: "CPU", sort: (row) => row.load ?? -1, cell: cpu },
  { title: "Memory", sort: (row) => row.usage?.memory ?? -1, cell: memory },
  { cell: actions },
];

let previous = null;

page({ title: "Container services", load, view, interval: 5000 });

async function load() {
  const found = await runJson([...BACKEND, "list"]);
  const before = new Map(previous?.containers.map((row) => [row.key, row.usage?.cpu_seconds]));
  for (const row of found.containers) {
    const used = (row.usage?.cpu_seconds ?? NaN) - (before.get(row.key) ?? NaN);
    row.load = used >= 0 ? used / (found.seconds - previous.seconds) : null;
  }
  return (previous = found);
}

function view({ containers, errors }) {
  const podman = link("Images, pods and consoles", "/podman");
  return [
    errors.map((error) => problem(error, "The list is incomplete", "warning")),
    card(
      { title: "Services and containers", actions: podman },
      table({
        id: "containers",
        rows: containers,
        key: (row) => row.key,
        name: (row) => row.name,
        columns: COLUMNS,
        search: (row) => [row.name, row.image, row.manager, row.state, row.unit].join(" "),
        details,
        onOpen: (row) => row.manager === "gear" && loadGear(row),
        empty: [
          "There are no containers. To run an image as a service, use ",
          code("gear install IMAGE NAME --start"),
        ],
      }),
    ),
  ];
}

function name(row) {
  return [h("strong", {}, row.name), h("div", {}, muted(row.image))];
}

function state(row) {
  const kills = row.usage?.oom_kills;
  return buttons(
    label(row.state, KINDS[row.state]),
    kills > 0 && label(count(kills, "out-of-memory kill"), "danger"),
  );
}

function cpu({ usage, load }) {
  if (load === null) return usage && muted("…");
  const { cpus } = usage.limits;
  if (!cpus) return percent(load);
  return bar(load / cpus, `${percent(load)} of ${percent(cpus)}`, { usage: true });
}

function memory({ usage }) {
  if (usage?.memory == null) return null;
  const limit = usage.limits.memory;
  if (!limit) return bytes(usage.memory);
  return bar(usage.memory / limit, `${bytes(usage.memory)} of ${bytes(limit)}`, { usage: true });
}

function actions(row) {
  const named = (text, perform) =>
    action(text, perform, { name: `${text} ${row.name}`, kind: "link" });
  const down = ["stopped", "failed"].includes(row.state);
  return [
    action("Limits", () => editLimits(row), { name: `Limits of ${row.name}`, kind: "link" }),
    row.quadlet && down && named("Start", () => control(row, "start")),
    row.quadlet && !down && named("Restart", () => interrupt(row, "Restart")),
    row.quadlet && !down && named("Stop", () => interrupt(row, "Stop")),
  ];
}

async function control(row, verb) {
  const geared = row.manager === "gear";
  await run(geared ? ["gear", verb, row.name] : ["systemctl", verb, "--", row.unit], {
    admin: true,
  });
  if (geared) loadGear(row);
}

function interrupt(row, verb) {
  const afterReboot =
    row.manager === "gear"
      ? "It stays stopped after a reboot."
      : "It starts again at the next boot if its Quadlet file says so.";
  return confirm({
    title: `${verb} ${row.name}?`,
    loses:
      row.manager === "gear"
        ? "Its connections are closed."
        : "Its connections are closed, and the files that it wrote outside its volumes are lost.",
    body: verb === "Stop" && h("p", {}, afterReboot),
    verb,
    submit: () => control(row, verb.toLowerCase()),
  });
}

function details(row) {
  const { container, quadlet, unit, usage } = row;
  const named = encodeURIComponent(container);
  const logs = quadlet
    ? logLink(unit)
    : link("Logs", `/system/logs#/?priority=debug&CONTAINER_NAME=${named}`);
  const inspect = container && link("Inspect", `/podman#/?name=${named}&container=all`);
  return facts(
    ["Show", buttons(logs, inspect)],
    ["Unit", unit && unitLink(unit)],
    ["Quadlet file", row.manager === "Quadlet" && code(quadlet.source)],
    ["Host ports", row.ports.join(", ")],
    ["Shared memory limit", usage?.slice && `${bytes(usage.slice_memory)} for ${usage.slice}`],
    ...(row.manager === "gear" ? gearDetails(row) : []),
  );
}
