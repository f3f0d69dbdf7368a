// What one release changes against another: packages, vulnerabilities and files.

import {
  alert,
  code,
  count,
  dialog,
  facts,
  h,
  label,
  muted,
  table,
  warnings,
} from "../common/kit.js";
import { ctl } from "./agent.js";

const HOW = {
  modified: () => "you changed it. The first boot merges both changes, or else keeps your file.",
  deleted: () => "you deleted it, and it stays deleted.",
  overridden: (by) => `${by} overrides it.`,
};
const LISTED = 3;

/** Show what would change by going from the running release to `version`. */
export async function compare(status, version) {
  const found = await ctl(["diff", version]);
  const files = {
    id: "changed-files",
    rows: found.files,
    key: (file) => file.path,
    pageSize: 10,
    columns: [
      { title: "File", sort: (file) => file.path, cell: (file) => code(file.path) },
      { title: "Change", sort: (file) => file.state },
    ],
  };
  const body = () => [
    warnings(found.notes),
    changes(found),
    found.files &&
      h("details", {}, h("summary", {}, count(found.files.length, "changed file")), table(files)),
  ];
  await dialog({ title: `Changes from ${status.version} to ${version}`, body, wide: true });
}

/** Return the packages and the hidden files of a preview or a comparison. */
export function changes({ packages, hidden }, ...moreFacts) {
  const distinct = (key) => new Set(packages?.flatMap((change) => change[key])).size;
  const [fixed, lost] = [distinct("fixes"), distinct("loses")];
  const vulnerabilities = (number) => count(number, "vulnerability", "vulnerabilities");
  const weight = (change) => change.fixes.length + change.loses.length;
  const hiddenFile = ({ path, how, by }) => [code(path), ": ", HOW[how](by)];
  return [
    hidden?.length > 0 &&
      alert(
        "warning",
        "Your files in /etc hide changes of this release",
        ...hidden.map(hiddenFile),
      ),
    facts(
      ...moreFacts,
      ["Packages", packages && `${packages.length} changed`],
      ["Fixes", fixed > 0 && label(vulnerabilities(fixed), "success")],
      ["Brings back", lost > 0 && label(vulnerabilities(lost), "danger")],
    ),
    packages?.length > 0 &&
      table({
        id: "changed-packages",
        rows: packages.toSorted((a, b) => weight(b) - weight(a)),
        key: (change) => change.name,
        search: (change) => [change.name, ...change.fixes, ...change.loses].join(" "),
        pageSize: 10,
        columns: [
          { title: "Package", sort: (change) => change.name },
          { title: "From", cell: (change) => change.before || muted("not installed") },
          { title: "To", cell: (change) => change.after || muted("removed") },
          { title: "Security", sort: weight, cell: security },
        ],
      }),
  ];
}

function security({ fixes, loses }) {
  const list = (verb, names) => {
    const all = names.toReversed().join(", ");
    if (names.length <= LISTED) return names.length > 0 && h("div", {}, `${verb} ${all}`);
    return h("details", {}, h("summary", {}, `${verb} ${count(names.length, "CVE")}`), all);
  };
  return [list("Fixes", fixes), list("Brings back", loses)];
}
