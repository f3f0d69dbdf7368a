"""The agent's persistent `State` (state.json) and its current `Status` (status.json).

Both are immutable values. An update attempt only reads the state. The engine derives the next state
from the result and saves it. The ESP, not the state, determines which release boots.

After a rollback, state.json may have been written by a newer release, so unknown keys are
preserved.
"""

from __future__ import annotations

import datetime
import json
import re
from collections.abc import Callable, Iterable, Mapping
from dataclasses import asdict, dataclass, field, replace
from enum import StrEnum
from pathlib import Path
from typing import Any, Protocol

from services.lib import files
from services.lib.errors import StrakeError
from services.lib.machine import workloads
from services.lib.release.version import Version, parse_version
from services.lib.text import textfile
from services.lib.text.times import rfc3339
from services.update.errors import UpdateError

WORK = Path("/var/lib/strake/update")
STATE = WORK / "state.json"
STATUS = Path("/run/strake/update/status.json")

MAX_HISTORY = 50
"""Maximum number of history entries."""

NO_VERSION = "0.0.0"
"""The version that update_engine reports while no update is available."""

RETRY_DELAY = datetime.timedelta(minutes=30)
"""The pause after a rollback for which the release was not to blame."""

_PREFIX = "UPDATE_STATUS_"
_MAX_PAUSE_S = 24 * 3600
"""The longest pause that a server can ask for with Retry-After."""


class StateError(UpdateError):
    """state.json is corrupt or cannot be written."""


class Operation(StrEnum):
    """The current operation, named as in update_engine."""

    IDLE = _PREFIX + "IDLE"
    CHECKING_FOR_UPDATE = _PREFIX + "CHECKING_FOR_UPDATE"
    UPDATE_AVAILABLE = _PREFIX + "UPDATE_AVAILABLE"
    DOWNLOADING = _PREFIX + "DOWNLOADING"
    VERIFYING = _PREFIX + "VERIFYING"
    FINALIZING = _PREFIX + "FINALIZING"
    UPDATED_NEED_REBOOT = _PREFIX + "UPDATED_NEED_REBOOT"
    REPORTING_ERROR_EVENT = _PREFIX + "REPORTING_ERROR_EVENT"


class Report(Protocol):
    """A progress callback. `progress` ranges from 0 to 1, and `size` is in bytes."""

    def __call__(
        self, operation: Operation, progress: float = 0.0, version: str = "", size: int = 0
    ) -> None: ...


@dataclass(frozen=True, slots=True)
class Failure:
    """The error of the last attempt, as shown to the user."""

    message: str
    hint: str
    time: datetime.datetime


@dataclass(frozen=True, slots=True)
class Status:
    """The operation in progress.

    `size` is the full size of the new release in bytes. `failure` is set only if the error could
    not be saved in state.json.
    """

    operation: Operation = Operation.IDLE
    progress: float = 0.0
    version: str = ""
    size: int = 0
    failure: Failure | None = None


def resting_status(state: State, boot_id: str) -> Status:
    """Return the status between operations: IDLE, or UPDATED_NEED_REBOOT if staged in this boot."""
    if state.staged is None or state.staged_during != boot_id:
        return Status()
    return Status(Operation.UPDATED_NEED_REBOOT, version=str(state.staged), size=state.staged_size)


class Result(StrEnum):
    """The outcome of installing a version."""

    STAGED = "staged"
    """The version is waiting for a reboot, or has booted but is not marked good yet."""
    GOOD = "good"
    FAILED = "failed"
    """The version failed to boot or failed its health checks, and the machine rolled back."""
    DROPPED = "dropped"
    """The version was never booted: it was replaced, cancelled or passed over."""


@dataclass(frozen=True, slots=True)
class Installation:
    """A history entry: `version` was installed while `previous` was running."""

    version: Version
    previous: Version
    time: datetime.datetime
    result: Result = Result.STAGED
    passed_over: bool = False
    """Whether the machine rebooted without the boot loader ever trying `version`."""
    cause: str = ""
    """The units and containers that did not come back, if those have made it fail."""
    retry_at: datetime.datetime | None = None
    """When `version` is tried again, if they have failed on `previous` too."""


