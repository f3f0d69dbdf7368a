// One machine: what it does and why, its timeline, and orders for it.

import { alarmBanners } from "./alarms.js";
import { get, list, may, path, send, withQuery } from "./api.js";
import { ask, field, secondsOf, text, timespan } from "./dialog.js";
import { h } from "./dom.js";
import { ago, duration, flavorLabel, moment, sentence, words } from "./format.js";
import { why } from "./machines.js";
import {
  FAILED,
  PAGE_SIZE,
  STATES,
  button,
  changed,
  exportLinks,
  facts,
  groupUrl,
  head,
  machinesUrl,
  pager,
  section,
  stateBadge,
  table,
} from "./parts.js";
import { usableVersions, versionList } from "./plan.js";
import { notes, severityBadge } from "./vulnerabilities.js";

const VULNERABILITIES = 10;

const TITLES = {
  registered: ({ version }) => `First seen, with ${version || "no version"}`,
  moved: ({ group_id: group }) => `Moved to the group ${group}`,
  "version-changed": ({ version }) => `Now runs ${version}`,
  ordered: ({ target }) => `Update to ${target} ordered`,
  granted: ({ target }) => `Update to ${target} granted`,
  installed: ({ target }) => `Installed ${target}`,
  deferred: () => "Deferred by the machine",
  declined: () => "Declined by the machine",
  complete: ({ target, version }) => `Updated to ${target || version}`,
  failed: ({ target }) => (target ? `Update to ${target} failed` : "Failed"),
  "rolled-back": ({ target }) => (target ? `Rolled back from ${target}` : "Rolled back"),
  silent: () => "Fell silent during the update",
  other: (event) => `Event ${event.event_type}, result ${event.event_result}`,
};

export async function load(query, appId, id) {
  const [machine, events] = await Promise.all([
    get(path`/apps/${appId}/machines/${id}`),
    get("/events", { app_id: appId, machine_id: id, offset: query.offset, limit: PAGE_SIZE }),
  ]);
  const [group, app, locks] = await Promise.all([
    get(path`/apps/${appId}/groups/${machine.group_id}`),
    get(path`/apps/${appId}`),
    list("/locks"),
  ]);
  const own = { machine_id: machine.id, limit: VULNERABILITIES };
  const exposure = app.signed && (await get("/vulnerabilities", own));
  return { machine, events, group, locks, exposure };
}

export function view({ machine, events, group, locks, exposure }, query) {
  const { app_id: appId, id } = machine;
  const url = path`/apps/${appId}/machines/${id}`,
    orderUrl = path`/apps/${appId}/orders/${id}`;
  const interval = machine.interval ?? group.policy.interval;
  const intervalWarning = (machine.interval ? machine : group).interval_warning;
  const cancel = async () => {
    await send("DELETE", orderUrl);
    changed("Cancelled the order.");
  };
  const tone = STATES[machine.state]?.[1] ?? "soft";
  const alarms = group.alarms.filter(
    ({ cause, versions }) => cause !== "outdated" && versions.includes(machine.version),
  );
  return [
    head(
      [h("bdi", machine.alias || id), " ", stateBadge(machine.state)],
      [
        "Runs ",
        h("bdi", machine.version || "an unknown version"),
        " · last check ",
        ago(machine.last_seen),
      ],
      may("operator", appId, group.id) && [
        button("Forget", () => forget(url, machine)),
        button("Settings", () => settings(url, machine)),
        machine.ordered_version
          ? button("Cancel the order", cancel)
          : button("Update now", () => order(orderUrl, machine, group), "primary"),
      ],
    ),
    alarmBanners({ ...group, alarms }),
    why(machine) &&
      h(
        `p.note.${tone}`,
        { id: "why" },
        why(machine),
        machine.state === "failed" && machine.reason_text && ` ${sentence(machine.reason_text)}`,
      ),
    machine.ordered_version &&
      h(
        "p.note.busy",
        { id: "order" },
        `An update to ${machine.ordered_version} was ordered `,
        ago(machine.ordered_at),
        ". ",
        pinNote(machine, machine.ordered_version) || "Orders take effect at the machine's next check.",
      ),
    locks.map(({ name, holders }) =>
      holders
        .filter((holder) => holder.app_id === appId && holder.machine_id === id)
        .map(({ since }) =>
          h(
            "p.note.busy",
            { "data-key": `lock ${name}` },
            "It took a slot of the reboot lock ",
            h("a", { href: "#/locks" }, name),
            " ",
            ago(since),
            ".",
          ),
        ),
    ),
    h(
      "div.columns",
      { id: "details" },
      section(
        "facts",
        "Details",
        null,
        facts([
          ["ID", h("code", id)],
          ["Group", h("a", { href: groupUrl(appId, group.id) }, group.id)],
          ["Pinned to", machine.pin],
          ["Address", machine.address],
          [
            "Zone",
            machine.zone && [
              h("a", { href: machinesUrl({ zone: machine.zone }) }, machine.zone),
              machine.assigned_zone && " (assigned)",
            ],
          ],
          [
            "Labels",
            labelsOf(machine).length > 0 &&
              labelsOf(machine).map((label, index) => [
                index > 0 && ", ",
                h("a", { href: machinesUrl({ label }) }, label),
              ]),
          ],
          ["Warning", machine.shared_at && h("span.bad", "Several machines share this ID.")],
          ["OEM", machine.oem],
          ["Architecture", machine.architecture],
          ["Flavor", flavorLabel(machine.flavor)],
          ["Board", machine.board],
          [
            "Checks",
            interval && `Every ${duration(interval)}${intervalWarning && `; ${intervalWarning}`}`,
          ],
          ["In this state since", moment(machine.changed_at)],
          ["First seen", moment(machine.first_seen)],
        ]),
      ),
      section(
        "timeline",
        "Timeline",
        exportLinks("events", { app_id: appId, machine_id: id }),
        h("ol.timeline", events.items.map(entry)),
        pager(events.total, query),
      ),
    ),
    exposure && vulnerabilitiesSection(exposure, id),
  ];
}

