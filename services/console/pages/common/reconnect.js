// Coming back after a reboot. Cockpit itself only shows "Disconnected", and waits for a click.

const POLL_MS = 3000;
const TIMEOUT_MS = 10000;
const ATTEMPTS = 1200;

/** Reload the whole console, at the same URL, once the machine has gone away and is back. */
export function reloadAfterReboot() {
  // Frames do not learn that the connection has closed, so this opens a channel in the shell.
  const channel = (top.cockpit ?? cockpit).channel({ payload: "null" });
  channel.addEventListener("close", waitForMachine);
  addEventListener("pagehide", () => {
    channel.removeEventListener("close", waitForMachine);
    channel.close();
  });
}

/** A machine that never goes away has only ended the session, and the user should see why. */
async function waitForMachine() {
  const ping = new URL("../../../ping", location.href);
  let wasAway = false;
  for (let attempt = 0; attempt < (wasAway ? ATTEMPTS : ATTEMPTS / 10); attempt++) {
    const request = fetch(ping, { cache: "no-store", signal: AbortSignal.timeout(TIMEOUT_MS) });
    const isUp = await request.then(
      (response) => response.ok,
      () => false,
    );
    if (isUp && wasAway) return top.location.reload();
    wasAway ||= !isUp;
    await new Promise((resolve) => setTimeout(resolve, POLL_MS));
  }
}
