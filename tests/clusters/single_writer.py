"""A machine with single writers in real containers is cut off, and none of them runs twice.

Each container is started by a plain `docker run`, so it runs outside its unit's cgroup, and its
PID 1 ignores SIGTERM. It appends the time to a file on its machine several times a second. Those
files, and not fleet or systemd, show when each container ran.
"""

import math
import time
from collections.abc import Callable, Iterator, Sequence

from tests.clusters.cluster import fleet_config, start, wait_for_fleet
from tests.clusters.faults import MACHINE_FAULTS, MIN_MACHINES
from tests.harness.measurements import Row
from tests.harness.scenario import wait_until
from tests.harness.scenario.context import Context
from tests.harness.scenario.shell import retry
from tools.lab import System

_DATA = "/var/lib/writers"
_FLEETCTL = "fleetctl --request-timeout=120"
_TIMEOUT_S = 300.0
_POLL_S = 2.0
_CLOCK_SAMPLES = 3

# The image is made of the system's own programs, so that no registry is needed.
_PREPARE = f"""\
set -e
grep -q pids /sys/fs/cgroup/cgroup.controllers || {{
  mkdir -p /etc/containers/containers.conf.d
  printf '[containers]\\npids_limit=0\\n' >/etc/containers/containers.conf.d/50-host.conf
}}
mkdir -p {_DATA}
echo 'trap "" TERM; while :; do date +%s.%N >>/data/$1; sleep 0.5; done' >{_DATA}/write
tar -C / -c bin lib lib64 usr/bin/sh usr/bin/dash usr/bin/date usr/bin/sleep \\
  usr/lib64/ld-linux-x86-64.so.2 usr/lib/x86_64-linux-gnu/ld-linux-x86-64.so.2 \\
  usr/lib/x86_64-linux-gnu/libc.so.6 | docker import - localhost/writer
"""
_RUN = f"--volume {_DATA}:/data localhost/writer /bin/sh /data/write %N"
_ATTACHED = f"[Service]\nTimeoutStartSec=0\nExecStart=/usr/bin/docker run --rm {_RUN}\n"
_DETACHED = (
    f"[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=/usr/bin/docker run -d {_RUN}\n"
)
_STAY = "[X-Fleet]\nSingleWriter=true\n"
_MOVING = {
    "attached": f"[Unit]\nRefuseManualStop=yes\n{_ATTACHED}{_STAY}CutOff=stop\n",
    "detached": f"{_DETACHED}{_STAY}CutOff=stop\n",
}
_UNITS = {**_MOVING, "staying": _ATTACHED + _STAY}


def run(context: Context, *, vm: bool) -> None:
    """Start three machines, and cut off the one with the writers."""
    with context.lab(vm=vm) as lab:
        systems = start(lab, MIN_MACHINES, fleet_config(MIN_MACHINES), context.log).systems
        context.report(cut_off_single_writers(systems, context.log))


def cut_off_single_writers(
    systems: Sequence[System], log: Callable[[str], object]
) -> Iterator[Row]:
    """Cut off the last system while it runs the writers, and yield the results.

    The systems run fleet, and etcd must keep its quorum without the last of them. `docker` may be
    podman or Docker Engine.

    Raises:
        ScenarioError: a container did not start in time.
    """
    *others, victim = systems
    first = others[0]
    partition = MACHINE_FAULTS[0]
    wait_for_fleet(systems)
    for system in systems:
        system.run(_PREPARE)
    for name, text in _UNITS.items():
        first.run(f"cat >/run/{name}.service", stdin=text.encode())
    names = " ".join(_UNITS)
    addresses = " ".join(system.address for system in others)
    first.run(f"cd /run && {_FLEETCTL} cordon {addresses} && {_FLEETCTL} start {names}")
    first.run(f"{_FLEETCTL} uncordon {addresses}")
    _wait_for_writes([victim], list(_UNITS))
    offsets = {system.name: _clock_offset(system) for system in systems}

    log(f"cutting off {victim.name}, which runs {len(_UNITS)} containers that ignore SIGTERM")
    victim.run(partition.command)
    _wait_for_writes(others, list(_MOVING))
    time.sleep(_POLL_S)  # A container that is still running writes again in this time.
    for name in _MOVING:
        last = max(_writes(victim, name)) - offsets[victim.name]
        resumed = min(min(_writes(s, name), default=math.inf) - offsets[s.name] for s in others)
        note = f"the new container first wrote {resumed - last:.1f} s after the old one last did"
        yield Row(
            f"{name} container: time with two writers", max(0.0, last - resumed), "s", 0, note
        )
    moved = sum(bool(_writes(system, "staying")) for system in others)
    yield Row("staying container: copies on other machines", moved, "", 0)

    log("reconnecting the machine, and destroying the units")
    victim.run(partition.revert)
    wait_for_fleet(systems)
    retry(first, f"{_FLEETCTL} list-units | grep '^staying.*running'")
    first.run(f"{_FLEETCTL} destroy {names}")
    left = sum(len(system.run("docker ps --quiet").text.split()) for system in systems)
    yield Row("containers left after destroy", left, "", 0)


def _writes(system: System, name: str) -> list[float]:
    return list(map(float, system.run(f"cat {_DATA}/{name}", check=False).text.split()))


def _wait_for_writes(systems: Sequence[System], names: Sequence[str]) -> None:
    def all_write() -> bool:
        return all(any(_writes(system, name) for system in systems) for name in names)

    wait_until(all_write, f"the containers {', '.join(names)} write", _TIMEOUT_S, interval=_POLL_S)


def _clock_offset(system: System) -> float:
    """Return by how much a system's clock is ahead of this host's.

    A command prints the time just before it returns, so the largest difference is the best one.
    """
    return max(float(system.run("date +%s.%N").text) - time.time() for _ in range(_CLOCK_SAMPLES))
