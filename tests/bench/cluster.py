"""Measure fleet on a real cluster: start latency, failover time and idle resource usage.

All machines share the host's CPUs, so the time to start hundreds of units depends on the host. It
has a target, and its only limit is that they start at all. A failover's limit allows for that time.
"""

import math
import time
from collections.abc import Callable, Iterator, Sequence
from statistics import median

from tests.clusters import unit_history
from tests.clusters.cluster import POWER_OFF, TTL_S, wait_for_fleet
from tests.harness.measurements import Row, median_row
from tools.lab import System

SYSTEMS = 5
UNITS_PER_SYSTEM = 200
_STARTS = 15
_IDLE_S = 60
_HEARTBEAT_S = 10
_TIMEOUT_S = 4 * TTL_S
_RESCHEDULE_S = TTL_S + 2
"""The time to notice a lost machine, whose lease ends one TTL after its last heartbeat."""
_UNIT = b"[Service]\nExecStart=/usr/bin/sleep infinity\n"
_NOW = "date +%s.%N"
_FLEET_PID = "systemctl show --property=MainPID --value fleet"
_MEMORY = f"sed -n 's/^VmRSS: *//p' /proc/$({_FLEET_PID})/status"
_CPU_TIME = "systemctl show --property=CPUUsageNSec --value fleet"
_RAFT_INDEX = (
    "curl --silent --fail --data '{}' http://127.0.0.1:2379/v3/maintenance/status"
    """ | sed 's/.*"raftIndex":"\\([0-9]*\\)".*/\\1/'"""
)


def measure(systems: Sequence[System], log: Callable[[str], object]) -> Iterator[Row]:
    """Run the benchmarks and yield their results. The last system is left powered off."""
    first, *others = systems
    first.run("cat >/run/one@.service; cp /run/one@.service /run/many@.service", stdin=_UNIT)
    wait_for_fleet(systems)
    log(f"starting {_STARTS} units sequentially")
    delays = [_start(systems, [f"one@{index}.service"]) for index in range(_STARTS)]
    yield median_row("start to running", [1000 * delay for delay in delays], "ms", 300)
    count = UNITS_PER_SYSTEM * len(systems)
    log(f"starting {count} units at once")
    units = [f"many@{index}.service" for index in range(count)]
    starting = _start(systems, units)
    yield Row(f"{count} units on {len(systems)} machines", starting, "s", _TIMEOUT_S, target=20)
    log(f"idling for {_IDLE_S} s")
    yield from _idle_rows(systems)
    log("powering off a machine")
    victim = others[-1]
    since = time.time()
    ran = unit_history.running(unit_history.gather([victim]))
    lost = [unit for unit in units if ran[unit]]
    victim.run(POWER_OFF, check=False)
    elapsed = _wait_for_units(systems[:-1], lost, since)
    limit = round(_RESCHEDULE_S + min(starting, _TIMEOUT_S) * len(lost) / count, 1)
    yield Row("failover after power loss", elapsed, "s", limit, f"{len(lost)} units")


def _start(systems: Sequence[System], units: Sequence[str]) -> float:
    """Start units, and return the seconds until systemd has started the last of them."""
    output = systems[0].run(f"{_NOW}; cd /run && fleetctl start {' '.join(units)}").text
    return _wait_for_units(systems, units, float(output.split()[0]))


def _wait_for_units(systems: Sequence[System], units: Sequence[str], since: float) -> float:
    """Wait for the units to start, and return the seconds from `since` (inf on timeout)."""
    deadline = time.monotonic() + _TIMEOUT_S
    while True:
        elapsed = unit_history.time_to_start(unit_history.gather(systems), units, "", since)
        if elapsed < math.inf or time.monotonic() > deadline:
            return elapsed
        time.sleep(1.0)


def _idle_rows(systems: Sequence[System]) -> Iterator[Row]:
    time.sleep(_HEARTBEAT_S)
    cpu_times = [_read_int(system, _CPU_TIME) for system in systems]
    raft_index = _read_int(systems[0], _RAFT_INDEX)
    began = time.monotonic()
    time.sleep(_IDLE_S)
    writes = _read_int(systems[0], _RAFT_INDEX) - raft_index
    cpu_shares = [
        (_read_int(system, _CPU_TIME) - before) / 1e9 / (time.monotonic() - began)
        for system, before in zip(systems, cpu_times, strict=True)
    ]
    memory = list(map(agent_memory, systems))
    heartbeats = len(systems) * _IDLE_S / _HEARTBEAT_S
    yield Row("idle: etcd writes per machine in 10 s", writes / heartbeats, "", 1)
    note = f"leader: {100 * max(cpu_shares):.2f}"
    yield Row("idle: agent CPU", 100 * median(cpu_shares), "%", note=note, decimals=2, target=0.1)
    yield median_row("agent memory", memory, "MB", 45)


def agent_memory(system: System) -> float:
    """Return the resident memory of fleetd in MB."""
    return _read_int(system, _MEMORY) / 1000


def _read_int(system: System, command: str) -> int:
    return int(system.run(command).text.split()[0])
