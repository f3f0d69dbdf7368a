// The dialogs that install, roll back, pin and reboot.

import {
  Failure,
  alert,
  bytes,
  checkbox,
  confirm,
  dialog,
  field,
  h,
  notify,
  run,
  runJson,
  select,
} from "../common/kit.js";
import { ctl, staged } from "./agent.js";
import { changes } from "./changes.js";
import { afterStaging } from "./summary.js";

const ADMIN = { admin: true };

/** Look for an update, or at the release `to`. Show what it changes, and install it if asked. */
export async function update(status, to = null) {
  const words = ["update", ...(to ? [`--to=${to}`] : [])];
  const found = await preview(words);
  if (!found.version) return notify("info", "There is nothing to install", found.why);
  if (found.version === staged(status))
    return notify("info", `${found.version} is already installed`);
  const pinning = to && (status.pin ? "The pin moves to it." : "An older release stays pinned.");
  if (await review(status, found, `Install ${found.version}?`, pinning)) await install(words);
}

export async function changeChannel(status) {
  let words, found, name;
  const chosen = await dialog({
    title: "Change the channel",
    body: field("channel", "Channel", {
      value: status.channel,
      required: true,
      help: "For example stable, beta or alpha. This overrides GROUP in update.conf.",
    }),
    verb: "Continue",
    submit: async ({ channel }) => {
      name = channel.trim();
      if (!name) throw new Failure("Enter the name of a channel");
      words = ["update", `--channel=${name}`];
      found = await preview(words);
    },
  });
  if (!chosen) return;
  const title = `Follow the channel ${name}?`;
  const agreed = found.version
    ? await review(status, found, title)
    : await dialog({ title, body: h("p", {}, found.why), verb: "Follow", submit: () => {} });
  if (agreed) await install(words);
}

async function preview(words) {
  const found = await ctl([...words, "--dry-run"], ADMIN);
  if (found.held) throw new Failure(found.why, found.held);
  return found;
}

function review(status, found, title, remark = null) {
  const download = found.bytes
    ? `${found.exact ? "" : "At most "}${bytes(found.bytes)}`
    : "Nothing";
  const replaced = staged(status)
    ? `It replaces ${staged(status)}, which has not started yet.`
    : "It goes into the other slot, while the running release stays as it is.";
  const body = () => [
    alert(status.automatic_reboots ? "warning" : "info", afterStaging(status), replaced, remark),
    found.unknown && alert("warning", "The changes are unknown", found.unknown),
    found.hidden_unknown && alert("warning", "The hidden files are unknown", found.hidden_unknown),
    changes(found, ["Release", found.version], ["Reason", found.why], ["Download", download]),
  ];
  return dialog({ title, body, verb: `Install ${found.version}`, wide: true, submit: () => {} });
}

async function install(words) {
  cockpit.location.go("/overview");
  const result = await ctl(words, ADMIN);
  if (result.staged) notify("success", `${result.staged} is installed`);
  else notify("info", "Nothing was installed", result.why);
}

export function rollBack(status, version) {
  return confirm({
    title: `Roll back to ${version}?`,
    loses: [
      `The machine loses the fixes of ${status.version}, and does not install it again by itself.`,
      status.pin && `The pin to ${status.pin} is removed.`,
      afterStaging(status),
    ],
    body: [
      h("p", {}, "Your data in /var and /home stays as it is."),
      checkbox("etc", `Also take /etc back to when the machine left ${version}`, {
        help: "Later changes to users, passwords and network settings are undone at once.",
      }),
    ],
    verb: "Roll back",
    submit: async ({ etc }) => {
      const result = await ctl(["rollback", ...(etc ? ["--etc"] : [])], ADMIN);
      if (result.staged !== version) notify("warning", `${version} does not boot next`, result.why);
    },
  });
}

export function cancel(status) {
  return confirm({
    title: `Do not start ${staged(status)}?`,
    loses: `The pending change to ${staged(status)} is discarded.`,
    body: h(
      "p",
      {},
      `The next check may install an update again, unless you pin ${status.version}.`,
    ),
    verb: "Discard",
    submit: () => runJson(["rpm-ostree", "cleanup", "--pending", "--json"], ADMIN),
  });
}

export function reboot() {
  return confirm({
    title: "Reboot now?",
    loses: "All services and containers are interrupted, and all sessions end, including this one.",
    body: h(
      "p",
      {},
      "In a cluster, the machine first takes the reboot lock and moves its units away.",
    ),
    verb: "Reboot",
    submit: () => run(["locksmithctl", "reboot"], ADMIN),
  });
}

export async function changeReboots() {
  const backend = ["/usr/lib/strake/console", "reboots"];
  const now = await runJson(backend, ADMIN);
  const strategies = [
    ["best-effort", "Automatic, with the reboot lock if etcd is configured"],
    ["etcd-lock", "Automatic, with the reboot lock in etcd"],
    ["reboot", "Automatic, without a lock"],
    ["off", "Manual"],
  ];
  const isListed = strategies.some(([name]) => name === now.strategy);
  return dialog({
    title: "Reboots after an update",
    body: [
      select("strategy", "Strategy", isListed ? strategies : [now.strategy, ...strategies], {
        value: now.strategy,
      }),
      field("start", "The window opens", {
        value: now.start,
        help: "For example Thu 23:00, or 04:00 for every day. Leave it empty for any time.",
      }),
      field("length", "It stays open for", { value: now.length, help: "For example 1h30m." }),
    ],
    submit: ({ strategy, start, length }) =>
      run([...backend, "--", strategy, start.trim(), length.trim()], ADMIN),
  });
}

export function pin(status) {
  return confirm({
    title: `Pin ${status.version}?`,
    loses: [
      "The machine gets no updates, including security fixes, until you unpin it.",
      staged(status) && `The pending change to ${staged(status)} is discarded.`,
    ],
    verb: "Pin",
    danger: false,
    submit: () => run(["strakectl", "pin", status.version], ADMIN),
  });
}

export function unpin() {
  return run(["strakectl", "unpin"], ADMIN);
}
