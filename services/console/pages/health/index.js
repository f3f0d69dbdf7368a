// The page "Health": the machine's list of problems, as `strakectl health` prints it.

import { alert, card, empty, link, page, unitLink } from "../common/kit.js";
import { STORAGE_KINDS, loadProblems, sentence, tellShell, watchInBackground } from "../common/problems.js";

page({ title: "Health", load, view, interval: 30000, readOnly: true });
watchInBackground(load);

async function load() {
  const problems = await loadProblems();
  // The Health card has a line of its own for each of the pages Storage, Services and Updates.
  tellShell(problems.filter(({ kind }) => !STORAGE_KINDS.includes(kind) && !isShownElsewhere(kind)));
  return problems;
}

function isShownElsewhere(kind) {
  return ["unit-failed", "update-failed", "reboot-needed", "reboot-postponed"].includes(kind);
}

function view(problems) {
  const box = (problem) =>
    alert(
      problem.severity === "critical" ? "danger" : "warning",
      sentence(problem.message),
      problem.hint && sentence(problem.hint),
      pageFor(problem),
    );
  const content = problems.length ? problems.map(box) : empty("Nothing needs your attention");
  return card({ title: "Problems", id: "problems" }, content);
}

function pageFor({ kind, subject }) {
  if (["unit-failed", "unit-restarting"].includes(kind)) return unitLink(subject);
  if (STORAGE_KINDS.includes(kind)) return link("Storage", "/storage");
  if (kind === "wrong-labels") return link("SELinux", "/selinux");
  return /^(update|reboot|extension|etc)-/.test(kind) && link("Updates", "/updates");
}
