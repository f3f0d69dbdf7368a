"""Record the workloads before an update, and check them in the boots that follow it.

In a *trial* boot of a new release, the recorded workloads must come back, and so must `PROBE`. If
the machine then rolls back, the old release watches those that failed, to decide the *blame*.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from contextlib import suppress
from dataclasses import replace
from typing import Protocol

from services.health.workloads import judge
from services.health.workloads.judge import Observation, Phase, Wait
from services.lib.machine.workloads import Blame, Failure, Kind, Record, Workload, WorkloadFiles
from services.lib.release.version import parse_version

PROBE = Workload(Kind.PROBE, "podman")
_POLL_S = 3


class WorkloadHost(Protocol):
    """What the steps need of a machine."""

    @property
    def version(self) -> str: ...
    @property
    def is_development_image(self) -> bool: ...
    @property
    def is_boot_counted(self) -> bool:
        """Whether the boot loader falls back to another release unless this boot is marked good."""

    def now(self) -> float:
        """Return the seconds since the boot."""

    def sleep(self, seconds: float) -> None: ...
    def survey(self, known: Collection[Workload]) -> Mapping[Workload, Observation]:
        """Observe all workloads. Where they cannot be listed, observe the `known` ones."""

    def observe(self, workloads: Collection[Workload]) -> Mapping[Workload, Observation]: ...
    def start_socket_daemons(self, workloads: Collection[Workload]) -> None:
        """Start those that wait for their first client, so that they can be judged."""

    def last_lines(self, workload: Workload) -> str: ...


def record(host: WorkloadHost, files: WorkloadFiles) -> Record:
    """Write down what runs steadily. Raises OSError."""
    # A manager or an engine that does not respond now must not erase what it ran earlier.
    earlier = files.record()
    known = earlier.workloads if earlier and earlier.version == host.version else ()
    now = host.now()
    observations = host.survey(known)
    steady = tuple(
        workload
        for workload, seen in observations.items()
        if judge.is_steady(seen, now) or (seen.is_unreadable and workload in known)
    )
    # An earlier update's failure is forgotten, but the false alarms are kept.
    files.save_findings(replace(files.findings(), failure=None))
    new_record = Record(host.version, steady)
    files.save_record(new_record)
    return new_record


def check(host: WorkloadHost, files: WorkloadFiles) -> Failure | None:
    """Do what this boot needs. Return a failure if the boot must not be marked good."""
    earlier = files.record()
    is_trial_boot = host.is_boot_counted and (not earlier or _is_update(host, earlier))
    if not is_trial_boot:
        if earlier and earlier.version == host.version:
            _decide_blame(host, files)
        files.remove_record()
        return None
    # An older release leaves no record.
    recorded = (*(earlier.workloads if earlier else ()), PROBE)
    findings = files.findings()
    counted = judge.counted(recorded, findings)
    failed, running = _wait_for(host, counted, judge.STEADY_S)
    now = host.now()
    # Those with too many false alarms are not waited for, but count again once they run.
    uncounted = host.observe([workload for workload in recorded if workload not in counted])
    running |= {workload for workload, seen in uncounted.items() if judge.is_steady(seen, now)}
    updated = judge.after_trial(findings, host.version, failed, running)
    with suppress(OSError):  # A full disk must not change the result.
        if updated != findings:
            files.save_findings(updated)
        if updated.failure:
            logs = (f"{workload}:\n{host.last_lines(workload)}" for workload in failed)
            files.save_log(host.version, "\n".join(logs))
    return updated.failure


def _is_update(host: WorkloadHost, earlier: Record) -> bool:
    """Return whether this release is newer. A downgrade, the owner's way out, is not judged."""
    return host.is_development_image or parse_version(host.version) > parse_version(earlier.version)


def _decide_blame(host: WorkloadHost, files: WorkloadFiles) -> None:
    findings = files.findings()
    if findings.failure and findings.failure.blame is Blame.UNDECIDED:
        _, running = _wait_for(host, findings.failure.causes, judge.PROOF_S)
        with suppress(OSError):
            files.save_findings(judge.after_rollback(findings, running))


def _wait_for(
    host: WorkloadHost, workloads: Collection[Workload], steady_s: float
) -> tuple[Mapping[Workload, str], set[Workload]]:
    """Return the workloads that did not come back, with the causes, and those that did."""
    wait = Wait(deadline=host.now() + judge.GRACE_S)
    while True:
        began = host.now()
        host.start_socket_daemons(workloads)
        observations = host.observe(workloads)
        # Judge as of `began`: a workload may have crashed while the others were observed.
        wait = judge.judge(wait, observations, began, steady_s)
        if wait.failed is not None:
            running = {key for key, seen in observations.items() if seen.phase is Phase.RUNNING}
            return wait.failed, running - wait.failed.keys()
        # On a slow machine, the workloads get at least half of the time.
        host.sleep(max(_POLL_S, host.now() - began))
