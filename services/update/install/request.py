"""The inputs and the result of one update attempt, between the engine and the installer."""

from __future__ import annotations

from dataclasses import dataclass

from services.lib.release.version import Version
from services.update.install.choice import Grant
from services.update.machine.status import Awaited, Report, State
from services.update.repository.origin import CONFIGURED, Origin
from services.update.settings import Settings


@dataclass(frozen=True, slots=True)
class UpdateRequest:
    """A request to install or preview an update.

    Attributes:
        report: the callback for progress reports.
        channel: the channel to update from, already resolved by the engine.
        version: an explicitly requested version, which may be a downgrade. It overrides the pin
            and the rollout percentage.
        grant: the update server's decision, if the machine has asked one.
    """

    settings: Settings
    state: State
    report: Report
    channel: str
    version: Version | None = None
    origin: Origin = CONFIGURED
    grant: Grant | None = None


@dataclass(frozen=True, slots=True)
class Outcome:
    """The result of an update attempt.

    Attributes:
        staged: the release that boots next, or None if the running release stays.
        why: the reason for that result, for display.
        size: the number of bytes downloaded.
        checked: whether the repository was read. A release on the machine needs none.
        awaited: a release that was not installed, because it waits for rebuilders.
        was_good: whether a rollback found the release's boot entry marked good.
    """

    staged: Version | None
    why: str
    size: int = 0
    checked: bool = True
    awaited: Awaited | None = None
    was_good: bool = False
