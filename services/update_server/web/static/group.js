// A group: its rollout, why machines fail or wait, its versions over time and its policy.

import { alarmBanners } from "./alarms.js";
import { get, list, may, path, send } from "./api.js";
import { ask } from "./dialog.js";
import { h } from "./dom.js";
import { ago, count, number, sentence } from "./format.js";
import { button, changed, facts, head, machinesUrl, section, stateBadge, table } from "./parts.js";
import { startRollout } from "./plan.js";
import { describePolicy, editPolicy } from "./policy.js";
import { failuresSection, rolloutBadge, rolloutCard } from "./rollout.js";
import { historySection, loadHistory } from "./versions.js";

export async function load(query, appId, id) {
  const url = path`/apps/${appId}/groups/${id}`,
    scope = { app_id: appId, group_id: id };
  const [group, failures, waiting, rollouts, history] = await Promise.all([
    get(url),
    list(`${url}/failures`),
    list(`${url}/waiting`),
    list("/rollouts", { ...scope, limit: 10 }),
    loadHistory(scope, query),
  ]);
  return { url, group, failures, waiting, rollouts, history };
}

export function view({ url, group, failures, waiting, rollouts, history }, query) {
  const scope = { app_id: group.app_id, group_id: group.id };
  const operator = may("operator", group.app_id, group.id);
  const underWay = ["running", "paused", "stopped", "pending"].includes(group.rollout?.state);
  const resume = async () => {
    await send("POST", `${url}/unpause`);
    changed(`Resumed updates in ${group.id}.`);
  };
  return [
    head(
      group.label || group.id,
      [
        h("a", { href: machinesUrl(scope) }, count(group.machines, "machine")),
        group.label && group.label !== group.id && ` · group ${group.id}`,
        ` · channel ${group.channel}`,
        group.channel_version && ` at ${group.channel_version}`,
      ],
      operator && [
        group.paused
          ? button("Resume the group", resume)
          : button("Pause the group", () => pause(url, group)),
        button("Start a rollout", () => startRollout(url, group), underWay ? "" : "primary"),
      ],
    ),
    alarmBanners(group),
    group.paused &&
      h(
        "p.note.warn",
        { id: "paused" },
        "All updates in this group were paused ",
        ago(group.paused_at),
        ".",
      ),
    group.rollout
      ? rolloutCard(group.rollout, group)
      : h("p.empty", "This group has had no rollout."),
    failures.length > 0 && failuresSection(failures, scope, true),
    waiting.length > 0 &&
      section(
        "waiting",
        "Why machines wait",
        null,
        table(waiting, (row) => row.reason, [
          [
            "Reason at their last check",
            (row) =>
              h("a", { href: machinesUrl({ ...scope, reason: row.reason }) }, sentence(row.text)),
            "name",
          ],
          ["Machines", (row) => number(row.machines), "number"],
        ]),
      ),
    historySection([group], history, scope, query),
    h(
      "div.columns",
      { id: "details" },
      section(
        "policy",
        "Policy",
        operator && button("Edit the policy", () => editPolicy(url, group), "small"),
        facts(describePolicy(group)),
      ),
      section(
        "states",
        "Machines by state",
        null,
        table(
          Object.entries(group.states)
            .filter(([, n]) => n)
            .sort((a, b) => b[1] - a[1]),
          ([state]) => state,
          [
            ["State", ([state]) => stateBadge(state)],
            [
              "Machines",
              ([state, n]) => h("a", { href: machinesUrl({ ...scope, state }) }, number(n)),
              "end",
            ],
          ],
          "No machine has checked in.",
        ),
      ),
    ),
    section(
      "rollouts",
      "Rollouts",
      null,
      table(
        rollouts,
        (row) => row.id,
        [
          ["Version", (row) => h("a", { href: `#/rollouts/${row.id}` }, row.version)],
          ["State", (row) => rolloutBadge(row)],
          ["Started", (row) => [ago(row.created_at), ` by ${row.created_by}`]],
          ["Succeeded", (row) => number(row.succeeded), "number"],
          ["Had failures", (row) => number(row.failed - row.silent), "number"],
        ],
        "None yet.",
      ),
    ),
    may("admin", group.app_id) &&
      h(
        "section",
        { id: "delete" },
        button("Delete the group", () => remove(url, group), "small"),
      ),
  ];
}

function pause(url, group) {
  ask({
    title: `Pause all updates in ${group.id}?`,
    action: "Pause the group",
    body: h(
      "p",
      "This also holds back later rollouts, and machines that have installed an update" +
        " but not yet rebooted.",
    ),
    async submit() {
      await send("POST", `${url}/pause`);
      changed(`Paused updates in ${group.id}.`);
    },
  });
}

function remove(url, group) {
  ask({
    title: `Delete the group ${group.id}?`,
    action: "Delete",
    danger: true,
    body: h(
      "p",
      `This deletes its rollouts, and the timelines of its ${count(group.machines, "machine")}.` +
        " Machines that still name the group get no updates.",
    ),
    async submit() {
      await send("DELETE", url);
      location.replace("#/");
      changed(`Deleted the group ${group.id}.`);
    },
  });
}
