"""Fault injection for a fleet cluster: power loss, network partitions and killed daemons.

The cluster runs three kinds of units. `keep@` units keep running when their machine is partitioned.
`stop@` units are single writers that then stop and are rescheduled. `stay@` units are single
writers that stay on their machine. The effect of each fault is read from the machines' journals.
"""

import math
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass

from tests.clusters import unit_history
from tests.clusters.cluster import POWER_OFF, TTL_S, fleet_config, start, wait_for_fleet
from tests.clusters.unit_history import Run
from tests.harness.measurements import Row
from tests.harness.scenario import ScenarioError, wait_until
from tests.harness.scenario.context import Context
from tests.harness.scenario.shell import retry
from tools.lab import System

MIN_MACHINES = 3
"""The smallest cluster in which etcd keeps its quorum after losing a machine."""
FAILOVER_GRACE_S = 2
"""The time allowed between the expiry of a machine's lease and its units running elsewhere."""
ETCD_OUTAGE_S = 60
_POLL_S = 1.0
_TIMEOUT_S = 120
_ROUNDS = 5

_SERVICE = "[Service]\nExecStart=/usr/bin/sleep infinity\n[X-Fleet]\n"
_KINDS = {
    "keep": "CutOff=keep",
    "stop": "SingleWriter=true\nCutOff=stop",
    "stay": "SingleWriter=true",
}
_SUBNET = "10.77.0.0/24"
_DROP_INBOUND = (
    f'chain in {{ type filter hook input priority 0; iifname != "lo" ip saddr {_SUBNET} drop; }};'
)
_DROP_OUTBOUND = (
    f'chain out {{ type filter hook output priority 0; oifname != "lo" ip daddr {_SUBNET} drop; }};'
)
_PARTITION = "nft 'table inet cut {{ {} }}'"
_HEAL = "nft delete table inet cut"


@dataclass(frozen=True, slots=True)
class MachineFault:
    """A fault that removes one machine from the cluster."""

    description: str
    command: str
    revert: str = ""
    """The command that reverts the fault, or empty if the machine is lost for good."""
    grace: float = FAILOVER_GRACE_S


MACHINE_FAULTS = (
    MachineFault("full partition", _PARTITION.format(_DROP_INBOUND + _DROP_OUTBOUND), _HEAL),
    MachineFault("outbound partition", _PARTITION.format(_DROP_OUTBOUND), _HEAL),
    # The machine may renew its lease once more before it notices the partition.
    MachineFault(
        "inbound partition", _PARTITION.format(_DROP_INBOUND), _HEAL, FAILOVER_GRACE_S + TTL_S / 3
    ),
    MachineFault("power loss", POWER_OFF),
)


