"""A virtual machine follows the update server through a good release and a bad one.

The machine gets only the documented settings, and reboots by itself. The scenario steers the
server, and reads `strakectl status` to see that the machine gives the same reasons.
"""

import json
import textwrap
from dataclasses import dataclass
from typing import Any

from tests.harness.releases.derived import BootableRelease
from tests.harness.scenario import wait_until
from tests.harness.scenario.context import Context
from tests.harness.scenario.machines import (
    UPDATE_TIMEOUT_S,
    expect_version,
    failing_health_check,
    version,
    wait_booted,
)
from tests.updates.rollouts.update_server import UpdateServer
from tools.vm import VirtualMachine

_ALIAS = "virtual-machine"
_INTERVAL_S = 30


@dataclass(frozen=True, slots=True)
class VmRollouts:
    """The scenario. The server offers the releases in the context's repository."""

    context: Context
    server: UpdateServer

    def run(self, good: BootableRelease, bad: BootableRelease) -> None:
        """Boot the subject and roll out both releases. Raises ScenarioError."""
        setup = self.context.update_setup(
            server=self.server,
            server_path="/v1/update/",
            settings=f"MACHINE_ALIAS={_ALIAS}\n",
            trusted_root=self.context.root_to_install(self.context.image()),
            files=(failing_health_check(bad.version),),
            automatic_reboots=True,
            periodic_checks=True,
        )
        self.server.set_policy(follow=False, interval=_INTERVAL_S, hold_reboots=True)
        with setup.machine("rollout", fresh=True) as machine:
            wait_booted(machine)
            machine.ssh("sudo systemctl start update-engine-check")  # The timer takes minutes.
            self._wait_for("the machine appears on the server")
            self._roll_out_good(machine, good)
            self._roll_out_bad(machine, good, bad)

    def _roll_out_good(self, machine: VirtualMachine, good: BootableRelease) -> None:
        self.context.publish([good])
        route = self.server.start_rollout(good.version, {})
        self.context.log(f"rolling out {good.version}: download now, reboot later")
        self._wait_for("the update is staged, and the server holds the reboot", state="held")
        self._show_status(machine, "reboot-held")
        self.server.api.send("POST", f"{route}/pause")
        self.server.set_policy(hold_reboots=False)
        self.context.log("reboots are allowed, but the rollout is paused")
        self._show_status(machine, "paused")
        self.server.api.send("POST", f"{route}/resume")
        self.context.log("the rollout is resumed")
        self._wait_for(f"the machine has rebooted into {good.version}", version=str(good.version))
        machine.wait_ssh()
        expect_version(version(machine), good.version)

    def _roll_out_bad(
        self, machine: VirtualMachine, good: BootableRelease, bad: BootableRelease
    ) -> None:
        self.context.publish([bad])
        route = self.server.start_rollout(bad.version, {})
        self.context.log(f"rolling out {bad.version}, which fails its health checks")
        self._wait_for("the update is staged", state="installed", target=str(bad.version))
        self._wait_for("the machine has rolled back", state="rolled-back")
        wait_until(lambda: self.server.api.get(route)["state"] == "stopped", "it has stopped", 60)
        self.context.log(f"the rollout has {self.server.api.get(route)['progress']['status']}")
        machine.wait_ssh()
        expect_version(version(machine), good.version)
        self._show_status(machine, "rolled-back")
        self.context.log("the machine's timeline on the server:")
        for event in reversed(self.server.api.get("events")["items"]):
            self.context.log(f"    {event['kind']:18} {event['target']:10} {event['detail']}")

    def _wait_for(self, what: str, **fields: str) -> None:
        def matches() -> bool:
            found = self.server.api.get("machines", search=_ALIAS)["items"]
            return any(fields.items() <= each.items() for each in found)

        wait_until(matches, what, 2 * UPDATE_TIMEOUT_S)
        self.context.log(what)

    def _show_status(self, machine: VirtualMachine, reason: str) -> None:
        def waits() -> bool:
            status: Any = json.loads(machine.ssh("strakectl status --json").text)
            return bool((status["update_server"]["waiting"] or {}).get("code") == reason)

        wait_until(waits, f"strakectl status gives the reason {reason}", UPDATE_TIMEOUT_S)
        self.context.log(textwrap.indent(machine.ssh("strakectl status").text, "    "))
