// The card for STATE: how full it is, with what, and how to free space.

import {
  action, alert, bar, bytes, card, checkbox, confirm, count, empty, Failure, isAdmin, label, link,
  muted, notify, problem, redraw, run, runJson, select, spinner, table,
} from "../common/kit.js";

export const BACKEND = ["/usr/lib/strake/console", "storage"];

const KINDS = {
  containers: ["Container images and layers", () => action("Remove unused images", removeImages)],
  volumes: ["Container volumes", () => link("Podman containers", "/podman")],
  docker: ["Docker Engine", () => muted("See docker system df")],
  journal: ["System journal", () => action("Delete old logs", vacuum)],
  releases: ["Kept releases and downloads", () => link("Updates", "/updates")],
  extensions: ["System extensions"],
  etcd: ["etcd's data"],
  homes: ["Home directories"],
};

let usage = null;
let failure = null;
let started = false;

/** Measure unless that has been done. It reads every directory, so it is not repeated by itself. */
export function measureOnce() {
  if (isAdmin() && !started) {
    started = true;
    measure();
  }
}

async function measure() {
  try {
    usage = await runJson([...BACKEND, "usage"], { admin: true });
    failure = null;
  } catch (error) {
    failure = error;
  }
  redraw();
}

export function stateCard(state) {
  const size = state.used + state.available;
  const inodes = state.inodes_used / (state.inodes_used + state.inodes_available);
  const text = `${bytes(state.used)} used, ${bytes(state.available)} available`;
  const actions = [state.encrypted && label("Encrypted", "success"), action("Measure again", measure)];
  return card(
    { title: "Space on STATE", id: "state", actions },
    muted("STATE is the partition of the system disk that holds /etc, /var and /home."),
    state.volatile !== null &&
      alert("danger", "STATE is not mounted: all data is in memory until the next reboot", state.volatile),
    inodes > 0.9 && alert("warning", `Only ${count(state.inodes_available, "more file")} can be created`),
    bar(state.used / size, text, { usage: true }),
    failure ? problem(failure) : usageTable(state.used),
  );
}

function usageTable(used) {
  if (!usage) {
    return empty(isAdmin() ? spinner("Measuring") : "Measuring what fills it needs administrative access");
  }
  const rest = used - usage.reduce((sum, row) => sum + row.bytes, 0);
  const shown = usage.filter((row) => row.bytes >= 65536);
  const rows = [...shown, ...(rest > 0 ? [{ title: "Everything else", bytes: rest }] : [])];
  const title = (row) => KINDS[row.kind]?.[0] ?? row.title ?? row.path;
  const columns = [
    { title: "Used by", cell: title },
    { title: "Directory", cell: (row) => (row.kind ? muted(row.path) : "") },
    { title: "Size", cell: (row) => bar(row.bytes / used, bytes(row.bytes)) },
    { cell: (row) => KINDS[row.kind]?.[1]?.() },
  ];
  return table({ id: "usage", rows, columns, key: title, search: false });
}

/** Carry out a removal, and report the space that it has actually freed. */
async function free(argv) {
  const available = async () => (await runJson([...BACKEND, "state"])).available;
  const before = await available();
  try {
    await run(argv, { admin: true });
  } finally {
    measure();
  }
  const freed = (await available()) - before;
  notify(freed > 0 ? "success" : "info", freed > 0 ? `${bytes(freed)} freed` : "No space was freed");
}

async function removeImages() {
  const images = await runJson([...BACKEND, "unused-images"], { admin: true });
  if (!images.length) return notify("info", "Every image is in use");
  const line = ({ id, names, bytes: size, is_local: isLocal }) =>
    checkbox(id, `${names.join(", ") || `Untagged image ${id.slice(0, 12)}`} (${bytes(size)})`, {
      value: !isLocal,
      help: isLocal && "It was built here, and cannot be pulled again.",
    });
  await confirm({
    title: "Remove unused images?",
    verb: "Remove",
    loses: [
      "An image that no registry has is lost for good.",
      "No container has these images, no unit names them, and none was in recent use.",
    ],
    body: images.map(line),
    submit: (chosen) => {
      const ids = images.map((image) => image.id).filter((id) => chosen[id]);
      if (!ids.length) throw new Failure("No image is selected");
      return free([...BACKEND, "remove-images", ...ids]);
    },
  });
}

function vacuum() {
  const spans = [["30d", "30 days"], ["7d", "7 days"], ["1d", "1 day"], ["1s", "Nothing"]];
  return confirm({
    title: "Delete old logs?",
    verb: "Delete",
    loses: "Older messages of all services and containers will be lost.",
    body: select("keep", "Keep", spans, { value: "7d" }),
    submit: ({ keep }) => free(["journalctl", "--rotate", `--vacuum-time=${keep}`]),
  });
}
