// FleetLock's groups, with the machines that hold or wait for a reboot slot.

import { list, may, path, send } from "./api.js";
import { ask, field, numberOf, numeric, text } from "./dialog.js";
import { h } from "./dom.js";
import { ago, count, duration, now, number } from "./format.js";
import { badge, button, changed, head, machineLink, table } from "./parts.js";

const STALE_S = 3600;

export const isStale = (holder) => now() - holder.since > STALE_S;
export const load = () => list("/locks");

export const view = (locks) => [
  head(
    "Reboot locks",
    "Unless its slot is set to expire, a machine that does not come back stops its group.",
    may("operator") && button("New lock group", () => resize()),
  ),
  locks.map(card),
  !locks.length &&
    !may("viewer") &&
    h("p.empty", "No machine of your groups holds a slot or waits for one. Other groups are not shown."),
  !locks.length &&
    may("viewer") &&
    h(
      "section.card",
      h("h2", "No machine has asked for a slot"),
      h(
        "p",
        "Put these lines in a machine's ",
        h("code", "update.conf"),
        ", or use the URL as Zincati's ",
        h("code", "base_url"),
        ".",
      ),
      h("pre", `REBOOT_STRATEGY=fleet-lock\nFLEET_LOCK_URL=${new URL(".", location.href)}`),
    ),
];

function card(lock) {
  const clients = [...lock.holders, ...lock.waiting];
  const holds = (client) => lock.holders.includes(client);
  const state = (client) =>
    !holds(client)
      ? badge("Waits", "soft")
      : isStale(client)
        ? badge("Overdue", "bad")
        : badge("Holds a slot", "busy");
  return h(
    "section.card",
    { "data-key": lock.name },
    h(
      "div.head",
      h(
        "div",
        h("h2", lock.name),
        h(
          "p",
          may("viewer")
            ? `${number(lock.holders.length)} of ${count(lock.slots, "slot")} in use`
            : `${count(lock.slots, "slot")}; only the machines of your groups are listed`,
          lock.expire_after && ` · a slot expires after ${duration(lock.expire_after)}`,
        ),
      ),
      h(
        "div.actions",
        may("operator") && [
          !clients.length && button("Delete", () => remove(lock), "small", lock.name),
          button("Set slots", () => resize(lock), "small", `of ${lock.name}`),
        ],
      ),
    ),
    clients.length > 0 &&
      table(clients, (client) => client.id, [
        [
          "Machine",
          (client) => [
            client.machine_id
              ? machineLink(client.app_id, client.machine_id, client.alias)
              : h("code", client.id),
            h("small", client.address),
          ],
          "name",
        ],
        ["State", state],
        ["For", (client) => duration(now() - client.since)],
        ["Last request", (client) => ago(client.seen)],
        [
          "",
          (client) =>
            holds(client) &&
            may("operator", client.app_id, client.group_id) &&
            button(
              "Release",
              () => release(lock, client),
              "small",
              `the slot of ${client.alias || client.id}`,
            ),
          "end",
        ],
      ]),
  );
}

function release(lock, client) {
  ask({
    title: `Release the slot of ${client.alias || client.id}?`,
    action: "Release",
    danger: true,
    body: h(
      "p",
      `Another machine of ${lock.name} can then reboot, even if this one is still down.`,
    ),
    async submit() {
      await send("DELETE", path`/locks/${lock.name}/holders/${client.id}`);
      changed("Released the slot.");
    },
  });
}

function resize(lock) {
  ask({
    title: lock ? `Slots of ${lock.name}` : "New lock group",
    action: "Save",
    body: [
      !lock &&
        field("Name", text("group", "", { required: true }), "Letters, digits, dots and hyphens"),
      field(
        "Slots",
        numeric("slots", lock?.slots ?? 1, { required: true }),
        "This many machines can reboot at once. With 0, none can.",
      ),
      field(
        "Expiry in minutes",
        numeric("expiry", lock?.expire_after ? Math.round(lock.expire_after / 60) : ""),
        "A slot is free this long after its holder's last request. If empty, it never is.",
      ),
    ],
    async submit(form) {
      const name = lock?.name ?? form.group.value.trim();
      await send("PUT", path`/locks/${name}`, {
        slots: numberOf(form.slots),
        expire_after: form.expiry.value === "" ? null : 60 * numberOf(form.expiry),
      });
      changed(`Saved the lock group ${name}.`);
    },
  });
}

function remove(lock) {
  ask({
    title: `Delete the lock group ${lock.name}?`,
    action: "Delete",
    danger: true,
    body: h("p", "If a machine asks for it again, it is created with one slot."),
    async submit() {
      await send("DELETE", path`/locks/${lock.name}`);
      changed(`Deleted the lock group ${lock.name}.`);
    },
  });
}
