// The form that starts a rollout, and plans in words.

import { list, path, send } from "./api.js";
import { ask, checkbox, field, numberOf, numeric, secondsOf, select, text, timespan } from "./dialog.js";
import { h } from "./dom.js";
import { count, duration, newestFirst, percent } from "./format.js";
import { button, changed } from "./parts.js";

const stageOf = (size) => ({ percent: size, success_percent: 90, soak: 3600, confirm: false });
const DEFAULT_STAGES = [1, 10, 100].map(stageOf);
const KINDS = [
  ["stages", "In stages"],
  ["ramp", "As a linear ramp"],
  ["all", "All machines at once"],
];

/** A sentence that says what failures do to a rollout. Only a rollback can stop it. */
export function describeStop({ stop_after_failures: most, stop_above_percent: above }) {
  const threshold = [
    most !== null && `after ${count(most, "failure")}`,
    above !== null && `if more than ${percent(above)} of updates fail`,
  ]
    .filter(Boolean)
    .join(", or ");
  return threshold
    ? `It goes on hold ${threshold}. A rollback then stops it.`
    : "It stops at the first rollback, and is on hold while at least 3 and more than 5\u00a0% of updates fail.";
}

/** A stage's size in words. */
export const stageSize = (size) => (size ? percent(size) : "canaries");

export function describePlan({ stages, ramp }) {
  if (ramp) return `a ramp over ${duration(ramp.duration)}`;
  return stages.length
    ? `stages of ${stages.map((each) => stageSize(each.percent)).join(", ")}`
    : "all at once";
}

/** The versions that a channel can offer, newest first. */
export const offeredBy = ({ source }, packages) =>
  packages
    .filter(({ offers }) => !source || offers[source]?.withdrawn === null)
    .map(({ version }) => version);

/** Why a version is halted in a group, in a word or two, or undefined. */
function haltOf(group, version) {
  const halt = group.halts[version];
  if (!halt) return undefined;
  if (halt.paused) return "paused";
  if (halt.back_to) return "taken back";
  return halt.cancelled ? "cancelled" : "rolled back";
}

/** The versions that a group's machines can get, as options of a list. Halted ones are marked. */
export async function usableVersions(group) {
  const [packages, channels] = await Promise.all(
    ["packages", "channels"].map((name) => list(`${path`/apps/${group.app_id}`}/${name}`)),
  );
  return offeredBy(
    channels.find(({ name }) => name === group.channel),
    packages,
  ).map((version) => {
    const isCurrent = version === group.channel_version;
    const mark = haltOf(group, version) ?? (isCurrent && `current in ${group.channel}`);
    return [version, mark ? `${version} (${mark})` : version];
  });
}

/** A list of versions. The chosen one is the first of `wanted` that is not halted, or else none. */
export function versionList(group, versions, wanted, more = {}) {
  const chosen = wanted.find(
    (version) => !group.halts[version] && versions.some(([usable]) => usable === version),
  );
  const options = chosen ? versions : [["", "Choose a version"], ...versions];
  return select("version", options, chosen ?? "", { required: true, ...more });
}

const isNewer = (version, than) => newestFirst(version, than) < 0;

/** Show the form that starts a rollout. With `from`, it is prepared to go back from that version. */
export async function startRollout(url, group, from) {
  const versions = await usableVersions(group);
  const previous = group.rollout;
  const forward = [group.policy.plan, group.last_plan].find(
    (each) => each?.stages.length || each?.ramp,
  );
  const plan = from ? { stages: [] } : (forward ?? { ...group.policy.plan, stages: DEFAULT_STAGES });
  const wanted = from
    ? versions.map(([version]) => version).filter((version) => isNewer(from, version))
    : [group.channel_version, previous?.version];
  const halted = h("p.note.bad", { id: "halted" });
  const newer = h("p.note.warn", { id: "newer" });
  const older = h("p.note.warn", { id: "older" });
  const downgrade = checkbox("downgrade", "Downgrade machines that run a newer version", false);
  const box = downgrade.querySelector("input");
  const aheadOf = (version) =>
    Object.entries(group.versions).filter(([running]) => version && isNewer(running, version));
  const describe = () => {
    const version = choice.value;
    const counted = ([running, n]) => `${running} (${count(n, "machine")})`;
    const ahead = aheadOf(version).map(counted);
    const behind = Object.entries(group.versions).filter(([running]) => version && isNewer(version, running));
    older.hidden = !from || !behind.length;
    older.textContent = `These are updated too, by the plan below: ${behind.map(counted).join(", ")}.`;
    halted.hidden = !group.halts[version];
    halted.textContent = `${version} was ${haltOf(group, version)} in this group. A new rollout sends it out again.`;
    newer.hidden = !ahead.length;
    newer.textContent = `${box.checked ? "These go back" : "These keep their newer version"}: ${ahead.join(", ")}.`;
  };
  const choose = () => {
    box.checked = aheadOf(choice.value).length > 0 || (Boolean(from) && isNewer(from, choice.value));
    describe();
  };
  const choice = versionList(group, versions, wanted, { onchange: choose });
  box.onchange = describe;
  choose();
  ask({
    title: from ? `Take ${group.id} back from ${from}` : `Start a rollout to ${group.id}`,
    action: group.policy.require_approval ? "Request approval" : "Start",
    wide: true,
    body: [
      previous &&
        !previous.ended_at &&
        h("p.note.warn", `This replaces the ${previous.state} rollout of ${previous.version}.`),
      field("Version", choice, !versions.length && `The channel ${group.channel} has no release.`),
      halted,
      downgrade,
      newer,
      older,
      planFields(plan, group.machines),
    ],
    async submit(form) {
      const rollout = await send("POST", `${url}/rollouts`, {
        version: form.version.value,
        plan: { ...readPlan(form), downgrade: form.downgrade.checked },
      });
      if (rollout.state === "pending") {
        changed(`The rollout of ${rollout.version} waits for approval.`);
      } else if (group.paused) {
        changed(`The rollout of ${rollout.version} begins when you resume the group.`);
      } else {
        changed(`Started the rollout of ${rollout.version}.`);
      }
    },
  });
}

