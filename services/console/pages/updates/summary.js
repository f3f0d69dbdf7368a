// The state of updates in words.

import { ago, dateTime } from "../common/kit.js";
import { staged } from "./agent.js";

/**
 * Return the most important fact about updates as `{ kind, title, lines, attention }`.
 *
 * A check that succeeded does not mean that the machine has the newest release: a pin, a rollout
 * or an update server may hold it back. So this never says "up to date".
 */
export function summary(status) {
  const say = (kind, title, ...lines) => ({ kind, title, lines, attention: true });
  const waiting = status.update_server?.waiting;
  if (staged(status)) {
    const kind = status.restart_held ? "warning" : "info";
    return say(kind, `Reboot needed to start ${staged(status)}`, ...reboot(status));
  }
  if (status.error) {
    const { message, hint, time } = status.error;
    return say("danger", "The last update attempt failed", `${dateTime(time)}: ${message}`, hint);
  }
  if (status.restart) return say("info", "A reboot was requested", ...reboot(status));
  if (!status.automatic_updates) {
    return say("warning", "Automatic updates are off", ...status.notes);
  }
  if (waiting) return say("info", "Waiting for the update server", waiting.message);
  if (status.pin) {
    return say("info", `Pinned to ${status.pin}`, "No other release is installed until you unpin.");
  }
  const quiet = status.last_check
    ? say("success", "No update is pending", `The last check was ${ago(status.last_check)}.`)
    : say("info", "No update check has finished yet");
  return { ...quiet, attention: false };
}

/** Say when the pending reboot happens, or why it waits. */
function reboot(status) {
  if (status.restart_held) return [`The reboot waits: ${status.restart_held}`, status.restart_hint];
  if (!status.automatic_reboots) return ["Automatic reboots are off. Reboot when you are ready."];
  if (!status.restart) return ["The machine reboots when its update server allows it."];
  if (new Date(status.restart) > Date.now() && status.window) {
    return [`The machine reboots ${ago(status.restart)}, at ${dateTime(status.restart)}.`];
  }
  return ["The automatic reboot has begun. Logged-in users get five minutes of notice."];
}

/** Say what follows once a release is staged. */
export function afterStaging({ automatic_reboots: automatic, window }) {
  if (!automatic) return "It starts at the next reboot. Automatic reboots are off.";
  const when = window
    ? `in its reboot window (${window})`
    : "as soon as its reboot strategy allows";
  return `The machine then reboots by itself, ${when}. That interrupts its services.`;
}