const vulnerabilitiesSection = (page, id) =>
  section(
    "vulnerabilities",
    "Vulnerabilities",
    page.total > page.items.length &&
      h("a", { href: withQuery("#/vulnerabilities", { machine_id: id }) }, `All ${page.total}`),
    notes(page),
    table(
      page.items,
      (row) => row.id,
      [
        [
          "Vulnerability",
          (row) => [
            h("a", { href: path`#/vulnerabilities/${row.id}` }, row.id),
            h("small", row.packages.join(", ")),
          ],
          "name",
        ],
        ["Severity", (row) => severityBadge(row.severity)],
        ["Exposure", (row) => (row.affected ? "Affected" : "Possibly")],
        ["Summary", (row) => row.summary, "long"],
      ],
      "No vulnerability is listed.",
    ),
  );

function entry(event) {
  const style = FAILED.includes(event.kind) ? ".failed" : event.kind === "complete" ? ".done" : "";
  return h(
    `li${style}`,
    { "data-key": event.id },
    h("b", TITLES[event.kind]?.(event) ?? words(event.kind)),
    event.error &&
      event.kind !== "rolled-back" &&
      h("p.bad", sentence(`${event.error} (code ${event.error_code})`)),
    event.detail &&
      event.detail !== event.error &&
      event.kind !== "rolled-back" &&
      h("p", sentence(event.detail)),
    h("small", moment(event.time)),
  );
}

/** The sentence for a machine whose own pin keeps it from a version, or "". */
const pinNote = ({ pin }, version) =>
  pin && pin !== version
    ? `“strakectl pin” keeps the machine on ${pin}, and that wins over an order.` +
      " The order waits until you run “sudo strakectl unpin” on the machine."
    : "";

async function order(url, machine, group) {
  const versions = (await usableVersions(group)).filter(([version]) => version !== machine.version);
  ask({
    title: `Update ${machine.alias || machine.id} now`,
    action: "Order the update",
    body: [
      field(
        "Version",
        versionList(group, versions, [group.rollout?.version]),
        !versions.length && `The channel ${group.channel} has no other release.`,
      ),
      h(
        "p",
        pinNote(machine) ||
          "The machine gets it at its next check, whatever the stages, limits and time windows say.",
      ),
    ],
    async submit(form) {
      const version = form.version.value;
      const ordered = await send("PUT", url, { version });
      changed(`Ordered the update to ${version}. ${pinNote(ordered, version)}`);
    },
  });
}

const labelsOf = ({ labels }) => Object.entries(labels).map((pair) => pair.join("="));

/** The labels in a field, and null for those of the machine that it no longer has. */
function readLabels(input, machine) {
  const pairs = input.value.split(/[\s,]+/).filter(Boolean);
  return Object.fromEntries([
    ...Object.keys(machine.labels).map((key) => [key, null]),
    ...pairs.map((each) => [each.split("=")[0], each.split("=").slice(1).join("=")]),
  ]);
}

function settings(url, machine) {
  ask({
    title: `Settings of ${machine.alias || machine.id}`,
    action: "Save",
    body: [
      field("Check every", timespan("interval", machine.interval), "Empty: the group's interval"),
      field(
        "Zone",
        text("zone", machine.assigned_zone),
        "Empty: the zone that the machine reports",
      ),
      field("Labels", text("labels", labelsOf(machine).join(", ")), "For example: role=canary"),
    ],
    async submit(form) {
      await send("PATCH", url, {
        interval: secondsOf(form.interval),
        zone: form.zone.value.trim() || null,
        labels: readLabels(form.labels, machine),
      });
      changed("Saved. The machine learns of it at its next check.");
    },
  });
}

function forget(url, machine) {
  ask({
    title: `Forget ${machine.alias || machine.id}?`,
    action: "Forget",
    danger: true,
    body: h("p", "This deletes its timeline. It appears again if it checks for updates."),
    async submit() {
      await send("DELETE", url);
      location.replace(machinesUrl({ app_id: machine.app_id, group_id: machine.group_id }));
      changed("The machine is forgotten.");
    },
  });
}