@dataclass(frozen=True, slots=True)
class Awaited:
    """A release that the machine would install, if more rebuilders had reproduced it.

    Attributes:
        signed: the number of rebuilders who have.
        disputed: whether one of the others got another digest.
    """

    version: str
    signed: int
    disputed: bool
    message: str
    hint: str


@dataclass(frozen=True, slots=True)
class State:
    """The agent's persistent state.

    Attributes:
        channel: the channel set with `--channel`, which overrides update.conf.
        followed: the channel of the first update check. It overrides the image's default, because a
            promoted image still names the channel that it was built for.
        chosen_for: set if `followed` was chosen as the most stable channel that had carried the
            running version. It is that version.
        first_chosen: when such a choice was first made. Metadata that was signed earlier may not
            show that the version has been promoted to a more stable channel.
        history: the installations, oldest first. A staged version is the last entry.
        failed: versions that were rolled back. They are reinstalled only on explicit request.
        downgraded_from: versions that an update server took the machine back from. They are stored
            as failed too, so that a release without a client for the server does not undo that.
        staged_during: the ID of the boot in which the staged version was installed.
        staged_size: the full size of the staged version, in bytes.
        retry_after: the time before which the server asked not to be contacted again.
        errors: the number of consecutive failed attempts.
        awaited: the release that waited for rebuilders at the last check.
        rolled_back_to: the last target of a rollback that is known to have run here. A rollback
            removes the mark of a good boot entry, and the history may be lost or too short.
        unknown: keys of state.json that this release does not know.
    """

    pin: Version | None = None
    channel: str = ""
    followed: str = ""
    history: tuple[Installation, ...] = ()
    failed: frozenset[Version] = frozenset()
    downgraded_from: frozenset[Version] = frozenset()
    staged_during: str = ""
    staged_size: int = 0
    retry_after: datetime.datetime | None = None
    last_check: datetime.datetime | None = None
    last_error: Failure | None = None
    errors: int = 0
    awaited: Awaited | None = None
    rolled_back_to: Version | None = None
    chosen_for: Version | None = None
    first_chosen: datetime.datetime | None = None
    unknown: Mapping[str, object] = field(default_factory=dict, repr=False)

    @property
    def staged(self) -> Version | None:
        """The version that is installed but not yet marked good."""
        last = self.history[-1] if self.history else None
        return last.version if last and last.result is Result.STAGED else None

    @property
    def reboot_is_futile(self) -> bool:
        """Whether two reboots in a row have passed over the version that is staged again."""
        two_before_last = self.history[-3:-1]
        earlier = [entry for entry in two_before_last if entry.version == self.staged]
        return len(earlier) == 2 and all(entry.passed_over for entry in earlier)

    @property
    def rejected(self) -> frozenset[Version]:
        """The versions in `failed` that the owner rolled back or cancelled by hand."""
        # Whether a version's last mention in the history is a failure. A version in `failed` whose
        # last mention is not one was put there by hand. One without any mention is left out.
        did_fail: dict[Version, bool] = {}
        for entry in self.history:
            did_fail[entry.previous] = False
            did_fail[entry.version] = entry.result is Result.FAILED
        return frozenset(version for version in self.failed if did_fail.get(version) is False)

    def retry_at(self, now: datetime.datetime) -> datetime.datetime | None:
        """Return the end of the pause before the last release is tried again, if it still lasts."""
        end = self.history[-1].retry_at if self.history else None
        # An end beyond `RETRY_DELAY` from now means that the clock was set back, and is ignored.
        return end if end and now < end <= now + RETRY_DELAY else None

    def has_run(self, version: Version) -> bool:
        """Return whether the state shows that this machine has run a version."""
        return version == self.rolled_back_to or any(
            entry.previous == version or (entry.version == version and entry.result is Result.GOOD)
            for entry in self.history
        )

    def after_check(self, now: datetime.datetime) -> State:
        """Return the state after a successful update check."""
        return replace(self, last_check=now, last_error=None, errors=0, retry_after=None)

    def after_failure(self, error: StrakeError, now: datetime.datetime) -> State:
        """Return the state after a failed attempt."""
        failure = Failure(error.message, error.hint, now)
        pause = datetime.timedelta(seconds=min(getattr(error, "retry_after_s", 0), _MAX_PAUSE_S))
        retry_after = now + pause if pause else None
        return replace(self, last_error=failure, errors=self.errors + 1, retry_after=retry_after)

    def after_staging(
        self, version: Version, running: Version, boot_id: str, now: datetime.datetime
    ) -> State:
        """Return the state after staging `version`. A previously staged version is dropped."""
        entry = Installation(version, running, now)
        history = (*self.with_result(Result.DROPPED).history, entry)[-MAX_HISTORY:]
        return replace(
            self,
            history=history,
            staged_during=boot_id,
            failed=self.failed - {version},
            downgraded_from=self.downgraded_from - {version},
        )

    def with_result(self, result: Result) -> State:
        """Return the state with `result` recorded for the staged version, if there is one."""
        staged = self.staged
        if staged is None:
            return self
        entry = replace(self.history[-1], result=result)
        failed = self.failed | {staged} if result is Result.FAILED else self.failed
        return replace(self, history=(*self.history[:-1], entry), failed=failed, staged_during="")

    def after_boot(
        self,
        running: Version,
        boot_id: str,
        *,
        boot_unconfirmed: bool,
        result: Callable[[Version], Result] = lambda _: Result.FAILED,
    ) -> State:
        """Return the state with the result for the staged version, once that is decided.

        `result` tells what became of a staged version that is not running.
        """
        if self.staged is None or boot_id == self.staged_during or boot_unconfirmed:
            return self
        outcome = Result.GOOD if running == self.staged else result(self.staged)
        state = self.with_result(outcome)
        *earlier, last = state.history
        last = replace(last, passed_over=outcome is Result.DROPPED)
        return replace(state, history=(*earlier, last))

    def with_cause(self, failure: workloads.Failure, now: datetime.datetime) -> State:
        """Return the state with the cause of the rollback that `after_boot` has just recorded."""
        *earlier, last = self.history
        if last.result is not Result.FAILED:
            return self
        last = replace(last, cause=str(failure))
        failed = self.failed
        if failure.blame is workloads.Blame.ELSEWHERE:
            last = replace(last, retry_at=now + RETRY_DELAY)
            failed = failed - {last.version}
        return replace(self, history=(*earlier, last), failed=failed)


