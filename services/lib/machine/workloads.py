"""What ran on a machine before an update, and what did not come back after it.

`services.health.workloads` writes these files, and the update agent reads the `Failure`. Both
releases of an update read them, so unknown keys are ignored. A damaged file counts as missing.
"""

from __future__ import annotations

import json
import shutil
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import asdict, dataclass, field
from enum import StrEnum
from pathlib import Path
from typing import Any

from services.lib import files
from services.lib.systemd import systemctl

DIRECTORY = Path("/var/lib/strake/update/workloads")
RECORD_UNIT = "strake-workloads-record.service"
"""It records what runs when it starts, and again when it stops, which is first at a shutdown."""
CHECK_UNIT = "strake-workloads.service"

_RECORD = "record.json"
_FINDINGS = "findings.json"
_FORMAT = 1
_KEPT_LOGS = 10
_DAMAGED = (OSError, ValueError, LookupError, TypeError, AttributeError)


class Kind(StrEnum):
    """What runs a workload. `PROBE` is a container that the check starts, to try podman."""

    UNIT = "unit"
    PODMAN = "podman"
    DOCKER = "docker"
    PROBE = "probe"


@dataclass(frozen=True, slots=True)
class Workload:
    """A unit or a container.

    Attributes:
        user: the user who runs it, or "" for the system.
        source: a path that exists until the workload is removed on purpose, or "".
        must_start: whether a container has to start at boot without a unit of its own.
    """

    kind: Kind
    name: str
    user: str = ""
    source: str = field(default="", compare=False)
    must_start: bool = field(default=False, compare=False)

    def __str__(self) -> str:
        noun = "the container " if self.kind in (Kind.PODMAN, Kind.DOCKER) else ""
        owner = f" of the user {self.user}" if self.user else ""
        return f"{noun}{self.name}{owner}"


@dataclass(frozen=True, slots=True)
class Record:
    """The workloads that ran steadily on `version`, before the reboot into another release."""

    version: str
    workloads: tuple[Workload, ...]


class Blame(StrEnum):
    """What the previous release has shown about a failure."""

    UNDECIDED = "undecided"
    RELEASE = "release"
    ELSEWHERE = "elsewhere"
    """The same workloads fail on the previous release."""


@dataclass(frozen=True, slots=True)
class Failure:
    """The workloads that did not come back on `version`, each with a phrase like "has failed"."""

    version: str
    causes: Mapping[Workload, str]
    boots: int = 1
    blame: Blame = Blame.UNDECIDED

    def __str__(self) -> str:
        return "; ".join(f"{workload} {cause}" for workload, cause in self.causes.items())


@dataclass(frozen=True, slots=True)
class Findings:
    """The failure of the latest update, and how often each workload has failed on both releases."""

    failure: Failure | None = None
    false_alarms: Mapping[Workload, int] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class WorkloadFiles:
    """The files in one directory. Methods that write raise OSError."""

    directory: Path = DIRECTORY

    def record(self) -> Record | None:
        try:
            document = json.loads((self.directory / _RECORD).read_bytes())
            return Record(document["version"], tuple(map(_workload, document["workloads"])))
        except _DAMAGED:
            return None

    def save_record(self, record: Record) -> None:
        self._write(_RECORD, asdict(record))

    def remove_record(self) -> None:
        (self.directory / _RECORD).unlink(missing_ok=True)

    def findings(self) -> Findings:
        try:
            document = json.loads((self.directory / _FINDINGS).read_bytes())
            counts = {_workload(entry): int(entry["count"]) for entry in document["false_alarms"]}
            if not (failure := document["failure"]):
                return Findings(None, counts)
            causes = {_workload(entry): entry["cause"] for entry in failure["causes"]}
            blame = Blame(failure["blame"])
            return Findings(Failure(failure["version"], causes, failure["boots"], blame), counts)
        except _DAMAGED:
            return Findings()

    def save_findings(self, findings: Findings) -> None:
        failure = findings.failure and {
            "version": findings.failure.version,
            "causes": _entries(findings.failure.causes, "cause"),
            "boots": findings.failure.boots,
            "blame": findings.failure.blame,
        }
        counts = _entries(findings.false_alarms, "count")
        self._write(_FINDINGS, {"failure": failure, "false_alarms": counts})

    def failure_of(self, version: object) -> Failure | None:
        """Return the failure of the latest update, if that was an update to `version`."""
        failure = self.findings().failure
        return failure if failure and failure.version == str(version) else None

    def log(self, version: object) -> Path:
        """Return the file with the last lines of the workloads that failed on a version."""
        return self.directory / f"{version}.log"

    def save_log(self, version: str, text: str) -> None:
        """Write that file for those who may read the journal."""
        files.write(self.log(version), text.encode(), mode=0o640)
        with suppress(LookupError, OSError):
            shutil.chown(self.log(version), group="systemd-journal")
        logs = sorted(self.directory.glob("*.log"), key=lambda path: path.stat().st_mtime)
        for path in logs[:-_KEPT_LOGS]:
            path.unlink()

    def _write(self, name: str, document: Mapping[str, object]) -> None:
        self.directory.mkdir(parents=True, exist_ok=True)
        text = json.dumps({"format": _FORMAT, **document}, indent=1)
        files.write(self.directory / name, f"{text}\n".encode(), mode=0o644)


def start_recording() -> None:
    """Have the workloads recorded now, and again before the reboot."""
    systemctl.run("start", "--no-block", RECORD_UNIT, check=False)


def finish_recording() -> None:
    """Make the last record now, before the machine is drained for its reboot."""
    systemctl.run("stop", RECORD_UNIT, check=False)


def is_checking() -> bool:
    """Return whether this boot's check of the workloads has not ended yet."""
    return bool(systemctl.value(CHECK_UNIT, "Job", check=False))


def _workload(entry: Mapping[str, Any]) -> Workload:
    kind = Kind(entry["kind"])
    return Workload(kind, entry["name"], entry["user"], entry["source"], entry["must_start"])


def _entries(values: Mapping[Workload, object], key: str) -> list[dict[str, object]]:
    return [{**asdict(workload), key: value} for workload, value in values.items()]
