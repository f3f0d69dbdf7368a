"""Reports each alarm with its cause and the next step, in the log and in the list of problems.

Every member reports every alarm, whichever member raised it, and again after a restart.
"""

from __future__ import annotations

import logging
from pathlib import Path

from services.etcd.client.errors import CORRUPT_HINT, NO_SPACE_HINT
from services.etcd.state.alarms import CORRUPT, NOSPACE
from services.etcd.state.state_machine import StateMachine
from services.etcd.storage.errors import StorageFailed
from services.lib.machine import problems
from services.lib.machine.problems import Problem

log = logging.getLogger("strake.etcd.server")


class AlarmReport:
    """The alarms that have been reported. `quota` is in bytes."""

    def __init__(self, machine: StateMachine, quota: int) -> None:
        self._machine = machine
        self._quota = quota
        self._reported: dict[str, Problem] = {}
        self.directory: Path | None = None
        """Where to post the problems, if anywhere."""
        self.disk_failure: StorageFailed | None = None
        """The cause of a NOSPACE alarm that is local to this member."""

    def check(self) -> None:
        """Report the alarms that were raised or cleared since the last call."""
        active = self._active()
        if active.keys() == self._reported.keys():
            return
        for name in self._reported.keys() - active.keys():
            log.info("alarm %s was cleared", name)
        for name, problem in active.items():
            if name not in self._reported:
                fields = {"alarm": name, "hint": problem.hint}
                log.error("alarm raised: %s", problem.message, extra={"fields": fields})
        self._reported = active
        if self.directory is not None:
            problems.post("etcd", active.values(), self.directory)

    def _active(self) -> dict[str, Problem]:
        alarms = self._machine.alarms
        active = {}
        if alarms.growth_error is None:  # Both NOSPACE and CORRUPT set it.
            return {}
        if failure := self.disk_failure:
            message = f"etcd cannot write to its disk (alarm NOSPACE): {failure.message}"
            hint = failure.hint or "free or repair the disk, and restart etcd"
            active["NOSPACE"] = Problem("etcd-disk", message, hint, "critical")
        elif alarms.get(NOSPACE):
            message = (
                "etcd's store is full and rejects writes (alarm NOSPACE): database space exceeded, "
                f"with {self._machine.store.size} bytes used of a quota of {self._quota}"
            )
            active["NOSPACE"] = Problem("etcd-nospace", message, NO_SPACE_HINT, "critical")
        if corrupt := alarms.get(CORRUPT):
            members = ", ".join(f"{alarm.memberID:x}" for alarm in corrupt)
            message = f"etcd rejects requests (alarm CORRUPT): the data of member {members} differs"
            active["CORRUPT"] = Problem("etcd-corrupt", message, CORRUPT_HINT, "critical")
        return active
