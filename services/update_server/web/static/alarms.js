// The banners about machines that run a version which they should have left.

import { may, path } from "./api.js";
import { h } from "./dom.js";
import { capital } from "./format.js";
import { button, groupUrl, machineLinks, machinesUrl } from "./parts.js";
import { startRollout } from "./plan.js";

/** A banner for each alarm of a group. `named` adds the group's name, for pages with several. */
export function alarmBanners(group, named = false) {
  const { app_id: appId, id } = group;
  return group.alarms.map(({ cause, versions, text, machines, named: first }) => {
    const names = first.map((machine) => machine.alias || machine.id).join(", ");
    const scope = { app_id: appId, group_id: id, version: versions.length === 1 ? versions[0] : "" };
    // A downgrade that had reached all machines goes on after the next release has replaced it.
    const halt = group.halts[versions[0]];
    const isRecalled = halt?.recalled && !group.halts[halt.back_to];
    const goesBack = isRecalled || (group.rollout?.plan.downgrade && group.rollout.state === "running");
    return h(
      "p.note.bad",
      { "data-key": `alarm ${id} ${cause} ${versions}`, role: "status" },
      named && [h("a", { href: groupUrl(appId, id) }, `Group ${id}`), ": "],
      capital(text.slice(0, text.lastIndexOf(`: ${names}`))),
      ": ",
      machineLinks(appId, first),
      machines > first.length && [" and ", h("a", { href: machinesUrl(scope) }, "others")],
      ". ",
      cause !== "outdated" && !goesBack && goBackButton(group, versions[0], "small"),
    );
  });
}

/** A button that opens the form for a downgrade from a version, if the user may start one. */
export const goBackButton = (group, from, style) =>
  may("operator", group.app_id, group.id) &&
  button(
    "Go back",
    () => startRollout(path`/apps/${group.app_id}/groups/${group.id}`, group, from),
    style,
    `from ${from}`,
  );