def load(path: Path = STATE) -> State:
    """Load state.json. If the file does not exist, return the initial state.

    Raises:
        StateError: the file is unreadable or corrupt.
    """
    if not path.exists():
        return State()
    text = textfile.read(path, StateError)
    try:
        return _state_from_json(json.loads(text))
    except (ValueError, TypeError, KeyError, AttributeError, StrakeError) as error:
        raise StateError(
            f"{path} is corrupt: {_reason(error)}",
            "move it away, which discards the pin and the history",
            command=f"sudo mv {path} {path}.damaged",
        ) from error


def save(state: State, path: Path = STATE) -> None:
    """Write state.json atomically and durably.

    Raises:
        StateError: the file cannot be written, for example because the disk is full.
    """
    write_json(path, {**state.unknown, **_state_to_json(state)})


def load_status(path: Path = STATUS) -> Status:
    """Load status.json. If the file is missing or invalid, return the idle status."""
    try:
        document = json.loads(path.read_bytes())
        operation = Operation(document["operation"])
        failure = _failure(document.get("failure"))
        return Status(
            operation, document["progress"], document["version"], document["size"], failure
        )
    except (OSError, ValueError, KeyError, TypeError, AttributeError):
        return Status()


def save_status(status: Status, path: Path = STATUS) -> None:
    """Write status.json.

    Raises:
        StateError: the file cannot be written.
    """
    document = {
        "operation": status.operation,
        "progress": status.progress,
        "version": status.version,
        "size": status.size,
        "failure": _failure_to_json(status.failure),
    }
    write_json(path, document)


def known_fields(kind: Any, document: Mapping[str, Any]) -> dict[str, Any]:
    """Drop the keys that a dataclass lacks, because a newer release has added them."""
    return {name: document[name] for name in kind.__dataclass_fields__ if name in document}


