// The start page: what needs attention, and the groups of one application.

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
  section,
  sum,
} from "./parts.js";
import { planFields, readPlan } from "./plan.js";
import { awaitedLinks, isStalled, rolloutBadge, timeLeft } from "./rollout.js";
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
    groups
      .filter((group) => ["stopped", "pending"].includes(group.rollout?.state))
      .map((group) => {
        const { version, state, note: why } = group.rollout;
        const link = h(
          "a",
          { href: groupUrl(group.app_id, group.id) },
          `The rollout of ${version} to ${group.id}`,
        );
        return state === "stopped"
          ? note("bad", link, ` has stopped: ${why}.`)
          : note("warn", link, " waits for approval.");
      }),
    groups
      .filter((group) => isStalled(group.rollout))
      .map(({ app_id: app, id, rollout }) => {
        const { status, warnings, machines } = rollout.progress;
        const why = rollout.state === "running" ? status : (warnings[0] ?? status);
        return note(
          "bad",
          h("a", { href: groupUrl(app, id) }, `The rollout of ${rollout.version} to ${id}`),
          " has stalled, and last moved ",
          ago(rollout.moved_at),
          `. ${sentence(why.replace(/^no progress since .*? UTC: /, ""))}`,
          machines.length > 0 && [" It waits for ", awaitedLinks(rollout), "."],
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
          sentence(rollout.progress.status),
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
        "Machines name it as GROUP in update.conf.",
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
