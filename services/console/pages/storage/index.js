// The Storage page: the disks, and what fills STATE.

import { alert, page, runJson } from "../common/kit.js";
import { STORAGE_KINDS, loadProblems, sentence, tellShell, watchInBackground } from "../common/problems.js";
import { disksCard } from "./disks.js";
import { BACKEND, measureOnce, stateCard } from "./state.js";

async function report() {
  const problems = (await loadProblems()).filter(({ kind }) => STORAGE_KINDS.includes(kind));
  tellShell(problems);
  return problems;
}

async function load() {
  // Cockpit loads the page at login, so that it can report. Measuring waits until it is opened.
  if (!cockpit.hidden) measureOnce();
  const [problems, listing, state] = await Promise.all([
    report(),
    runJson(["strakectl", "disk", "list", "--json"]),
    runJson([...BACKEND, "state"]),
  ]);
  return { problems, listing, state };
}

function view({ problems, listing, state }) {
  const box = ({ severity, message, hint }) =>
    alert(severity === "critical" ? "danger" : "warning", sentence(message), hint && sentence(hint));
  return [problems.map(box), disksCard(listing), stateCard(state)];
}

page({ title: "Storage", load, view, interval: 10000 });
watchInBackground(report);