def write_json(path: Path, document: Mapping[str, object]) -> None:
    """Write one of the agent's files atomically and durably. Raises StateError."""
    data = (json.dumps(document, indent=1) + "\n").encode()
    try:
        path.parent.mkdir(parents=True, exist_ok=True)
        files.write(path, data)
    except OSError as error:
        raise StateError(
            f"{path} cannot be written: {error.strerror}", "check the free space", command="df /var"
        ) from error


def _state_to_json(state: State) -> dict[str, object]:
    """Convert the state to the JSON object of state.json."""
    return {
        "pin": _text(state.pin),
        "channel": state.channel,
        "followed": state.followed,
        "chosen_for": _text(state.chosen_for),
        "first_chosen": _text(state.first_chosen),
        "history": [
            {
                "version": str(entry.version),
                "previous": str(entry.previous),
                "time": _text(entry.time),
                "result": entry.result,
                **({"passed_over": True} if entry.passed_over else {}),
                **({"cause": entry.cause} if entry.cause else {}),
                **({"retry_at": _text(entry.retry_at)} if entry.retry_at else {}),
            }
            for entry in state.history
        ],
        "failed": list(map(str, sorted(state.failed | state.downgraded_from))),
        "downgraded_from": list(map(str, sorted(state.downgraded_from - state.failed))),
        "staged_during": state.staged_during,
        "staged_size": state.staged_size,
        "retry_after": _text(state.retry_after),
        "last_check": _text(state.last_check),
        "last_error": _failure_to_json(state.last_error),
        "errors": state.errors,
        "awaited": asdict(state.awaited) if state.awaited else None,
        "rolled_back_to": _text(state.rolled_back_to),
    }


def _failure_to_json(failure: Failure | None) -> dict[str, str | None] | None:
    if failure is None:
        return None
    return {"message": failure.message, "hint": failure.hint, "time": _text(failure.time)}


def _failure(document: Mapping[str, str] | None) -> Failure | None:
    return (
        Failure(document["message"], document["hint"], _parse_time(document["time"]))
        if document
        else None
    )


def _state_from_json(document: dict[str, Any]) -> State:
    known_keys = _state_to_json(State())
    downgraded_from = frozenset(map(parse_version, document.get("downgraded_from", ())))
    awaited = document.get("awaited")
    return State(
        pin=_version(document.get("pin")),
        channel=str(document.get("channel", "")),
        followed=str(document.get("followed", "")),
        chosen_for=_version(document.get("chosen_for")),
        first_chosen=_time(document.get("first_chosen")),
        history=tuple(_history(document.get("history", ()))),
        failed=frozenset(map(parse_version, document.get("failed", ()))) - downgraded_from,
        downgraded_from=downgraded_from,
        staged_during=str(document.get("staged_during", "")),
        staged_size=int(document.get("staged_size", 0)),
        retry_after=_time(document.get("retry_after")),
        last_check=_time(document.get("last_check")),
        last_error=_failure(document.get("last_error")),
        errors=int(document.get("errors", 0)),
        awaited=Awaited(**known_fields(Awaited, awaited)) if awaited else None,
        rolled_back_to=_version(document.get("rolled_back_to")),
        unknown={key: value for key, value in document.items() if key not in known_keys},
    )


def _history(entries: Iterable[Mapping[str, str]]) -> Iterable[Installation]:
    for entry in entries:
        versions = parse_version(entry["version"]), parse_version(entry["previous"])
        result = Result(entry["result"])
        passed_over = bool(entry.get("passed_over"))
        cause = entry.get("cause", "")
        retry_at = _time(entry.get("retry_at"))
        yield Installation(
            *versions, _parse_time(entry["time"]), result, passed_over, cause, retry_at
        )


def _text(value: Version | datetime.datetime | None) -> str | None:
    if isinstance(value, datetime.datetime):
        return rfc3339(value)
    return None if value is None else str(value)


def _version(text: str | None) -> Version | None:
    return None if text is None else parse_version(text)


def _time(text: str | None) -> datetime.datetime | None:
    return None if text is None else _parse_time(text)


def _parse_time(text: str) -> datetime.datetime:
    return datetime.datetime.fromisoformat(text).astimezone(datetime.UTC)


def _reason(error: Exception) -> str:
    if isinstance(error, KeyError):
        return f"missing key {error.args[0]}"
    return re.sub(r"\s+", " ", str(error))
