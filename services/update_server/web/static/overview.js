// The start page: what needs attention, and the groups of one application.

import { alarmBanners } from "./alarms.js";
import { get, list, may, path, send } from "./api.js";
import { activity } from "./audit.js";
import { ask, checkbox, field, select, text } from "./dialog.js";
import { h } from "./dom.js";
import { ago, count, number, sentence, share } from "./format.js";
import { isStale } from "./locks.js";
import {
  FAILED,
  UPDATING,
  button,
  changed,
  figures,
  filter,
  groupUrl,
  head,
  machineLinks,
  section,
  sum,
} from "./parts.js";
import { planFields, readPlan } from "./plan.js";
import { isBlocked, isStalled, rolloutBadge, statusOf, timeLeft } from "./rollout.js";
import { historySection, loadHistory, seriesOf, versionBar } from "./versions.js";

/** The application that a page shows: the one in its URL, or else the operating system. */
export const chosenApp = (apps, query) =>
  apps.find((app) => app.id === query.app_id) ?? apps.find((app) => app.signed) ?? apps[0];

export const appFilter = (apps, app) =>
  apps.length > 1 &&
  h(
    "div",
    filter(
      "app_id",
      "Application",
      apps.map((each) => [each.id, each.label || each.id]),
      app.id,
    ),
  );

export const NO_APPS =
  "There is no application yet. Start the server with --repository," +
  " or run updateservicectl app create.";

export async function load(query) {
  const [apps, groups, locks, entries, strays] = await Promise.all([
    list("/apps"),
    list("/groups"),
    list("/locks"),
    list("/audit", { limit: 8 }),
    get("/machine-problems", { limit: 1 }),
  ]);
  const app = chosenApp(apps, query);
  const history = app ? await loadHistory({ app_id: app.id }, query) : [];
  return { apps, app, groups, locks, entries, strays, history };
}

export function view({ apps, app, groups: all, locks, entries, strays, history }, query) {
  if (!app) return [head("Overview"), h("p.empty", NO_APPS)];
  const groups = all
    .filter((group) => group.app_id === app.id)
    .sort((a, b) => !a.machines - !b.machines);
  const total = (of) => groups.reduce((result, group) => result + of(group), 0);
  const machines = total((group) => group.machines);
  const current = total(
    (group) => group.versions[group.rollout?.version ?? group.channel_version] ?? 0,
  );
  const failed = total((group) => sum(group.states, FAILED));
  const series = seriesOf(groups, history);
  return [
    head("Overview", app.label, appFilter(apps, app)),
    h("div", { id: "attention" }, attention(apps, all, locks, strays)),
    machines
      ? figures([
          ["Machines", number(machines)],
          ["Up to date", share(current, machines)],
          ["Updating", number(total((group) => sum(group.states, UPDATING)))],
          ["Waiting", number(total((group) => sum(group.states, ["waiting", "held"])))],
          ["Failed", h(failed ? "span.bad" : "span", number(failed))],
        ])
      : firstSteps(groups[0]),
    section(
      "groups",
      "Groups",
      may("admin", app.id) && button("New group", () => newGroup(app), "small"),
      groups.length
        ? h(
            "div.cards",
            groups.map((group) => card(group, series)),
          )
        : h("p.empty", "This application has no groups."),
    ),
    historySection(groups, history, { app_id: app.id }, query),
    section(
      "activity",
      "Recent activity",
      h("a", { href: "#/audit" }, "Audit log"),
      activity(entries),
    ),
  ];
}

