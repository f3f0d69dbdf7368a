"""Provisioning state on disk: the first-boot marker and the report for the current boot."""

from __future__ import annotations

import hashlib
import json
from collections.abc import Sequence
from dataclasses import asdict, dataclass, replace
from enum import StrEnum
from pathlib import Path
from typing import Any

from services.config.apply import once
from services.lib import files

APPLIED = Path("/var/lib/strake/config/applied.json")
"""The marker that records that a first-boot config has been applied."""

ADOPTED = Path("/var/lib/strake/config/adopted")
"""Exists from an update to the first release with `runcmd` until the user data has been seen."""

REPORT = Path("/run/strake/config/report.json")
SCRIPT_FAILED = REPORT.with_name("script-failed")
"""Written by `user-script.service`, which can outlive provisioning."""

FAILED = Path("/run/strake/config-failed")
"""Exists while a config is rejected. The update agent then holds automatic reboots."""


class Outcome(StrEnum):
    """The result of applying user data. The values are stored in report.json."""

    NOTHING = "nothing"
    """No user data was provided."""
    APPLIED = "applied"
    PARTLY_APPLIED = "partly applied"
    REFUSED = "refused"
    """The config is invalid, or asks for something that this machine cannot do."""
    FAILED = "failed"
    """A download or a step failed."""
    APPLIED_EARLIER = "earlier"
    """A first-boot config was skipped, because one was applied on an earlier boot."""
    IN_PROGRESS = "in progress"
    """Provisioning waits for a server or for a command."""

    def degraded(self) -> Outcome:
        """Return the outcome after a later step has failed."""
        return self if self in (Outcome.REFUSED, Outcome.FAILED) else Outcome.PARTLY_APPLIED


def overall(outcomes: Sequence[Outcome]) -> Outcome:
    """Combine the outcomes of the vendor data and the user data, in that order.

    Unless all were applied, the result is the last outcome if that is REFUSED or FAILED, and
    otherwise PARTLY_APPLIED.
    """
    if not outcomes:
        return Outcome.NOTHING
    if set(outcomes) <= {Outcome.APPLIED, Outcome.APPLIED_EARLIER}:
        return Outcome.APPLIED_EARLIER if Outcome.APPLIED_EARLIER in outcomes else Outcome.APPLIED
    return outcomes[-1].degraded()


@dataclass(frozen=True, slots=True)
class Report:
    """The result of provisioning on the current boot."""

    platform: str = ""
    outcome: Outcome = Outcome.NOTHING
    findings: tuple[str, ...] = ()
    """Parser messages, in the format `line N: warning: …`."""
    problems: tuple[str, ...] = ()
    """Refusals and failures."""
    notes: tuple[str, ...] = ()

    def followed_by(self, later: Report) -> Report:
        """Return the report that also covers a later, manual run."""
        outcomes = [item.outcome for item in (self, later) if item.outcome is not Outcome.NOTHING]
        return Report(
            self.platform or later.platform,
            overall(outcomes),
            tuple(dict.fromkeys((*self.findings, *later.findings))),
            tuple(dict.fromkeys((*self.problems, *later.problems))),
            tuple(dict.fromkeys((*self.notes, *later.notes))),
        )

    def save(self, path: Path = REPORT) -> None:
        """Save the report for `strakectl config status`.

        Only root can read the file, because it may quote the user data.
        """
        path.parent.mkdir(parents=True, exist_ok=True)
        files.write(path, (json.dumps(asdict(self), indent=1) + "\n").encode(), mode=0o600)

    @classmethod
    def load(cls, path: Path = REPORT) -> Report | None:
        """Load the report. Return None if provisioning did not run on this boot."""
        try:
            raw = json.loads(path.read_text())
        except FileNotFoundError:
            return None
        values: dict[str, Any] = {
            name: tuple(value) if isinstance(value, list) else value for name, value in raw.items()
        }
        values["outcome"] = Outcome(values.get("outcome", Outcome.NOTHING))
        report = cls(**values)
        if (failure := path.with_name(SCRIPT_FAILED.name)).exists():
            problems = tuple(dict.fromkeys((*report.problems, failure.read_text().strip())))
            return replace(report, outcome=report.outcome.degraded(), problems=problems)
        return report


def digest(data: bytes) -> str:
    """Return the SHA-256 digest that identifies a config."""
    return hashlib.sha256(data).hexdigest()


def applied_content(data: bytes) -> bytes:
    """Return the content of the marker for a first-boot config."""
    return (json.dumps({"sha256": digest(data)}) + "\n").encode()


def is_applied(data: bytes, root: Path = Path("/")) -> bool:
    """Return whether this is the first-boot config that the machine has applied."""
    marker = root / APPLIED.relative_to("/")
    return marker.exists() and marker.read_bytes() == applied_content(data)


def note_adoption(root: Path = Path("/")) -> None:
    """Record it if a release without `runcmd` has provisioned this machine. Raises OSError.

    Such a release left only the service's state directory, without the directory of markers in it.
    On a new machine, systemd creates the state directory just after the runtime directory. So if it
    is more than a second older, it is from an earlier boot. Call this before anything is written to
    either. The directory of markers is then created, so that the decision is made only once.
    """
    markers, state, runtime, adopted = (
        root / str(path).lstrip("/")
        for path in (once.DIRECTORY, APPLIED.parent, REPORT.parent, ADOPTED)
    )
    if markers.exists() or not (state.exists() and runtime.exists()):
        return
    is_from_earlier_boot = state.stat().st_mtime < runtime.stat().st_mtime - 1
    if is_from_earlier_boot and not (state / APPLIED.name).exists():
        files.write(adopted, b"")
    markers.mkdir()
    files.sync_directory(state)
