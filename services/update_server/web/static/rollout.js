// A rollout: its progress, its stages, its failures, and what an operator can do to it.

import { alarmBanners, goBackButton } from "./alarms.js";
import { get, list, may, path, send, session } from "./api.js";
import { bar } from "./chart.js";
import { ask, checkbox } from "./dialog.js";
import { h } from "./dom.js";
import {
  ago,
  capital,
  count,
  dateTime,
  duration,
  now,
  number,
  percent,
  sentence,
  share,
} from "./format.js";
import {
  FAILED,
  UPDATING,
  badge,
  button,
  changed,
  figures,
  groupUrl,
  head,
  machineLink,
  machineLinks,
  machinesUrl,
  section,
  stateBadge,
  sum,
  table,
} from "./parts.js";
import { describeStop, stageSize } from "./plan.js";

const STATES = {
  pending: ["Needs approval", "warn"],
  running: ["Running", "busy"],
  paused: ["Paused", "warn"],
  stopped: ["Stopped", "bad"],
  finished: ["Finished", "good"],
  cancelled: ["Cancelled", "soft"],
  superseded: ["Superseded", "soft"],
};

export async function load(_query, id) {
  const [rollout, failures] = await Promise.all([
    get(path`/rollouts/${id}`),
    list(path`/rollouts/${id}/failures`),
  ]);
  return {
    rollout,
    failures,
    group: await get(path`/apps/${rollout.app_id}/groups/${rollout.group_id}`),
  };
}

export const view = ({ rollout, failures, group }) => [
  head(`Rollout ${rollout.id}`, [
    "Group ",
    h("a", { href: groupUrl(group.app_id, group.id) }, group.id),
  ]),
  alarmBanners(group),
  rolloutCard(rollout, group),
  failuresSection(failures, { app_id: group.app_id, group_id: group.id }, false),
];

export const isStalled = (rollout) =>
  Boolean(rollout?.stalled_at) && rollout.state === "running";

/** Whether a running rollout has machines to update, and waits for something other than time. */
export const isBlocked = (rollout) =>
  Boolean(rollout?.progress.blocked_since) && rollout.progress.done < rollout.progress.total;

/** A rollout's status without the group's alarms, which have banners of their own. */
export const statusOf = ({ progress }, { alarms }) =>
  alarms.reduce((status, { text }) => status.replace(`; ${text}`, ""), progress.status);

export function rolloutBadge(rollout, group) {
  if (rollout?.progress.withdrawn) return badge("Withdrawn", "bad");
  if (group?.paused) return badge("Group paused", "warn");
  if (isStalled(rollout)) return badge("Stalled", "bad");
  if (isBlocked(rollout)) return badge(["Waiting, last moved ", ago(rollout.progress.blocked_since)], "warn");
  return rollout && badge(...STATES[rollout.state]);
}

function awaitedTable({ app_id: app, progress }) {
  return h(
    "div",
    { id: "awaited" },
    table(progress.machines, (row) => row.id, [
      ["Waits for", (row) => machineLink(app, row.id, row.alias || row.id.slice(0, 12)), "name"],
      ["State", (row) => stateBadge(row.state)],
      ["Last seen", (row) => ago(row.last_seen)],
      ["Detail", (row) => sentence(row.text), "name"],
    ]),
  );
}

const earlierLinks = (earlier) =>
  h(
    "p.soft",
    { id: "earlier" },
    "Machines that it has not reached still get ",
    earlier
      .slice(-3)
      .map(({ id, version, percent: reached }, index) => [
        index > 0 && ", ",
        h("a", { href: `#/rollouts/${id}` }, version),
        ` (${percent(reached)})`,
      ]),
    ".",
  );

export function timeLeft({ progress: { seconds_left: left } }) {
  if (left < 60) return "under 1\u00a0min";
  const step = left > 7200 ? 600 : 60;
  return duration(Math.round(left / step) * step);
}