function attention(apps, groups, locks, strays) {
  const note = (tone, ...content) => h(`p.note.${tone}`, content);
  return [
    apps
      .filter((app) => app.problem)
      .map((app) => note("bad", sentence(`the release repository cannot be used: ${app.problem}`))),
    apps
      .filter((app) => app.open_access)
      .map((app) =>
        note(
          "warn",
          "Anybody can download releases from this server, and take its reboot locks. ",
          "Close them once all machines send their credential with both. ",
          may("admin", app.id) && button("Close", () => close(app), "small", "the files and locks"),
        ),
      ),
    groups.map((group) => alarmBanners(group, true)),
    groups
      .filter(({ rollout }) => rollout?.note || rollout?.state === "pending")
      .filter(({ rollout }) => !rollout.ended_at)
      .map((group) => {
        const { version, state, note: why } = group.rollout;
        const link = h(
          "a",
          { href: groupUrl(group.app_id, group.id) },
          `The rollout of ${version} to ${group.id}`,
        );
        if (state === "pending") return note("warn", link, " waits for approval.");
        return note("bad", link, state === "paused" ? ` is paused, and ${why}.` : ` has stopped: ${why}.`);
      }),
    groups
      .filter(({ rollout }) => isStalled(rollout) || isBlocked(rollout))
      .map((group) => {
        const { app_id: app, id, rollout } = group;
        const { machines } = rollout.progress;
        const why = statusOf(rollout, group);
        return note(
          isStalled(rollout) ? "bad" : "warn",
          h("a", { href: groupUrl(app, id) }, `The rollout of ${rollout.version} to ${id}`),
          isStalled(rollout) ? " has stalled, and last moved " : " is waiting, and last moved ",
          ago(rollout.moved_at ?? rollout.progress.blocked_since),
          `. ${sentence(why.replace(/^no progress since .*? UTC: /, ""))}`,
          machines.length > 0 && [" It waits for ", machineLinks(app, machines), "."],
        );
      }),
    strays.total > 0 &&
      note(
        "warn",
        h("a", { href: "#/machines" }, count(strays.total, "machine")),
        " named an unknown group, or shared an ID.",
      ),
    locks
      .filter((lock) => lock.holders.some(isStale))
      .map((lock) =>
        note(
          "warn",
          h("a", { href: "#/locks" }, `A reboot slot of ${lock.name}`),
          " has been held for over an hour.",
        ),
      ),
  ];
}

function close(app) {
  ask({
    title: "Require a credential for files and locks?",
    action: "Require it",
    body: h("p", "A machine that sends none with its downloads then gets no more updates."),
    async submit() {
      await send("PATCH", path`/apps/${app.id}`, { open_access: false });
      changed("Files and locks now need a credential.");
    },
  });
}

function firstSteps(group) {
  const server = new URL("v1/update/", location.href);
  return h(
    "section.card",
    { id: "first-steps" },
    h("h2", "No machine has checked in yet"),
    h(
      "p",
      "Put these lines in a machine's ",
      h("code", "update.conf"),
      ", and run ",
      h("code", "sudo strakectl update"),
      " on it.",
    ),
    h("pre", `SERVER=${server}\nGROUP=${group?.id ?? "stable"}`),
  );
}

function card(group, series) {
  const { rollout } = group;
  const failed = sum(group.states, FAILED);
  const silent = group.states.silent ?? 0;
  const left = rollout?.state === "running" && rollout.progress.seconds_left !== null;
  return h(
    "article.card",
    { "data-key": group.id },
    h(
      "div.head",
      h("h3", h("a", { href: groupUrl(group.app_id, group.id) }, group.label || group.id)),
      rolloutBadge(rollout, group),
    ),
    h("div.soft", `${count(group.machines, "machine")} · channel ${group.channel}`),
    versionBar(group, series),
    rollout
      ? h(
          "p",
          h("b", rollout.version),
          " · ",
          sentence(statusOf(rollout, group)),
          left && ` Time left: ${timeLeft(rollout)}.`,
        )
      : h("p.soft", "No rollout yet."),
    failed > 0 && h("p.bad", `${count(failed, "machine")} failed.`),
    silent > 0 && h("p.soft", `${count(silent, "machine")} stopped reporting during an update.`),
  );
}

async function newGroup(app) {
  const channels = await list(path`/apps/${app.id}/channels`);
  ask({
    title: "New group",
    action: "Create",
    wide: true,
    body: [
      field(
        "Name",
        text("group", "", { required: true }),
        "Letters, digits, dots, hyphens and underscores. Machines name it as GROUP in update.conf.",
      ),
      field(
        "Channel",
        select(
          "channel",
          channels.map(({ name }) => [name, name]),
          "stable",
          { required: true },
        ),
      ),
      h("p.soft", "The group starts to roll out the channel's version at once, with this plan."),
      planFields(),
      checkbox("paused", "Start paused", false),
    ],
    async submit(form) {
      const group = await send("POST", path`/apps/${app.id}/groups`, {
        id: form.group.value.trim(),
        channel: form.channel.value,
        paused: form.paused.checked,
        policy: { plan: readPlan(form) },
      });
      location.assign(groupUrl(app.id, group.id));
      changed(`Created the group ${group.id}.`);
    },
  });
}
