// The list of machines, with search and filters.

import { get, list } from "./api.js";
import { h } from "./dom.js";
import { ago, count, flavorLabel, newestFirst, sentence, words } from "./format.js";
import {
  FAILED,
  PAGE_SIZE,
  STATES,
  exportLinks,
  filter,
  groupFilter,
  groupUrl,
  head,
  here,
  machineLink,
  pager,
  searchBox,
  section,
  stateBadge,
  table,
} from "./parts.js";
import { countVersions } from "./versions.js";

const STRAYS = 20;
const ORDERS = [
  ["", "Sort by ID"],
  ["alias", "Sort by name"],
  ["version", "Sort by version"],
  ["state", "Sort by state"],
  ["-changed_at", "Last changed"],
  ["-last_seen", "Last seen"],
  ["last_seen", "Longest unseen"],
];

const FILTERS = [
  ...["app_id", "group_id", "search", "state", "version", "reason", "error_code", "zone", "label"],
  ...["architecture", "flavor"],
];

const filters = (query) => Object.fromEntries(FILTERS.map((name) => [name, query[name]]));
const choices = (all, ...names) => [["", all], ...names.map((name) => [name, name])];

export async function load(query) {
  const [page, groups, strays] = await Promise.all([
    get("/machines", {
      ...filters(query),
      sort: query.sort,
      offset: query.offset,
      limit: PAGE_SIZE,
    }),
    list("/groups"),
    get("/machine-problems", { app_id: query.app_id, limit: STRAYS }),
  ]);
  return { page, groups, strays };
}

/** Why a machine failed or waits, or what it is doing. */
export function why(machine) {
  if (FAILED.includes(machine.state)) {
    return sentence(
      machine.error_text || machine.error || machine.reason_text || words(machine.state),
    );
  }
  if (machine.reason_text) return sentence(machine.reason_text);
  return STATES[machine.state]?.[1] === "busy" ? `Updating to ${machine.target}.` : "";
}

export function view({ page, groups, strays }, query) {
  const versions = [...countVersions(groups).keys()].filter(Boolean).sort(newestFirst);
  const extra = [
    ["reason", "Reason"],
    ["error_code", "Error code"],
    ["zone", "Zone"],
    ["label", "Label"],
  ].filter(([name]) => query[name]);
  const filtered = Object.values(filters(query)).some(Boolean);
  return [
    head(
      "Machines",
      h("span", { role: "status" }, count(page.total, filtered ? "matching machine" : "machine")),
      exportLinks("machines", filters(query)),
    ),
    !filtered && !query.offset && straysSection(strays),
    h(
      "div.filters",
      { id: "filters", role: "search" },
      searchBox("search", "Search by name, ID or address", query),
      groupFilter(groups, query),
      filter(
        "state",
        "State",
        [["", "All states"], ...Object.entries(STATES).map(([state, [label]]) => [state, label])],
        query.state,
      ),
      filter(
        "version",
        "Version",
        [["", "All versions"], ...versions.map((each) => [each, each])],
        query.version,
      ),
      filter(
        "architecture",
        "Architecture",
        choices("All architectures", "x86-64", "arm64"),
        query.architecture,
      ),
      filter("flavor", "Flavor", choices("All flavors", "metal", "lean"), query.flavor),
      filter("sort", "Order", ORDERS, query.sort),
    ),
    extra.length > 0 &&
      h(
        "p.actions",
        { id: "extra" },
        extra.map(([name, label]) =>
          h(
            "a.button.small",
            { href: here({ [name]: null, offset: null }), title: "Remove this filter" },
            `${label}: ${query[name]} ×`,
          ),
        ),
      ),
    table(
      page.items,
      (row) => `${row.app_id} ${row.id}`,
      [
        [
          "Machine",
          (row) => [machineLink(row.app_id, row.id, row.alias), h("small", row.address)],
          "name",
        ],
        ["State", (row) => stateBadge(row.state)],
        ["Group", (row) => h("a", { href: groupUrl(row.app_id, row.group_id) }, row.group_id)],
        ["Version", (row) => h("span.clipped", row.version)],
        ["Variant", (row) => h("span.clipped", `${row.architecture} ${flavorLabel(row.flavor)}`)],
        ["Why", why, "long"],
        ["Last check", (row) => ago(row.last_seen)],
      ],
      filtered
        ? "No machine matches. Machines that are gone appear only with the state Gone."
        : "No machine has checked in.",
    ),
    pager(page.total, query),
  ];
}

const straysSection = ({ items, total }) =>
  total > 0 &&
  section(
    "strays",
    "Unknown groups and shared IDs",
    total > items.length && h("span.soft", `The latest ${items.length} of ${total}`),
    table(items, (row) => `${row.app_id} ${row.problem} ${row.machine_id}`, [
      [
        "Machine",
        (row) => [
          row.problem === "shared-id"
            ? machineLink(row.app_id, row.machine_id, row.machine_id)
            : row.alias || row.machine_id,
          h("small", row.address),
        ],
        "name",
      ],
      ["Problem", (row) => (row.problem === "shared-id" ? "Shared ID" : "Unknown group")],
      ["Why", (row) => sentence(row.detail), "long"],
      ["Last seen", (row) => ago(row.last_seen)],
    ]),
  );
