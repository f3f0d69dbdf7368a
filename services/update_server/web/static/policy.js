// A group's policy, in words and as a form.

import { list, may, path, send } from "./api.js";
import {
  ask,
  checkbox,
  field,
  numberOf,
  numeric,
  secondsOf,
  select,
  text,
  timespan,
} from "./dialog.js";
import { h } from "./dom.js";
import { count, duration, number, percent } from "./format.js";
import { changed } from "./parts.js";
import { describePlan, planFields, readPlan } from "./plan.js";

const items = (input) =>
  input.value
    .split(",")
    .map((each) => each.trim())
    .filter(Boolean);
const showWindows = (windows) =>
  windows.map(({ start, length }) => `${start} for ${length}`).join(", ");

function readWindows(input) {
  return items(input).map((each) => {
    const [start, length] = each.split(/\s+for\s+/);
    if (!length)
      throw new Error(`the window "${each}" has no length; write it as in "Sat 02:00 for 4h"`);
    return { start, length };
  });
}

// Each kind of setting: how to show its field, and how to read the value back.
const input = (make, read) => ({
  show: (name, label, value, help) => field(label, make(name, value), help),
  read,
});
const FLAG = { show: checkbox, read: (box) => box.checked };
const LIMIT = input(
  (name, value) => numeric(name, value, { min: 1, placeholder: "No limit" }),
  numberOf,
);
const SHARE = input(
  (name, value) => numeric(name, value, { max: 100, step: "any", required: true }),
  numberOf,
);
const SPAN = input((name, value) => timespan(name, value, { required: true }), secondsOf);
const OPTIONAL_SPAN = input(timespan, secondsOf);
const TEXT = input(text, (box) => box.value.trim() || null);
const ZONE = input(text, (box) => box.value.trim() || "UTC");
const LIST = input((name, value) => text(name, value.join(", ")), items);
const WINDOWS = input(
  (name, value) => text(name, showWindows(value), { placeholder: "Always" }),
  readWindows,
);

const SECTIONS = {
  Limits: [
    ["max_concurrent", LIMIT, "Machines at once"],
    ["max_per_zone", LIMIT, "At once per zone"],
    ["max_zones", LIMIT, "Zones at once"],
    ["max_per_period", LIMIT, "Per period"],
    ["period", SPAN, "Period"],
    ["percent", SHARE, "Highest share (%)"],
    ["max_version", TEXT, "Highest version"],
    ["oem_blacklist", LIST, "Excluded OEMs"],
  ],
  "When machines update": [
    ["windows", WINDOWS, "Time windows", "For example: Mon-Fri 09:00 for 8h, 23:00 for 1h"],
    ["timezone", ZONE, "Time zone", "For example: Europe/Berlin"],
    ["download_early", FLAG, "Download outside the windows, and reboot within them"],
    ["hold_reboots", FLAG, "Download now, and reboot only when this is turned off"],
  ],
  "Checks and failures": [
    ["interval", OPTIONAL_SPAN, "Check every", "Empty: the machine's default"],
    ["silence_timeout", SPAN, "Silence timeout", "Longer silence is a failure"],
    ["retry_after", OPTIONAL_SPAN, "Retry errors after", "Empty: only after a reset"],
  ],
  "New versions": [
    ["require_approval", FLAG, "A second person must approve each rollout"],
    ["follow", FLAG, "Start a rollout when the channel has a new version"],
  ],
};
const FOR_OPERATORS = ["percent", "hold_reboots"];