/** The fields of a plan. Read them with `readPlan`. */
export function planFields(plan = { stages: DEFAULT_STAGES }, machines = 0) {
  const rows = h(
    "div",
    (plan.stages.length ? plan.stages : DEFAULT_STAGES).map((each) => stageRow(each, machines)),
  );
  const add = () => {
    const row = stageRow(stageOf(""), machines);
    rows.insertBefore(row, rows.lastChild);
    row.querySelector("input").focus();
  };
  const panels = {
    stages: h(
      "fieldset",
      h("legend", "Stages"),
      field(
        "Canaries",
        text("canaries", plan.canaries?.join(", "), { placeholder: "web-1, role=canary" }),
        "IDs, names or labels. These machines update first, in a stage with a share of 0\u00a0%.",
      ),
      rows,
      h(
        "p.actions",
        button("Add a stage", add, "small"),
        h(
          "small",
          "Each share includes the earlier stages. The soak begins once enough machines have succeeded.",
        ),
      ),
    ),
    ramp: h(
      "fieldset",
      h("legend", "Ramp"),
      h(
        "div.fields",
        field(
          "Reach 100\u00a0% in",
          timespan("duration", plan.ramp?.duration ?? 86400, { required: true }),
        ),
        field(
          "Raise the share every",
          timespan("frame", plan.ramp?.frame ?? 60, { required: true }),
        ),
      ),
    ),
  };
  const choose = (kind) =>
    Object.entries(panels).forEach(([name, panel]) => {
      panel.hidden = panel.disabled = name !== kind;
    });
  const kind = plan.ramp ? "ramp" : plan.stages.length ? "stages" : "all";
  choose(kind);
  return [
    field("Plan", select("kind", KINDS, kind, { onchange: ({ target }) => choose(target.value) })),
    Object.values(panels),
    h(
      "fieldset",
      h("legend", "Automatic hold and stop"),
      h(
        "div.fields",
        field(
          "After this many failures",
          numeric("stop_after_failures", plan.stop_after_failures, { min: 1 }),
        ),
        field(
          "Above this failure rate (%)",
          numeric("stop_above_percent", plan.stop_above_percent, { max: 100, step: "any" }),
        ),
      ),
      h(
        "small",
        `With neither: ${describeStop({ stop_after_failures: null, stop_above_percent: null })}`,
      ),
    ),
  ];
}

function stageRow(stage, machines) {
  const share = { max: 100, step: "any", required: true };
  const size = h("small");
  const estimate = (value) => {
    size.textContent =
      machines && value ? `about ${count(Math.round((machines * value) / 100), "machine")}` : "";
  };
  estimate(stage.percent);
  const remove = () => {
    if (row.parentNode.children.length === 1) return;
    (row.nextSibling ?? row.previousSibling).querySelector("input").focus();
    row.remove();
  };
  const row = h(
    "div.stage-row",
    field(
      "Share (%)",
      numeric("share", stage.percent, {
        ...share,
        oninput: ({ target }) => estimate(target.value),
      }),
    ),
    field("Success (%)", numeric("success", stage.success_percent, share)),
    field("Soak", timespan("soak", stage.soak, { required: true })),
    field(
      "Next stage",
      select(
        "confirm",
        [
          ["", "Automatic"],
          ["yes", "Manual"],
        ],
        stage.confirm ? "yes" : "",
      ),
    ),
    h("button", { type: "button", onclick: remove, "aria-label": "Remove this stage" }, "×"),
    size,
  );
  return row;
}

export function readPlan(form) {
  const kind = form.kind.value;
  const stages = [...form.kind.form.querySelectorAll(".stage-row")].map((row) => {
    const [size, success, soak, confirm] = row.querySelectorAll("input, select");
    return {
      percent: numberOf(size),
      success_percent: numberOf(success),
      soak: secondsOf(soak),
      confirm: Boolean(confirm.value),
    };
  });
  const canaries = kind === "stages" ? form.canaries.value.split(/[\s,]+/).filter(Boolean) : [];
  const own = canaries.length && stages[0].percent ? [{ ...stages[0], percent: 0 }] : [];
  return {
    stages: kind === "stages" ? [...own, ...stages.filter((each) => each.percent || canaries.length)] : [],
    canaries,
    ramp:
      kind === "ramp" ? { duration: secondsOf(form.duration), frame: secondsOf(form.frame) } : null,
    stop_after_failures: numberOf(form.stop_after_failures),
    stop_above_percent: numberOf(form.stop_above_percent),
  };
}
