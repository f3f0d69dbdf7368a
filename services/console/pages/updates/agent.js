// Talking to the update agent.

import { redraw, refresh, runJson } from "../common/kit.js";

const STATUS = "/run/strake/update/status.json";
const STEPS = {
  UPDATE_STATUS_CHECKING_FOR_UPDATE: "Checking for updates",
  UPDATE_STATUS_UPDATE_AVAILABLE: "Preparing",
  UPDATE_STATUS_DOWNLOADING: "Downloading",
  UPDATE_STATUS_VERIFYING: "Verifying",
  UPDATE_STATUS_FINALIZING: "Finishing",
};

let latest = null;

/** Run a command of strakectl that prints JSON. */
export function ctl(words, options) {
  return runJson(["strakectl", ...words, "--json"], options);
}

/** Follow the agent's progress, however it was started. Reload the page's data when it has finished. */
export function watchProgress() {
  cockpit.file(STATUS, { syntax: JSON }).watch((status) => {
    const finished = latest && latest.operation !== status?.operation && !STEPS[status?.operation];
    latest = status ?? {};
    if (finished) refresh();
    redraw();
  });
}

/** Return the running step as `{ text, fraction }`, or null. Only a download has a fraction. */
export function progress() {
  const step = STEPS[latest?.operation];
  if (!step) return null;
  const fraction = latest.operation === "UPDATE_STATUS_DOWNLOADING" ? latest.progress : null;
  return { text: `${step} ${latest.version}`.trim(), fraction };
}

/** Return why the agent can take no request now, or false. */
export function busy() {
  return progress() !== null && "An update is in progress";
}

/** Return the version that boots next instead of the running one, or null. */
export function staged(status) {
  return status.operation === "UPDATE_STATUS_UPDATED_NEED_REBOOT" ? status.new_version : null;
}
