// The details of one of gear's services. They are loaded on demand, because gear tests each link.

import {
  action,
  button,
  buttons,
  code,
  confirm,
  dialog,
  Failure,
  field,
  h,
  isAdmin,
  label,
  muted,
  notify,
  problem,
  redraw,
  run,
  runJson,
  spinner,
} from "../common/kit.js";

const reports = new Map();

export async function loadGear({ name }) {
  reports.delete(name);
  redraw();
  const loaded = runJson(["gear", "status", "--json", name]).then(([report]) => report);
  const denied = new Failure("The details are visible only with administrative access");
  reports.set(name, await loaded.catch((error) => (isAdmin() ? error : denied)));
  redraw();
}

/** Return the pairs for `facts`. */
export function gearDetails(row) {
  const report = reports.get(row.name);
  if (!report) return [["Links", spinner("Testing")]];
  if (report instanceof Error) return [["Links", problem(report)]];
  const { Health, HealthReason, Links, Mounts, Previous } = report;
  const health = Health && label(Health, { healthy: "success", unhealthy: "danger" }[Health]);
  const volume = ({ Source, Path, ReadOnly }) =>
    h("div", {}, code(`${Source}:${Path}${ReadOnly ? ":ro" : ""}`));
  const named = (text, perform) =>
    action(text, perform, { name: `${text} of ${row.name}`, kind: "link" });
  const links = [
    Links.length ? Links.map(linkState) : h("div", {}, "None"),
    buttons(
      named("Edit links", () => editLinks(row, Links)),
      Links.length > 0 && button("Test again", () => loadGear(row), { kind: "link" }),
    ),
  ];
  const back = { name: `Roll back ${row.name}`, kind: "link" };
  return [
    ["At boot", report.Started ? "Starts" : "Stays stopped"],
    ["Health", health && [health, " ", HealthReason]],
    ["Variables", report.RestartNeeded && "Changed. Restart the service to apply them."],
    ["Volumes", Mounts.length > 0 && Mounts.map(volume)],
    ["Links", links],
    [
      "Previous version",
      Previous &&
        buttons(
          Previous.Image,
          action("Roll back", () => rollBack(row, Previous), back),
        ),
    ],
  ];
}

function linkState({ FromHost, FromPort, ToHost, ToPort, Up, Reason }) {
  const route = code(`${FromHost}:${FromPort} → ${ToHost}:${ToPort}`);
  const state = Up ? label("up", "success") : label("down", "danger");
  return buttons(route, state, Reason && muted(Reason));
}

function editLinks(row, links) {
  const text = (link) => [link.FromHost, link.FromPort, link.ToHost, link.ToPort].join(":");
  return dialog({
    title: `Links of ${row.name}`,
    body: [
      h(
        "p",
        {},
        "A link leads from a local port in the container to a host. No restart is needed.",
      ),
      field("links", "Links", {
        rows: 5,
        value: links.map(text).join("\n"),
        placeholder: "5432:db.example.org:5432",
        help: "One [LOCAL_ADDRESS:]LOCAL_PORT:HOST:PORT on each line. All others are removed.",
      }),
    ],
    submit: async (values) => {
      const option = `--net-links=${values.links
        .trim()
        .split(/\s*\n\s*/)
        .join(",")}`;
      await run(["gear", "link", option, row.name], { admin: true });
      loadGear(row);
    },
  });
}

function rollBack(row, previous) {
  return confirm({
    title: `Roll back ${row.name}?`,
    loses: "The container is replaced, and the files that it wrote outside its volumes are lost.",
    body: h(
      "p",
      {},
      `It returns to ${previous.Image}, with that version's settings and variables.`,
    ),
    verb: "Roll back",
    submit: async () => {
      await run(["gear", "rollback", row.name], { admin: true });
      notify("success", `Rolled back ${row.name} to ${previous.Image}`);
      loadGear(row);
    },
  });
}
