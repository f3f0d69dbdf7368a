// A rollout: its progress, its stages, its failures, and what an operator can do to it.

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
  rolloutCard(rollout, group),
  failuresSection(failures, { app_id: group.app_id, group_id: group.id }, false),
];

export const isStalled = (rollout) =>
  Boolean(rollout?.stalled_at) && ["running", "finished"].includes(rollout.state);

export function rolloutBadge(rollout, group) {
  if (group?.paused) return badge("Group paused", "warn");
  if (isStalled(rollout)) return badge("Stalled", "bad");
  return rollout && badge(...STATES[rollout.state]);
}

/** Links to the machines that a rollout waits for, separated by commas. */
export const awaitedLinks = ({ app_id: app, progress }) =>
  progress.machines.map(({ id, alias }, index) => [
    index > 0 && ", ",
    machineLink(app, id, alias || id.slice(0, 12)),
  ]);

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
  const tone = isStalled(rollout) ? "bad" : tones[state];
  const isWaiting = progress.seconds_left === null || isStalled(rollout);
  const failed = h(rollout.failed ? "span.bad" : "span", number(rollout.failed));
  const kinds = [
    rollout.rolled_back && `${number(rollout.rolled_back)} rolled back`,
    rollout.silent && `${number(rollout.silent)} silent`,
  ]
    .filter(Boolean)
    .join(", ");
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
      h(
        "div.actions",
        (current || goesOn) && may("operator", group.app_id, group.id) && actions(rollout),
      ),
    ),
    progress.status !== state &&
      h(tone ? `p.note.${tone}` : "p", { id: "status" }, sentence(progress.status)),
    current && progress.hint && h("p.soft", { id: "hint" }, withCommands(progress.hint)),
    progress.warnings.map((text) => h("p.note.warn", withCommands(text))),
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
            ["Failed", failed, kinds],
            timeFigure(rollout),
          ]
        : [
            ["Granted", number(rollout.granted)],
            ["Updated", number(rollout.succeeded)],
            ["Failed", failed, kinds],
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

/** A sentence in which backticks mark commands. */
const withCommands = (text) =>
  sentence(text)
    .split("`")
    .map((part, index) => (index % 2 ? h("code", part) : part));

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
      done && (rollout.skipped.includes(index) ? h("span.soft", "Skipped") : h("span.good", "Done")),
      active && h("span", `${number(rollout.updated)} of ${number(rollout.members)}`),
    ),
    h("small", rule),
  );
}

function actions(rollout) {
  const { state, version, plan } = rollout;
  const run = async (verb, past, body) => {
    await send("POST", `/rollouts/${rollout.id}/${verb}`, body);
    changed(`${past} the rollout of ${version}.`);
  };
  const next = plan.stages[rollout.stage + 1];
  const isHeld = rollout.stuck > 0 || Object.values(rollout.by_variant).some((own) => own.hold);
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
      title: "Reset the rollout and continue?",
      action: "Reset and continue",
      body: [
        h(
          "p",
          rollout.note && `It stopped because ${rollout.note}. `,
          "Failures and missing machines are counted from zero again.",
        ),
        checkbox("retry", "Let the failed machines try again", false),
      ],
      submit: (form) => run("reset", "Reset", { retry: form.retry.checked }),
    });
  const advance = () =>
    ask({
      title: `Go on to ${percent(next.percent)} of machines?`,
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
  return [
    state === "pending" &&
      rollout.created_by !== session.identity.user &&
      button("Approve", approve, "primary"),
    ["running", "finished"].includes(state) &&
      button("Pause", () => run("pause", "Paused"), state === "running" ? "primary" : ""),
    state === "paused" && button("Resume", () => run("resume", "Resumed"), "primary"),
    state === "stopped" && button("Reset", reset, "primary"),
    state === "running" && isHeld && button("Reset", reset),
    next && ["running", "paused", "superseded"].includes(state) && button("Next stage", advance),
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
          (row) =>
            row.examples
              .slice(0, 3)
              .map(({ id, alias }, index) => [
                index > 0 && ", ",
                machineLink(scope.app_id, id, alias || id.slice(0, 12)),
              ]),
          "name",
        ],
        ["Machines", machines, "number"],
      ],
      "No update has failed.",
    ),
  );
}
