// The audit log: who changed what, and what the server did by itself.

import { get, list } from "./api.js";
import { h } from "./dom.js";
import { ago, capital, count, moment, percent } from "./format.js";
import {
  PAGE_SIZE,
  exportLinks,
  filter,
  groupFilter,
  groupUrl,
  head,
  machineLink,
  pager,
  searchBox,
  table,
} from "./parts.js";
import { describePlan } from "./plan.js";

const KINDS = [
  "rollout",
  "group",
  "machine",
  "channel",
  "package",
  "lock",
  "token",
  "user",
  "webhook",
];
const ALARMS = /\.(stopped|stalled|alarm|expired|failed|rolled-back|silent|shared-id|withdrawn)$/;
const SHORT = 200;
const NOT_SHOWN = ["rollout", "alias", "policy", "alarms", "machines"];

const filters = ({ app_id, group_id, actor, action }) => ({ app_id, group_id, actor, action });

export async function load(query) {
  const [page, groups] = await Promise.all([
    get("/audit", { ...filters(query), offset: query.offset, limit: PAGE_SIZE }),
    list("/groups"),
  ]);
  return { page, groups };
}

export const view = ({ page, groups }, query) => [
  head("Audit log", count(page.total, "record"), exportLinks("audit", filters(query))),
  h(
    "div.filters",
    { id: "filters", role: "search" },
    searchBox("actor", "A user's exact name", query),
    groupFilter(groups, query),
    filter(
      "action",
      "Action",
      [["", "All actions"], ...KINDS.map((kind) => [`${kind}.*`, `${capital(kind)}s`])],
      query.action,
    ),
  ),
  table(
    page.items,
    (entry) => entry.id,
    [
      ["Action", (entry) => [what(entry), details(entry.details)], "long"],
      ["Group", group],
      ["By", (entry) => h("span", { title: entry.address }, entry.actor)],
      ["Time", (entry) => moment(entry.time)],
    ],
    "Nothing matches.",
  ),
  pager(page.total, query),
];

export const activity = (entries) =>
  table(
    entries,
    (entry) => entry.id,
    [
      ["Action", what, "long"],
      ["Group", group],
      ["By", (entry) => entry.actor],
      ["Time", (entry) => ago(entry.time)],
    ],
    "Nothing has happened yet.",
  );

const group = (entry) =>
  entry.group_id && h("a", { href: groupUrl(entry.app_id, entry.group_id) }, entry.group_id);

function what({ action, target, app_id: appId, details: { rollout, alias, percent: reached } }) {
  if (action === "rollout.alarm") return [h("span.bad", "Alarm"), " about machines on ", target];
  if (action === "rollout.alarm-cleared") return ["End of the alarm about machines on ", target];
  const [kind, verb = ""] = action.split(".");
  const name =
    kind === "rollout"
      ? ["of ", h("a", { href: `#/rollouts/${rollout}` }, target)]
      : kind === "machine" && appId
        ? machineLink(appId, target, alias)
        : h("bdi", target);
  const done = verb === "stage" ? `went on to ${percent(reached)}` : verb.replaceAll("-", " ");
  return [`${capital(kind)} `, name, " ", h(ALARMS.test(action) ? "span.bad" : "span", done)];
}

function inWords(name, value) {
  if (name === "plan" && value) {
    return describePlan({ stages: [], ...value }) + (value.downgrade ? ", as a downgrade" : "");
  }
  return typeof value === "string" ? value : JSON.stringify(value);
}

function details(values) {
  const line = Object.entries({ ...values, ...values.policy })
    .filter(([name, value]) => value !== "" && !NOT_SHOWN.includes(name))
    .map(([name, value]) => `${name}: ${inWords(name, value)}`)
    .join(", ");
  if (line.length <= SHORT) return line && h("small", line);
  return h(
    "details",
    h("summary", h("small", `${line.slice(0, SHORT)}…`)),
    h("pre", JSON.stringify(values, null, 2)),
  );
}
