// The tab with the state of updates, the two slots, the settings and the reboot lock.

import {
  action,
  ago,
  alert,
  bar,
  buttons,
  bytes,
  card,
  code,
  dateTime,
  facts,
  grid,
  h,
  label,
  muted,
  percent,
  problem,
  runJson,
  spinner,
  table,
  task,
  warnings,
} from "../common/kit.js";
import * as actions from "./actions.js";
import { busy, progress, staged } from "./agent.js";
import { compare } from "./changes.js";
import { summary } from "./summary.js";

export const TITLE = "Overview";

const STRATEGIES = {
  "best-effort": "Automatic, with the reboot lock if etcd is configured",
  "etcd-lock": "Automatic, with the reboot lock in etcd",
  "fleet-lock": "Automatic, with a slot from the FleetLock server",
  reboot: "Automatic, without a lock",
};

/** The slots, and the agent's status at the time they were read. */
let known = null;

/** Return the slots. Reading them is slow, and they do not change unless the status does. */
export async function load(loadingStatus) {
  const read = () => runJson(["rpm-ostree", "status", "--json"]);
  const [status, first] = await Promise.all([loadingStatus, known ? null : read()]);
  const key = JSON.stringify(status);
  if (known?.key !== key) known = { key, slots: first ?? (await read()) };
  return known.slots;
}

export function view(status, own) {
  const failed = own instanceof Error;
  return [
    state(status),
    card({ title: "Slots" }, failed ? problem(own) : slots(status, own.deployments)),
    grid(source(status), reboots(status)),
  ];
}

function state(status) {
  const { kind, title, lines } = summary(status);
  const step = progress();
  const pending = staged(status) || status.restart;
  const shown = [
    action("Check for updates", () => actions.update(status), {
      id: "update",
      kind: pending ? "secondary" : "primary",
      disabled: busy(),
    }),
    pending &&
      action("Reboot now", actions.reboot, { id: "reboot", kind: "primary", disabled: busy() }),
  ];
  return card(
    { title: "Status", id: "status", actions: shown },
    step ? h("div", { id: "progress" }, stepView(step)) : alert(kind, title, ...lines),
    staged(status) && status.error && problem(status.error, "The last update attempt failed"),
    warnings(status.notes.filter((note) => step || !lines.includes(note))),
  );
}

function stepView({ text, fraction }) {
  return fraction === null ? spinner(text) : bar(fraction, `${text}: ${percent(fraction)}`);
}

function slots(status, deployments) {
  const role = (slot) => {
    const failed = status.failed.includes(slot.version);
    return buttons(
      slot.booted && label("running", "success"),
      slot.staged && label("boots next", "info"),
      !slot.booted &&
        !slot.staged &&
        label(failed ? "failed or rolled back" : "other slot", failed ? "warning" : ""),
      slot.pinned && label("pinned"),
    );
  };
  const other = ({ version, staged: next }) => [
    task("Changes", () => compare(status, version), {
      kind: "link",
      name: `Changes in ${version}`,
    }),
    next
      ? action("Discard", () => actions.cancel(status), { id: "discard", disabled: busy() })
      : action("Roll back", () => actions.rollBack(status, version), {
          id: "roll-back",
          disabled: busy(),
        }),
  ];
  return [
    table({
      id: "slots",
      rows: deployments,
      key: (slot) => `${slot.version} ${slot.booted}`,
      columns: [
        { title: "Release", cell: (slot) => h("strong", {}, slot.version) },
        { title: "State", cell: role },
        {
          title: "Published",
          cell: (slot) => slot.timestamp > 0 && dateTime(slot.timestamp * 1000),
        },
        {
          title: "Root hash",
          cell: ({ checksum, version }) => checksum !== version && code(checksum.slice(0, 12)),
        },
        { cell: (slot) => !slot.booted && other(slot) },
      ],
    }),
    deployments.length === 1 && muted("The other slot has no release to roll back to."),
  ];
}

function source(status) {
  const inline = (text, perform, id) =>
    action(text, perform, { id, kind: "link", disabled: busy() });
  const server = status.update_server;
  const pin = status.pin
    ? buttons(status.pin, inline("Unpin", actions.unpin, "unpin"))
    : buttons(
        "None",
        inline(`Pin ${status.version}`, () => actions.pin(status), "pin"),
      );
  return card(
    { title: "Source", id: "source" },
    facts(
      [
        "Channel",
        buttons(
          status.channel,
          inline("Change", () => actions.changeChannel(status), "channel"),
        ),
      ],
      ["Pin", pin],
      ["Repository", status.server ?? "None"],
      ["Update server", server && `${server.url}, group ${server.group}`],
      ["Automatic checks", status.automatic_updates ? "On" : "Off"],
      ["Last check", status.last_check ? dateTime(status.last_check) : "Never"],
      ["Next check", status.retry_after && `Not before ${dateTime(status.retry_after)}`],
      ["Rate limit", status.rate_limit && `${bytes(status.rate_limit)}/s`],
      ["Skipped releases", status.failed.join(", ")],
    ),
  );
}

function reboots(status) {
  const { held, reason, hint, waiting_for: holders } = status.reboot_lock;
  const holder = ({ hostname, machine_id: id, since, state: doing }) =>
    h(
      "div",
      {},
      h("strong", {}, hostname ?? id),
      doing && `: ${doing}`,
      h(
        "div",
        {},
        muted([since && `Taken ${ago(since)}`, hostname && id].filter(Boolean).join(" by ")),
      ),
    );
  return card(
    {
      title: "Reboots",
      id: "reboots",
      actions: action("Change", actions.changeReboots, { id: "reboot-settings" }),
    },
    held && alert("warning", "This machine still holds the reboot lock", reason, hint),
    facts(
      [
        "Strategy",
        status.automatic_reboots ? (STRATEGIES[status.strategy] ?? status.strategy) : "Manual",
      ],
      ["Window", status.automatic_reboots && (status.window ?? "Any time")],
      [
        "Next reboot",
        status.restart_held ? "Postponed" : dateTime(status.restart) || "None planned",
      ],
      ["Lock held by", holders.length > 0 && holders.map(holder)],
    ),
  );
}
