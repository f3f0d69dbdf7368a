// The tab with the channel's releases and those that the machine keeps.

import {
  action,
  buttons,
  bytes,
  card,
  dateTime,
  h,
  label,
  muted,
  table,
  task,
  warnings,
} from "../common/kit.js";
import { update } from "./actions.js";
import { busy, ctl } from "./agent.js";
import { compare } from "./changes.js";

export const TITLE = "Releases";
export const INTERVAL = 0; // Loading contacts the repository.

const PLACES = {
  running: ["running", "success"],
  staged: ["boots next", "info"],
  slot: ["other slot"],
};

export function load() {
  return ctl(["log"]);
}

export function view(status, { channel, releases, notes }) {
  const offers = ({ version, place, withdrawn, published, kept }) => [
    place !== "running" &&
      task("Changes", () => compare(status, version), {
        kind: "link",
        name: `Changes in ${version}`,
      }),
    !["running", "staged"].includes(place) &&
      (kept || (published && withdrawn === null)) &&
      action("Install", () => update(status, version), {
        name: `Install ${version}`,
        disabled: busy(),
      }),
  ];
  return card(
    { title: channel ? `Releases of ${channel}` : "Releases" },
    warnings(notes),
    table({
      id: "releases",
      rows: releases,
      key: (release) => release.version,
      columns: [
        { title: "Release", sort: (it) => it.version, cell: (it) => h("strong", {}, it.version) },
        { title: "State", cell: state },
        { title: "Published", sort: (it) => it.published, cell: (it) => dateTime(it.published) },
        { title: "Installed", sort: (it) => it.installed, cell: (it) => dateTime(it.installed) },
        { cell: offers },
      ],
    }),
  );
}

function state({ place, bytes: size, problem, pinned, failed, withdrawn, ran }) {
  const labels = [
    PLACES[place] && label(...PLACES[place]),
    place === "kept" && (problem ? label("damaged", "danger") : label(`kept, ${bytes(size)}`)),
    !place && ran && label("ran here"),
    pinned && label("pinned"),
    failed && label("failed or rolled back", "warning"),
    withdrawn !== null && label("withdrawn", "danger"),
  ].filter(Boolean);
  return (
    labels.length > 0 &&
    buttons(
      labels,
      [withdrawn, problem].filter(Boolean).map((text) => muted(text)),
    )
  );
}
