// An application's channels and the releases that they can offer.

import { list, may, path, send } from "./api.js";
import { ask, field, select } from "./dialog.js";
import { h } from "./dom.js";
import { ago, number, percent } from "./format.js";
import { NO_APPS, appFilter, chosenApp } from "./overview.js";
import { badge, button, changed, groupUrl, head, machinesUrl, section, table } from "./parts.js";
import { offeredBy } from "./plan.js";
import { countVersions } from "./versions.js";

export async function load(query) {
  const apps = await list("/apps"),
    app = chosenApp(apps, query);
  if (!app) return {};
  const [packages, channels, groups] = await Promise.all(
    ["packages", "channels", "groups"].map((name) => list(`${path`/apps/${app.id}`}/${name}`)),
  );
  return { apps, app, packages, channels, groups };
}

export function view({ apps, app, packages, channels, groups }) {
  if (!app) return [head("Releases"), h("p.empty", NO_APPS)];
  const counts = countVersions(groups);
  return [
    head(
      "Releases",
      app.signed
        ? "The server can offer only what the repository has signed for a channel."
        : app.label,
      appFilter(apps, app),
    ),
    section(
      "channels",
      "Channels",
      null,
      table(
        channels,
        (row) => row.name,
        [
          ["Channel", (row) => h("b", row.name)],
          [
            "Version",
            (row) => [
              row.version ?? "none",
              row.source &&
                row.version &&
                h("span.soft", row.pinned ? " (pinned)" : ` (newest in ${row.source})`),
            ],
          ],
          [
            "Groups",
            (row) =>
              groups
                .filter((group) => group.channel === row.name)
                .map((group, index) => [
                  index > 0 && ", ",
                  h("a", { href: groupUrl(app.id, group.id) }, group.id),
                ]),
          ],
          [
            "",
            (row) =>
              may("admin", app.id) &&
              button("Change", () => change(app, row, packages), "small", row.name),
            "end",
          ],
        ],
        "There are no channels.",
      ),
    ),
    section(
      "packages",
      "Packages",
      null,
      table(
        packages,
        (row) => row.version,
        [
          ["Version", (row) => h("b", row.version)],
          [
            app.signed ? "Signed for" : "File",
            (row) => [
              app.signed ? offers(row) : row.url,
              row.release_notes &&
                h("div", button("Release notes", () => showNotes(row), "small", row.version)),
            ],
            "name",
          ],
          ["Added", (row) => ago(row.created_at)],
          [
            "Machines",
            (row) =>
              h(
                "a",
                { href: machinesUrl({ app_id: app.id, version: row.version }) },
                number(counts.get(row.version) ?? 0),
              ),
            "number",
          ],
        ],
        "There are no packages.",
      ),
    ),
  ];
}

const showNotes = ({ version, release_notes: notes }) =>
  ask({
    title: `Release notes of ${version}`,
    action: "Close",
    cancel: false,
    wide: true,
    body: h("pre.notes", { tabindex: 0 }, notes),
  });

const offers = (release) =>
  Object.entries(release.offers).map(([channel, offer]) =>
    h(
      "div",
      offer.withdrawn === null
        ? channel
        : [badge(`Withdrawn from ${channel}`, "bad"), ` ${offer.withdrawn}`],
      offer.withdrawn === null && offer.percent < 100 && `, ${percent(offer.percent)} of machines`,
      Object.keys(offer.architectures).map((name) => `, also for ${name}`).join(""),
      offer.floor && `, from ${offer.floor} on`,
    ),
  );

function change(app, channel, packages) {
  const versions = offeredBy(channel, packages).map((version) => [version, version]);
  const automatic = ["", channel.source ? `The newest release in ${channel.source}` : "None"];
  ask({
    title: `Version of the channel ${channel.name}`,
    action: "Save",
    body: field(
      "Version",
      select("version", [automatic, ...versions], channel.pinned ? channel.version : ""),
      "Groups that follow this channel start a rollout when its version changes.",
    ),
    async submit(form) {
      await send("PATCH", path`/apps/${app.id}/channels/${channel.name}`, {
        version: form.version.value || null,
      });
      changed(`Saved the channel ${channel.name}.`);
    },
  });
}
