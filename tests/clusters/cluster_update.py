"""Roll a release out to five machines, three of them etcd members, while a client writes.

Nobody coordinates the machines: all of them install the release at the same time, and the reboot
lock decides who reboots when. Then come the situations in which the machines must wait: a bad
release, an etcd member that is down, and a lock holder that has died.
"""

import itertools
import json
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import TypeVar

from services.lib.proc import ProgramError
from services.lib.release.version import Version
from tests.clusters import cluster_update_client
from tests.clusters.cluster import POWER_OFF, fleet_config, names, wait_for_fleet
from tests.harness.measurements import Row
from tests.harness.scenario import expect, wait_until
from tests.harness.scenario.context import Context
from tests.harness.scenario.machines import UPDATE_TIMEOUT_S, Log
from tools.lab import ByName, Lab, System, VmBackend

MACHINES = 5
MEMBERS = 3
CLIENT = "client"
"""The name of the system that runs the etcd client. It is not part of the cluster."""

_TIMEOUT_S = 2400.0
_PROBE_TIMEOUT_S = 60.0
_NEED_REBOOT = "locksmithctl send-need-reboot"
_BOOT_ID = "cat /proc/sys/kernel/random/boot_id"
_BOOTED = f"systemctl is-active --quiet multi-user.target && {_BOOT_ID}"
_TAKE_LOCK = "locksmithctl lock && echo taken"
_FREE = "locksmithctl status | grep -x 'Available: 1'"
_ROLLED_BACK = "strakectl history | grep 'rolled back'"
_WEB_UNIT = b"[Service]\nExecStart=/usr/bin/sleep infinity\n"
_STOP_FILE = "/run/stop-client"
_RESULT_FILE = "/run/client.json"

_NO_UPDATE_CHECKS = rb"""
  - name: update-engine-check.service
    drop-ins: [{name: manual.conf, content: "[Service]\nExecStart=\nExecStart=true"}]
"""
_FEWER_RETRIES = rb"""
  - {name: systemd-timesyncd.service, mask: true, command: stop}
  - name: update-reboot.service
    drop-ins: [{name: slow.conf, content: "[Service]\nRestartSec=45\nRestartMaxDelaySec=60"}]
"""

_T = TypeVar("_T")


@dataclass(frozen=True, slots=True)
class _Pace:
    """The config of the machines, and the intervals of the scenario."""

    config: bytes
    poll_s: float
    quiet_s: float
    """How long a machine that has to wait is observed."""
    write_interval_s: float


_NATIVE = _Pace(fleet_config(MACHINES, members=MEMBERS) + _NO_UPDATE_CHECKS, 1.0, 20.0, 0.2)
_EMULATED = _Pace(
    fleet_config(MACHINES, 180, members=MEMBERS, heartbeat_ms=1000)
    + _NO_UPDATE_CHECKS
    + _FEWER_RETRIES,
    15.0,
    90.0,
    2.0,
)
"""Emulated machines share the host's CPUs, so the idle ones must leave them to the busy one."""


@dataclass(frozen=True, slots=True)
class Releases:
    """Two releases on the update server. The scenario makes `bad` fail its health checks."""

    good: Version
    bad: Version


@dataclass(frozen=True, slots=True)
class Outage:
    """The time from the end of a machine's boot to the end of its next startup, as Unix times."""

    machine: str
    start: float
    end: float


def overlaps(outages: Sequence[Outage]) -> list[tuple[str, str]]:
    """Return the pairs of machines that were down at the same time."""
    return [
        (one.machine, other.machine)
        for one, other in itertools.combinations(outages, 2)
        if one.start < other.end and other.start < one.end
    ]