export function rolloutCard(rollout, group) {
  const { state, progress, plan } = rollout;
  const current = rollout.id === group.rollout?.id;
  const goesOn = !current && state === "superseded" && Boolean(progress.hint);
  const tones = { stopped: "bad", paused: "warn", pending: "warn" };
  const tone = isStalled(rollout) ? "bad" : isBlocked(rollout) ? "warn" : tones[state];
  const status = statusOf(rollout, group);
  const operator = may("operator", group.app_id, group.id);
  const isWaiting = progress.seconds_left === null || isStalled(rollout);
  const failed = sum(group.states, FAILED);
  const silent = group.states.silent ?? 0;
  return h(
    "section.card",
    { id: "rollout", "aria-label": "Rollout" },
    h(
      "div.head",
      h(
        "div",
        h("h2", `Rollout of ${rollout.version} `, rolloutBadge(rollout, current ? group : null)),
        h(
          "p",
          "Started ",
          ago(rollout.created_at),
          ` by ${rollout.created_by}`,
          rollout.approved_by && ` · approved by ${rollout.approved_by}`,
          plan.downgrade && " · downgrades",
        ),
      ),
      h("div.actions", (current || goesOn) && operator && actions(rollout, group)),
    ),
    status !== state && h(tone ? `p.note.${tone}` : "p", { id: "status" }, sentence(status)),
    current && operator && progress.hint && h("p.soft", { id: "hint" }, advice(progress.hint, group)),
    progress.warnings.map((text) => h("p.note.warn", advice(text, group))),
    isWaiting && progress.machines.length > 0 && awaitedTable(rollout),
    progress.earlier.length > 0 && earlierLinks(progress.earlier),
    figures(
      current
        ? [
            [
              "Updated",
              share(progress.done, progress.total),
              `${number(progress.done)} of ${number(progress.total)}`,
            ],
            ["Updating", number(sum(group.states, UPDATING))],
            ["Failed", h(failed ? "span.bad" : "span", number(failed))],
            silent > 0 && ["Silent", number(silent)],
            timeFigure(rollout),
          ]
        : [
            ["Granted", number(rollout.granted)],
            ["Succeeded", number(rollout.succeeded)],
            ["Had failures", number(rollout.failed - rollout.silent)],
          ],
    ),
    current && progressBar(progress, group.states),
    plan.stages.length > 0 &&
      h(
        "ol.stages",
        plan.stages.map((each, index) => stage(rollout, each, index)),
      ),
    h(
      "small",
      plan.ramp && `The share grows to 100\u00a0% within ${duration(plan.ramp.duration)}. `,
      plan.canaries.length > 0 && `The canaries are ${plan.canaries.join(", ")}. `,
      describeStop(plan),
    ),
  );
}

/** The commands that the server's advice names, and the buttons that do the same. */
const BUTTONS = {
  "rollout approve": "Approve",
  "rollout resume": "Resume",
  "rollout reset": "Reset",
  "rollout advance": "Next stage",
  "rollout cancel": "Cancel",
  "rollout start": "Start a rollout",
  "group unpause": "Resume the group",
  "group update": "Edit the policy",
  "group percent": "Edit the policy",
  "instance delete": "Forget",
};

/** A sentence of the server in which backticks mark commands, in the words of the pages. */
function advice(text, group) {
  const buttonFor = (command) => BUTTONS[command.split(" ", 2).join(" ")];
  const verb = may("operator", group.app_id, group.id) ? "choose" : "have an operator choose";
  const reworded = text
    .replaceAll(" with `instance show`", "")
    .replaceAll("see `rollout show`", "see the failures below")
    .replaceAll(/\brun `([^`]+)`/g, (all, command) =>
      buttonFor(command) ? `${verb} \`${command}\`` : all,
    );
  return sentence(reworded)
    .split("`")
    .map((part, index) => {
      if (index % 2 === 0) return part;
      const [, reason] = part.match(/^instance list --reason (\S+)$/) ?? [];
      const scope = { app_id: group.app_id, group_id: group.id, reason };
      if (reason) return h("a", { href: machinesUrl(scope) }, "those machines");
      return buttonFor(part) ? h("b", buttonFor(part)) : h("code", part);
    });
}

function timeFigure(rollout) {
  const left = rollout.progress.seconds_left;
  if (rollout.ended_at) return ["Took", duration(rollout.ended_at - rollout.created_at)];
  if (left === null) return ["Time left", "Unknown"];
  const day = left > 12 * 3600 && { weekday: "short", day: "numeric", month: "short" };
  const end = dateTime(now() + left, { ...day, hour: "2-digit", minute: "2-digit" });
  return ["Time left", capital(timeLeft(rollout)), `until about ${end}`];
}

function progressBar({ total, done }, states) {
  const [updating, failed] = [sum(states, UPDATING), sum(states, FAILED)];
  return bar([
    { label: "Updated", value: done, colour: "done" },
    { label: "Updating", value: updating, colour: "c0" },
    { label: "Failed", value: failed, colour: "failed" },
    { label: "To do", value: Math.max(total - done - updating - failed, 0), colour: "rest" },
  ]);
}

function stage(rollout, { percent: size, success_percent: success, soak, confirm }, index) {
  const done = index < rollout.stage || rollout.state === "finished";
  const behind = Object.keys(rollout.evidence).filter(
    (variant) => rollout.by_variant[variant]?.stage <= index,
  );
  const passed = behind.length ? `Done, except for ${behind.join(", ")}` : "Done";
  const active = !done && index === rollout.stage && rollout.state !== "pending";
  const last = index === rollout.plan.stages.length - 1;
  const rule = last
    ? size === 100
      ? "All remaining machines"
      : "The rollout ends here"
    : [
        `${percent(success)} must succeed`,
        soak > 0 && `${duration(soak)} soak`,
        confirm && "confirmation",
      ]
        .filter(Boolean)
        .join(", then ");
  return h(
    "li",
    { "aria-current": active && "step" },
    h(
      "div.head",
      h("b", `Stage ${index + 1} · ${stageSize(size)}`),
      done && (rollout.skipped.includes(index) ? h("span.soft", "Skipped") : h("span.good", passed)),
      active && h("span", `${number(rollout.updated)} of ${number(rollout.members)}`),
    ),
    h("small", rule),
  );
}

