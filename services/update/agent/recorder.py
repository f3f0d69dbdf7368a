"""Keeps state.json and the published status in step with the engine's operations."""

from __future__ import annotations

import datetime
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

from services.update.machine import status
from services.update.machine.status import Operation, State, Status

_RESTING = (Operation.IDLE, Operation.UPDATED_NEED_REBOOT)


class Recorder:
    """The state and the status of the agent.

    The *state* is what state.json stores, and the *status* is what the agent is doing now. It is
    *resting* while no operation runs. `size` is the download size that was last reported.
    """

    def __init__(self, path: Path, boot_id: str, on_status: Callable[[Status], None]) -> None:
        self._path = path
        self._boot_id = boot_id
        self._on_status = on_status
        self.state = self.load_or_new()
        self.status = status.resting_status(self.state, boot_id)
        self.size = 0
        self.attempt_announced = False

    def legacy_status(self) -> tuple[int, float, str, str, int]:
        """Return update_engine's status: last check, progress, operation, new version, new size."""
        current = self.status
        last_check = self.state.last_check
        if self.attempt_announced and current.operation in _RESTING:
            current = Status(Operation.CHECKING_FOR_UPDATE)
        seconds = int(last_check.timestamp()) if last_check else 0
        return (
            seconds,
            current.progress,
            current.operation,
            current.version or status.NO_VERSION,
            current.size,
        )

    def last_error(self) -> tuple[int, str, str]:
        """Return the time, message and hint of the last attempt's error, or empty values."""
        failure = self.status.failure or self.state.last_error
        if failure is None:
            return 0, "", ""
        return int(failure.time.timestamp()), failure.message, failure.hint

    def announce_attempt(self) -> None:
        """Report CHECKING_FOR_UPDATE from now until the attempt runs.

        Scripts call AttemptUpdate and then poll, and take IDLE to mean that there is no update.
        """
        self.attempt_announced = True

    def load_or_new(self) -> State:
        """Return the stored state, or an empty one if it cannot be read."""
        try:
            return status.load(self._path)
        except status.StateError:
            return State()

    def change(self, **fields: object) -> None:
        """Change fields of the state in memory."""
        self.state = replace(self.state, **fields)  # type: ignore[arg-type]  # keyed by field name

    def save(self, now: Callable[[], datetime.datetime]) -> None:
        """Save the state and publish the resting status. Raises StateError."""
        resting = status.resting_status(self.state, self._boot_id)
        try:
            status.save(self.state, self._path)
        except status.StateError as error:
            resting = replace(resting, failure=self.state.after_failure(error, now()).last_error)
            raise
        finally:
            self._publish(resting)

    def report(
        self, operation: Operation, progress: float = 0.0, version: str = "", size: int = 0
    ) -> None:
        """Publish the progress of an operation."""
        self.size = size or self.size
        self._publish(Status(operation, progress, version, size))

    @property
    def is_resting(self) -> bool:
        """Whether the status is that of no operation."""
        return self.status.operation in _RESTING

    def rest(self, state: State) -> None:
        """Publish the status of a machine in `state` that runs no operation."""
        self._publish(status.resting_status(state, self._boot_id))

    def _publish(self, current: Status) -> None:
        if current != self.status:
            self.status = current
            self._on_status(current)