class FaultInjector:
    """A cluster under fault injection.

    The first system runs the client commands, so it is never partitioned or powered off.
    """

    def __init__(self, systems: Sequence[System]) -> None:
        self.systems = list(systems)
        self.units = [f"{kind}@{n}.service" for kind in _KINDS for n, _ in enumerate(systems, 1)]
        self._lost_runs: list[Run] = []

    def start(self) -> None:
        """Start all units and wait until they run."""
        first = self.systems[0]
        for kind, options in _KINDS.items():
            first.run(f"cat >/run/{kind}@.service", stdin=f"{_SERVICE}{options}\n".encode())
        wait_for_fleet(self.systems)
        first.run(f"cd /run && fleetctl start {' '.join(self.units)}")
        self.wait_until_converged()

    def runs(self) -> list[Run]:
        """Return all past and current runs of the units, including those on lost machines."""
        history = (*self._lost_runs, *unit_history.gather(self.systems))
        return [each for each in history if each.unit in self.units]

    def wait_until_converged(self) -> list[Run]:
        """Wait until each unit runs on exactly one machine, and return all runs so far.

        Raises:
            ScenarioError: the units did not converge in time.
        """
        misplaced: dict[str, str] = {}

        def converged() -> list[Run] | None:
            history = self.runs()
            machines = unit_history.running(history)
            misplaced.clear()
            for unit in (unit for unit in self.units if len(machines[unit]) != 1):
                misplaced[unit] = " and ".join(sorted(machines[unit])) or "no machine"
            return None if misplaced else history

        return wait_until(
            converged,
            "each unit runs on one machine",
            _TIMEOUT_S,
            interval=_POLL_S,
            explain=lambda: "\n".join(f"{unit} runs on {on}" for unit, on in misplaced.items()),
        )

    def inject_machine_fault(self, fault: MachineFault) -> Iterator[Row]:
        """Remove a machine, measure the failover, and revert the fault if that is possible."""
        before = self.runs()
        victim = max(
            self.systems[1:], key=lambda system: sum(r.machine == system.name for r in before)
        )
        moving = {
            each.unit
            for each in before
            if each.machine == victim.name and each.end == math.inf and each.unit[:5] != "stay@"
        }
        since = time.time()
        victim.run(fault.command, check=False)
        if not fault.revert:
            self.systems.remove(victim)
            self._lost_runs = [
                Run(each.unit, each.machine, each.begin, min(each.end, since))
                for each in before
                if each.machine == victim.name
            ]

        def moved() -> bool:
            return unit_history.time_to_start(self.runs(), moving, victim.name, since) < _TIMEOUT_S

        with suppress(ScenarioError):  # The row with the failover time reports a timeout.
            wait_until(moved, "the units have moved", _TIMEOUT_S, interval=_POLL_S)
        history = self.runs()
        elapsed = unit_history.time_to_start(history, moving, victim.name, since)
        if fault.revert:
            victim.run(fault.revert)
            history = self.wait_until_converged()
        label = fault.description
        yield Row(f"{label}: failover time", elapsed, "s", TTL_S + fault.grace)
        kind = "stop@" if fault.revert else ""
        yield from self._check_invariants(label, history, since, kind, victim.name)

    def inject_daemon_fault(
        self, description: str, inject: Callable[[], None], may_stop: str = "-"
    ) -> Iterator[Row]:
        """Inject a fault that must not stop any unit whose name does not start with `may_stop`."""
        since = time.time()
        inject()
        time.sleep(TTL_S)  # Wait one lease TTL, so that leases that were not renewed expire.
        yield from self._check_invariants(description, self.wait_until_converged(), since, may_stop)

    def run_on_all(self, command: str) -> None:
        """Run a command on every system."""
        for system in self.systems:
            system.run(command)

    def stop_etcd(self) -> None:
        """Stop all etcd members for `ETCD_OUTAGE_S` seconds, then wait for fleet to respond."""
        self.run_on_all("systemctl stop etcd2")
        time.sleep(ETCD_OUTAGE_S)
        self.run_on_all("systemctl start --no-block etcd2")
        retry(self.systems[0], "fleetctl list-machines")

    def kill_leaders(self) -> None:
        """Repeatedly kill fleet's engine leader, and replace a unit after each kill."""
        first = self.systems[0]
        by_machine_id = {
            system.run("cat /etc/machine-id").text.strip(): system for system in self.systems
        }
        for attempt in range(1, _ROUNDS + 1):
            read = "etcdctl get --print-value-only /strake/fleet/1/engine 2>/dev/null | grep ."
            leader = retry(first, read).split()[0]
            by_machine_id[leader].run("systemctl kill --signal=KILL fleet")
            text = f"{_SERVICE}{_KINDS['keep']}\n".replace("infinity", f"{attempt}d")
            name = f"keep@{1 + attempt % len(self.systems)}.service"
            first.run(f"cat >/run/{name}", stdin=text.encode())
            retry(first, f"fleetctl start --replace /run/{name}")

    def _check_invariants(
        self, label: str, history: list[Run], since: float, may_stop: str, on_machine: str = ""
    ) -> Iterator[Row]:
        """Count the units that stopped unexpectedly, and the single writers that ran twice.

        Units whose names start with `may_stop` are allowed to stop on `on_machine`, or on any
        machine if `on_machine` is empty.
        """
        stopped = {
            unit
            for unit, machine in unit_history.stopped(history, since)
            if not (unit.startswith(may_stop) and machine.startswith(on_machine))
        }
        duplicated = unit_history.duplicated(each for each in history if each.end >= since)
        duplicated = {unit for unit in duplicated if not unit.startswith("keep@")}
        for description, units in (
            ("healthy units stopped", stopped),
            ("single writers duplicated", duplicated),
        ):
            yield Row(f"{label}: {description}", len(units), "", 0, " ".join(sorted(units)))


def run(context: Context, count: int, *, vm: bool) -> None:
    """Start `count` machines, and inject every fault."""
    with context.lab(vm=vm) as lab:
        systems = start(lab, count, fleet_config(count), context.log).systems
        context.report(inject_faults(systems, context.log))


def inject_faults(systems: Sequence[System], log: Callable[[str], object]) -> Iterator[Row]:
    """Inject each fault in turn, and yield the results as they become available.

    Raises:
        ScenarioError: the cluster did not recover from a fault.
    """
    injector = FaultInjector(systems)
    injector.start()
    log(f"{len(injector.units)} units are running; a machine's lease expires after {TTL_S} s")
    kill = "systemctl kill --signal=KILL fleet"
    daemon_faults: dict[str, Callable[[], None]] = {
        "etcd down for a minute": injector.stop_etcd,
        "all fleetd restarted": lambda: injector.run_on_all("systemctl restart fleet"),
        "all fleetd killed": lambda: injector.run_on_all(kill),
        "leaders killed during unit changes": injector.kill_leaders,
    }
    *partitions, power_loss = MACHINE_FAULTS
    for fault in partitions:
        log(f"{fault.description} of one machine")
        yield from injector.inject_machine_fault(fault)
    for description, inject in daemon_faults.items():
        log(description)
        yield from injector.inject_daemon_fault(
            description, inject, "stop@" if "etcd" in description else "-"
        )
    log(f"{power_loss.description} of one machine")
    yield from injector.inject_machine_fault(power_loss)