function actions(rollout, group) {
  const { state, version, plan, progress } = rollout;
  const run = async (verb, past, body) => {
    const result = await send("POST", `/rollouts/${rollout.id}/${verb}`, body);
    const isAtRest = verb !== "pause" && ["paused", "stopped"].includes(result.state);
    if (verb === "resume" && isAtRest) changed(`The rollout of ${version} has stopped: ${result.note}.`);
    else changed(`${past} the rollout of ${version}.${isAtRest ? ` It is ${result.state}.` : ""}`);
  };
  const next = plan.stages[rollout.stage + 1];
  const asksFor = (verb) =>
    [progress.hint, ...progress.warnings].some((text) => text.includes(`\`rollout ${verb}`));
  const hasMachines = version in group.versions;
  const approve = () =>
    ask({
      title: `Approve ${version} for ${rollout.group_id}?`,
      action: "Approve",
      body: h(
        "p",
        `${rollout.created_by} created this rollout. It reaches` +
          (rollout.percent
            ? ` ${percent(rollout.percent)} of ${count(rollout.progress.total, "machine")} at first.`
            : " only its canaries at first."),
      ),
      submit: () => run("approve", "Approved"),
    });
  const reset = () =>
    ask({
      title: state === "paused" ? "Reset the rollout?" : "Reset the rollout and continue?",
      action: state === "paused" ? "Reset" : "Reset and continue",
      body: [
        h(
          "p",
          rollout.note && `It stopped because ${rollout.note}. `,
          "Failures and missing machines are counted from zero again.",
        ),
        checkbox("retry", "Let the failed machines try again", asksFor("reset --retry")),
      ],
      submit: (form) => run("reset", "Reset", { retry: form.retry.checked }),
    });
  const advance = () =>
    ask({
      title: next ? `Go on to ${percent(next.percent)} of machines?` : "End the remaining waits?",
      action: "Next stage",
      body: h(
        "p",
        `${number(rollout.updated)} of ${count(rollout.members, "machine")} in this stage run` +
          ` ${version}, and the plan asks for ${number(rollout.progress.needed)}. Any remaining soak is skipped.`,
      ),
      submit: () => run("advance", "Advanced", { stage: rollout.stage }),
    });
  const cancel = () =>
    ask({
      title: `Cancel the rollout of ${version}?`,
      action: "Cancel the rollout",
      danger: true,
      body: h(
        "p",
        "Machines keep the version that they run. A cancelled rollout cannot be resumed.",
      ),
      submit: () => run("cancel", "Cancelled"),
    });
  // No machine gets a withdrawn release, so there is nothing to pause or to go on with.
  const isAsked = ["approve", "resume", "reset", "advance"].some(asksFor);
  if (progress.withdrawn && !isAsked) return !rollout.ended_at && button("Cancel", cancel);
  return [
    state === "pending" &&
      rollout.created_by !== session.identity.user &&
      button("Approve", approve, "primary"),
    ["running", "finished"].includes(state) &&
      button("Pause", () => run("pause", "Paused"), state === "running" ? "primary" : ""),
    state === "paused" &&
      !rollout.note &&
      button("Resume", () => run("resume", "Resumed"), "primary"),
    state === "stopped" && hasMachines && goBackButton(group, version, "primary"),
    (state === "stopped" || asksFor("reset")) && button("Reset", reset),
    ((next && ["running", "paused", "superseded"].includes(state)) || asksFor("advance")) &&
      button("Next stage", advance),
    (!rollout.ended_at || state === "superseded") && button("Cancel", cancel),
  ];
}

/** Failures by cause. If they are `current`, each count links to the machines. */
export function failuresSection(failures, scope, current) {
  const machines = (row) =>
    current
      ? h(
          "a",
          { href: machinesUrl({ ...scope, state: row.state, error_code: row.error_code }) },
          number(row.machines),
        )
      : number(row.machines);
  return section(
    "failures",
    "Failures by cause",
    null,
    table(
      failures,
      (row) => `${row.state} ${row.error_code}`,
      [
        [
          "Cause",
          (row) => [
            h("b", capital(row.cause)),
            row.error_code !== null && h("span.soft", ` · code\u00a0${row.error_code}`),
            row.detail && row.detail !== row.cause && h("small", row.detail),
          ],
          "name",
        ],
        ["Outcome", (row) => stateBadge(row.state)],
        [
          "Variants",
          (row) =>
            Object.entries(row.variants)
              .map(([variant, total]) => `${number(total)} ${variant}`)
              .join(", "),
        ],
        [
          "Examples",
          (row) => machineLinks(scope.app_id, row.examples.slice(0, 3)),
          "name",
        ],
        ["Machines", machines, "number"],
      ],
      "No update has failed.",
    ),
  );
}
