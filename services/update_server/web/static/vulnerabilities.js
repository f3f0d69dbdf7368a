// The known vulnerabilities of the releases that machines run.

import { get, list, path, withQuery } from "./api.js";
import { h } from "./dom.js";
import { dateTime, number, sentence } from "./format.js";
import { PAGE_SIZE, badge, filter, head, pager, searchBox, table } from "./parts.js";

const TONES = { critical: "bad", high: "bad", unrated: "warn", medium: "warn" };
const ID = /^[a-z]{2,10}(-[0-9a-z]{1,20}){2}$/i;

export const severityBadge = (severity) => badge(severity, TONES[severity] ?? "soft");
export const asOf = (time) => time && `From the repository's advisories, as of ${dateTime(time)}.`;
export const notes = (page) => page.notes.map((text) => h("p.note.warn", sentence(text)));
export const paging = ({ group_id, offset }) => ({ group_id, offset, limit: PAGE_SIZE });

/** A filter for the groups of the operating system, whose application is the signed one. */
export async function groupsOfTheSystem() {
  const [apps, groups] = await Promise.all([list("/apps"), list("/groups")]);
  return groups.filter((group) => apps.some((app) => app.signed && app.id === group.app_id));
}

export const groupChoice = (groups, query) =>
  filter(
    "group_id",
    "Group",
    [["", "All groups"], ...groups.map((group) => [group.id, group.id])],
    query.group_id,
  );

export async function load(query) {
  const [page, groups] = await Promise.all([
    get("/vulnerabilities", {
      ...paging(query),
      search: query.search,
      machine_id: query.machine_id,
    }),
    groupsOfTheSystem(),
  ]);
  return { page, groups };
}

export function view({ page, groups }, query) {
  const link = (id, label = id) =>
    h("a", { href: withQuery(path`#/vulnerabilities/${id}`, { group_id: query.group_id }) }, label);
  const wanted = (query.search ?? "").toUpperCase();
  return [
    head(["Vulnerabilities", query.machine_id && ` of ${query.machine_id}`], asOf(page.as_of)),
    notes(page),
    h(
      "div.filters",
      { id: "filters", role: "search" },
      searchBox("search", "Search by CVE or package", query),
      groupChoice(groups, query),
    ),
    table(
      page.items,
      (row) => row.id,
      [
        ["Vulnerability", (row) => [link(row.id), h("small", row.packages.join(", "))], "name"],
        ["Severity", (row) => severityBadge(row.severity)],
        ["Summary", (row) => row.summary, "long"],
        ["Affected", (row) => number(row.affected), "number"],
        ["Possibly", (row) => number(row.possible), "number"],
      ],
      [
        query.search ? "No listed vulnerability matches. " : "No vulnerability is listed. ",
        ID.test(wanted) && link(wanted, `Look up ${wanted}`),
      ],
    ),
    pager(page.total, query),
  ];
}