export function describePolicy(group) {
  const { policy, rollout, halts, proven, require_credential: credential } = group;
  const plan = policy.plan ?? (rollout && group.last_plan);
  const limits = [
    policy.max_concurrent && `${number(policy.max_concurrent)} at once`,
    policy.max_per_zone && `${number(policy.max_per_zone)} at once per zone`,
    policy.max_zones && `${count(policy.max_zones, "zone")} at once`,
    policy.max_per_period && `${number(policy.max_per_period)} per ${duration(policy.period)}`,
    policy.percent < 100 && `${percent(policy.percent)} of machines`,
  ].filter(Boolean);
  return [
    [
      "New versions",
      policy.follow
        ? `Roll out automatically, ${plan ? describePlan(plan) : "all at once"}`
        : "Wait for an operator",
    ],
    ["Approval", policy.require_approval ? "By a second person" : "Not required"],
    ["Limits", limits.join(", ") || "None"],
    [
      "Time windows",
      policy.windows.length ? `${showWindows(policy.windows)} (${policy.timezone})` : "Always",
    ],
    [
      "Reboots",
      policy.hold_reboots
        ? "Held; machines only download"
        : policy.download_early && "Within the windows; downloads at any time",
    ],
    ["Halted versions", Object.keys(halts).join(", ")],
    ["Proven versions", Object.keys(proven).slice(-5).join(", ")],
    ["Highest version", policy.max_version],
    ["Excluded OEMs", policy.oem_blacklist.join(", ")],
    [
      "Checks",
      policy.interval &&
        [`Every ${duration(policy.interval)}`, group.interval_warning].filter(Boolean).join("; "),
    ],
    ["Silence", `A failure after ${duration(policy.silence_timeout)}`],
    [
      "Errors",
      policy.retry_after === null
        ? "Retried after a reset"
        : `Retried after ${duration(policy.retry_after)}`,
    ],
    ["Credential", credential && "Required of machines"],
  ];
}

export async function editPolicy(url, group) {
  const admin = may("admin", group.app_id, group.id);
  const sections = Object.entries(SECTIONS)
    .map(([title, settings]) => [
      title,
      settings.filter(([name]) => admin || FOR_OPERATORS.includes(name)),
    ])
    .filter(([, settings]) => settings.length);
  const channels = admin ? await list(path`/apps/${group.app_id}/channels`) : [];
  const show = ([name, kind, label, help]) => kind.show(name, label, group.policy[name], help);
  const read = (form) => ({
    policy: {
      ...Object.fromEntries(
        sections
          .flatMap(([, settings]) => settings)
          .map(([name, kind]) => [name, kind.read(form[name])]),
      ),
      ...(admin && {
        plan: form.own_plan.checked ? { ...group.policy.plan, ...readPlan(form) } : null,
      }),
    },
    ...(admin && {
      label: form.label.value.trim(),
      channel: form.channel.value,
      require_credential: form.credential.checked,
    }),
  });
  const form = ask({
    title: `Policy of ${group.id}`,
    action: "Save",
    wide: admin,
    body: [
      admin
        ? [
            h(
              "div.fields",
              field("Label", text("label", group.label)),
              field(
                "Channel",
                select(
                  "channel",
                  channels.map(({ name }) => [name, name]),
                  group.channel,
                ),
              ),
            ),
            checkbox("credential", "Machines need a credential", group.require_credential),
          ]
        : h("p.soft", "The other settings need the admin role."),
      sections.map(([title, settings]) =>
        h(
          "fieldset",
          h("legend", title),
          h("div.fields", settings.filter(([, kind]) => kind !== FLAG).map(show)),
          settings.filter(([, kind]) => kind === FLAG).map(show),
        ),
      ),
      admin && ownPlan(group),
    ],
    async submit() {
      // Only edited settings are sent, so that another user's changes to the others are kept.
      const { policy, ...rest } = read(form);
      await send("PATCH", url, { ...edited(before, rest), policy: edited(before.policy, policy) });
      changed(`Saved the policy of ${group.id}.`);
    },
  });
  const before = read(form);
}

const edited = (before, after) =>
  Object.fromEntries(
    Object.entries(after).filter(
      ([name, value]) => JSON.stringify(value) !== JSON.stringify(before[name]),
    ),
  );

function ownPlan({ policy, last_plan: lastPlan, machines }) {
  const fields = h(
    "fieldset.plain",
    { hidden: !policy.plan, disabled: !policy.plan },
    planFields(policy.plan ?? lastPlan, machines),
  );
  const toggle = checkbox(
    "own_plan",
    "Use a fixed plan for these rollouts",
    Boolean(policy.plan),
    "Otherwise they repeat the plan of the previous rollout.",
  );
  toggle.onchange = ({ target }) => {
    fields.hidden = fields.disabled = !target.checked;
  };
  return [toggle, fields];
}
