// etcd's members, leader, alarms and latency.

import {
  action, alert, bytes, card, confirm, empty, facts, h, label, muted, problem, spinner, table,
} from "../common/kit.js";
import { ask, connectionControls } from "./etcd.js";

const ALARMS = {
  NOSPACE: [
    "has reached its storage quota, so etcd refuses writes",
    "Delete keys, run etcdctl compaction and etcdctl defrag, and then clear the alarm.",
  ],
  CORRUPT: [
    "has other data than the rest of the cluster",
    "Replace the member or restore a snapshot, and then clear the alarm.",
  ],
};

let health = null;
let failure = null;

const milliseconds = (seconds) => `${(seconds * 1000).toFixed(1)}\u00a0ms`;

export async function loadMembers() {
  try {
    health = await ask("health");
    failure = null;
  } catch (error) {
    [health, failure] = [null, error];
  }
}

export function membersView() {
  const heading = { title: "etcd", actions: connectionControls() };
  if (failure) return card(heading, problem(failure, "etcd cannot be reached", "warning"));
  if (!health) return empty(spinner("Loading"));
  const { members, quorum, alarms } = health;
  const responding = members.filter((member) => !member.error);
  return [
    quorum.error && alert("danger", "The cluster has no quorum, or is too slow", quorum.error),
    alarms?.map(alarm),
    card(
      heading,
      facts(
        ["Members", `${responding.length} of ${members.length} responding`],
        ["Leader", members.find((member) => member.leader)?.name ?? "None that responds"],
        ["Linearizable read", !quorum.error && milliseconds(quorum.latency)],
        ["Alarms", alarms ? alarms.map(({ type }) => type).join(", ") || "None" : "Unknown"],
      ),
      table({ id: "members", rows: members, columns: COLUMNS, key: (member) => member.id }),
    ),
  ];
}

function alarm({ member, type }) {
  const name = health.members.find(({ id }) => id === member)?.name ?? member;
  const [cause, advice] = ALARMS[type] ?? [`has raised the alarm ${type}`];
  const clear = () =>
    confirm({
      title: "Clear all alarms?",
      verb: "Clear",
      loses: "etcd accepts requests again. If a member is still corrupt, it serves wrong data.",
      submit: () => ask("disarm"),
    });
  const control = action("Clear alarms", clear, { name: `Clear ${type} of ${name}` });
  return alert("danger", `The member ${name} ${cause}`, advice, control);
}

function role({ error, leader, learner, problems }) {
  if (error) return [label("Unreachable", "danger"), h("div", {}, muted(error))];
  const name = leader ? "Leader" : learner ? "Learner" : "Follower";
  const kind = problems.length ? "warning" : leader ? "success" : "";
  return [label(name, kind), problems.map((text) => h("div", {}, muted(text)))];
}

const measured = (title, cell) => ({ title, end: true, cell: (row) => (row.error ? "" : cell(row)) });
const COLUMNS = [
  { title: "Member", cell: ({ name, id }) => [name, h("div", {}, muted(id))] },
  { title: "Role", cell: role },
  { title: "Client URLs", cell: ({ urls }) => urls.map((url) => h("div", {}, url)) },
  measured("Latency", (member) => milliseconds(member.latency)),
  measured("Database", (member) => bytes(member.size)),
  measured("Raft index", (member) => member.index.toLocaleString("en")),
  measured("Version", (member) => member.version),
];