class ClusterUpdate:
    """The cluster and the phases of the scenario. Each phase raises ScenarioError if it fails.

    Args:
        releases: the releases to install. Without them, the machines are only asked to reboot.
    """

    def __init__(self, lab: Lab, releases: Releases | None, log: Log) -> None:
        self._releases = releases
        self._log = log
        self._pace = _EMULATED if releases else _NATIVE
        self._systems = lab.start_all(names(MACHINES), config=self._pace.config)
        self._client = lab.start(CLIENT)
        wait_for_fleet(self._systems)
        start = "fleetctl --request-timeout=120 start /run/web@1 /run/web@2 /run/web@3"
        self._systems[0].run(f"cat >/run/web@.service; {start}", stdin=_WEB_UNIT)
        log(f"{MACHINES} machines are up, with {MEMBERS} etcd members and three fleet units")

    def run(self) -> Iterator[Row]:
        """Run all phases, and yield the measurements."""
        yield from self._roll_out()
        if self._releases:
            self._bad_release(self._releases.bad)
        self._member_down_and_dead_holder()

    def _roll_out(self) -> Iterator[Row]:
        addresses = " ".join(system.address for system in self._systems[:MEMBERS])
        self._client.run(
            f"cat >/run/client.py; systemd-run --unit=client -p StandardOutput=file:{_RESULT_FILE}"
            f" python3 /run/client.py {_STOP_FILE} {self._pace.write_interval_s} {addresses}",
            stdin=Path(cluster_update_client.__file__).read_bytes(),
        )
        boots = self._boot_ids(self._systems)
        started = time.monotonic()
        version = self._releases.good if self._releases else None
        self._on_all(self._systems, f"strakectl update --to {version}" if version else _NEED_REBOOT)
        self._await_reboots(boots)
        self._await("the lock is released", lambda: self._probe(self._systems[0], _FREE))
        yield Row("rollout to all machines", time.monotonic() - started, "s")
        if version:
            self._on_all(self._systems, f"grep -qw strake.version={version} /proc/cmdline")
        running = "[ $(fleetctl list-units | grep -c running) = 3 ] && echo yes"
        self._await("the fleet units run", lambda: self._probe(self._systems[0], running))
        finish = "while systemctl is-active --quiet client; do sleep 0.5; done"
        output = self._client.run(f"touch {_STOP_FILE}; {finish}; cat {_RESULT_FILE}").text
        result = json.loads(output or "{}")
        expect(result.get("acknowledged"), "the client could not write or read its keys")
        both_down = overlaps([_last_outage(system) for system in self._systems])
        self._log(f"the client's result is {result}; down at the same time: {both_down or 'none'}")
        yield Row("pairs of machines down at once", len(both_down), "", 0, decimals=0)
        written = f"of {result['acknowledged']}"
        yield Row("acknowledged writes lost", len(result["lost"]), "", 0, written, decimals=0)
        note = f"the client writes every {self._pace.write_interval_s:g} s; the target is 2 s"
        yield Row("longest pause between writes", result["pause"], "s", note=note)

    def _bad_release(self, bad: Version) -> None:
        self._log(f"installing {bad}, which fails its health checks, on all machines")
        check = "/etc/strake/health.d/50-bad-release"
        script = f"#!/bin/sh\\n! grep -qw strake.version={bad} /proc/cmdline\\n"
        install = f"mkdir -p $(dirname {check}); printf '{script}' >{check}; chmod +x {check}"
        boots = self._boot_ids(self._systems)
        self._on_all(self._systems, f"{install}; strakectl update --to {bad}")
        first = self._await("one machine has rebooted", partial(self._rebooted, boots, _BOOT_ID))
        rolled_back = f"! grep -qw strake.version={bad} /proc/cmdline && {_ROLLED_BACK}"
        self._await(f"{first.name} has rolled back", partial(self._probe, first, rolled_back))
        others = [system for system in self._systems if system is not first]
        self._expect_waiting({system: boots[system] for system in others})
        self._on_all(others, "update_engine_client -reset_status")
        first.run(f"locksmithctl unlock && {_FREE}")

    def _member_down_and_dead_holder(self) -> None:
        down, *members = self._systems[:MEMBERS]
        holder = self._systems[-1]
        self._log(f"stopping etcd on {down.name}, and asking the other two members to reboot")
        down.run("systemctl stop etcd")
        boots = self._boot_ids(members)
        self._on_all(members, _NEED_REBOOT)
        self._expect_waiting(boots)
        self._log(f"{holder.name} takes the lock and loses power; {down.name} starts etcd again")
        self._await(f"{holder.name} has the lock", lambda: self._probe(holder, _TAKE_LOCK))
        machine_id = holder.run("cat /etc/machine-id; sync").text.strip()
        holder.run(POWER_OFF, check=False)
        down.run("systemctl start etcd")
        self._expect_waiting(boots)
        self._log(down.run("locksmithctl status").text)
        down.run(f"locksmithctl unlock {machine_id}")
        self._await_reboots(boots)
        expect(
            not overlaps([_last_outage(system) for system in members]),
            "both members were down at the same time",
        )

    def _expect_waiting(self, boots: dict[System, str]) -> None:
        """Check that the machines do not reboot, and that their status gives a reason."""
        time.sleep(self._pace.quiet_s)
        for system, boot in boots.items():
            poll = partial(self._reason_for_waiting, system, boot)
            reason = self._await(f"{system.name} says why it waits", poll, quiet=True)
            self._log(f"{system.name} waits: {reason}")

    def _reason_for_waiting(self, system: System, boot: str) -> str | None:
        expect(
            self._probe(system, _BOOT_ID) == boot,
            f"{system.name} rebooted, although it had to wait",
        )
        reason: str | None = json.loads(system.run("strakectl status --json").text)["restart_held"]
        return reason

    def _await_reboots(self, boots: dict[System, str]) -> None:
        waiting = dict(boots)
        rebooted = partial(self._rebooted, waiting, _BOOTED)
        while waiting:
            system = self._await("the next machine has rebooted", rebooted, quiet=True)
            self._log(f"{system.name} has rebooted")
            del waiting[system]

    def _rebooted(self, boots: dict[System, str], command: str) -> System | None:
        """Return a machine on which `command` prints a new boot ID."""
        changed = (s for s, boot in boots.items() if self._probe(s, command) not in ("", boot))
        return next(changed, None)

    def _await(self, event: str, poll: Callable[[], _T | None], *, quiet: bool = False) -> _T:
        def statuses() -> str:
            return "\n".join(
                f"{s.name}:\n{self._probe(s, 'strakectl status')}" for s in self._systems
            )

        result = wait_until(poll, event, _TIMEOUT_S, interval=self._pace.poll_s, explain=statuses)
        if not quiet:
            self._log(event)
        return result

    @staticmethod
    def _probe(system: System, command: str) -> str:
        """Return a command's output, or nothing if it fails or the machine is rebooting."""
        try:
            return system.run(command, timeout=_PROBE_TIMEOUT_S).text.strip()
        except ProgramError:
            return ""

    @staticmethod
    def _boot_ids(systems: Sequence[System]) -> dict[System, str]:
        return {system: system.run(_BOOT_ID).text.strip() for system in systems}

    @staticmethod
    def _on_all(systems: Sequence[System], command: str) -> None:
        with ThreadPoolExecutor(len(systems)) as pool:
            list(pool.map(lambda system: system.run(command, timeout=UPDATE_TIMEOUT_S), systems))


def run(context: Context, *, reboots_only: bool) -> None:
    """Run the scenario in virtual machines, or with `reboots_only` in namespaces."""
    if reboots_only:
        backend = context.namespaces()
        releases = None
    else:
        first = context.release()
        good, bad = first.successors(context.work, 2)
        context.publish([first, good, bad])
        setup = context.update_setup(automatic_reboots=True, cpus=1, memory=768)
        backend = ByName({CLIENT: context.backend()}, VmBackend(partial(setup.machine, fresh=True)))
        releases = Releases(good.version, bad.version)
    with context.lab(backend) as lab:
        context.report(ClusterUpdate(lab, releases, context.log).run())


def _last_outage(system: System) -> Outage:
    """Read from a machine's journal when its previous boot ended and this one was complete."""
    *_, previous, _ = json.loads(system.run("journalctl --list-boots --output=json").text)
    ready = "systemctl show --timestamp=unix -P ActiveEnterTimestamp multi-user.target"
    end = float(system.run(ready).text.strip().removeprefix("@"))
    return Outage(system.name, previous["last_entry"] / 1e6, end)
