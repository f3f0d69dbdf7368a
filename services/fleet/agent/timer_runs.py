"""A timer's runs, counted so that the timer can go on from them on another machine.

systemd sets the time of the file `stamp-NAME` whenever a persistent timer starts its job. When such
a timer is started, it runs the job at once if a due time has passed since then. So fleet makes
calendar timers persistent, reports the stamp once the run has ended, and sets it before a start.

For example, a job that is due every minute starts on A at 12:00:00 and ends at 12:00:20. A then
reports 12:00:00. The timer stops on A at 12:00:59, and starts on B at 12:01:02 with that stamp, so
B makes up for 12:01:00. Had A failed at 12:00:10, B would have got 11:59:00 and repeated the run.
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
    """The start of the last completed run. It is 0 for a timer that does not catch up."""
    is_triggered: bool = False
    """Whether a run is in progress that is worth waiting for."""
    was_interrupted: bool = False
    """Whether the latest run was stopped before its end."""

    def resume(self, recorded: float) -> None:
        """Prepare a start that goes on from the cluster's record, if there is one.

        Raises OSError.
        """
        if not self.settings.catches_up or (self.is_triggered and self.last_run):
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
        """Count the run that began at `stamp`, since the job is not running.

        A run that was stopped while the timer `is_waiting` counts too, because someone meant that.
        """
        self.was_interrupted &= not is_waiting
        if self.last_run and not self.was_interrupted:
            self.last_run = max(self.last_run, stamp)

    @property
    def _path(self) -> Path:
        return STAMPS / f"stamp-{self.name}"


def _rounded(seconds: float) -> float:
    """Round up to a millisecond, ignoring what a file's time loses as a float."""
    return math.ceil(seconds * 1000 - 0.001) / 1000
