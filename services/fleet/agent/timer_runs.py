"""Track a timer's last completed run, so that the timer can continue from it on another machine.

systemd sets the modification time of the file `stamp-NAME`, the *stamp*, whenever a persistent
timer starts its job. When such a timer is started, it runs the job at once if a due time has passed
since the stamp. So fleet makes calendar timers persistent, reports the stamp to the cluster once
the run has ended, and sets the stamp to the cluster's value before it starts the timer.

For example, a job that is due every minute starts on A at 12:00:00 and ends at 12:00:20. A then
reports 12:00:00. The timer stops on A at 12:00:59, and starts on B at 12:01:02 with that stamp, so
B makes up for 12:01:00. If A had failed at 12:00:10 instead, it would never have reported that run.
B would have got the stamp 11:59:00, and would have repeated the run of 12:00:00.
"""

from __future__ import annotations

import math
import os
import time
from dataclasses import dataclass
from pathlib import Path

from services.fleet.unit.timers import Timer

STAMPS = Path("/var/lib/systemd/timers")
DROP_IN = "[Timer]\nPersistent=true\n"


@dataclass(slots=True)
class TimerRuns:
    """What the agent knows about the runs of one timer."""

    name: str
    settings: Timer
    last_run: float = 0.0
    """The Unix time at which the last completed run began.

    It stays 0 unless `settings.catches_up`, which says that the timer makes up for missed runs.
    """
    is_triggered: bool = False
    """Whether the job is running and is expected to end, so that a move should wait for it."""
    was_interrupted: bool = False
    """Whether the latest run was stopped before its end."""

    def resume(self, recorded: float) -> None:
        """Set the stamp before the timer is started. Raises OSError.

        `recorded` is the last run that the cluster has stored. If it is 0, the timer has no earlier
        run to continue from. The stamp is then set to the current time, so that nothing is made up
        for.
        """
        # If the job is running here right now, the stamp is the start of that run, and must stay.
        is_in_tracked_run = self.is_triggered and self.last_run
        if not self.settings.catches_up or is_in_tracked_run:
            return
        self.last_run = max(recorded, self.last_run) if recorded else _rounded(time.time())
        self.was_interrupted = False
        STAMPS.mkdir(parents=True, exist_ok=True)
        self._path.touch()
        os.utime(self._path, (self.last_run, self.last_run))

    def stamp(self) -> float:
        """Return the start of the latest run, or 0 if that is unknown."""
        try:
            return _rounded(self._path.stat().st_mtime)
        except OSError:
            return 0.0

    def on_idle(self, stamp: float, *, is_waiting: bool) -> None:
        """Count the run that began at `stamp` as completed, now that the job is not running.

        If fleet stops the timer and its running job, as for a move, that run does not count, and
        the next machine repeats it. But someone may also stop only the job, and leave the timer
        active (`is_waiting`). That is taken to be on purpose, so the run counts as completed.
        """
        if is_waiting:
            self.was_interrupted = False
        if self.last_run and not self.was_interrupted:
            self.last_run = max(self.last_run, stamp)

    @property
    def _path(self) -> Path:
        return STAMPS / f"stamp-{self.name}"


def _rounded(seconds: float) -> float:
    """Round a time up to a millisecond.

    A time that was written to the stamp may be read back a fraction of a microsecond later. So one
    microsecond is subtracted first, or each round trip could add a millisecond.
    """
    return math.ceil(seconds * 1000 - 0.001) / 1000
