"""Read the settings of a systemd timer that matter when fleet moves it to another machine.

A run can fall due after the timer has stopped on one machine, and before it starts on the next. The
timer *catches up* if the new machine then makes up for that run. Only a timer with `OnCalendar=`
and `Persistent=true` does so.

If the file does not set `Persistent=`, fleet adds `Persistent=true`. It does not add that to a
timer with an interval such as `OnBootSec=`, because systemd skips such intervals in a persistent
timer that has run before.

For example, a timer with only `OnCalendar=daily` catches up. A timer with both `OnCalendar=daily`
and `OnBootSec=5min` does not, unless its own file says `Persistent=true`.
"""

from __future__ import annotations

from functools import lru_cache
from typing import NamedTuple

from services.fleet.unit.errors import UnitError
from services.fleet.unit.names import check_name
from services.fleet.unit.quantities import TRUE_VALUES
from services.fleet.unit.service import setting
from services.fleet.unit.text import parse

_INTERVALS = ("OnActiveSec", "OnBootSec", "OnStartupSec", "OnUnitActiveSec", "OnUnitInactiveSec")


class Timer(NamedTuple):
    """The settings of a timer that matter when it moves."""

    job: str
    """The name of the unit that it starts."""
    is_persistent: bool
    """Whether its own file says `Persistent=true`."""
    catches_up: bool
    """Whether a run that falls due between two machines is made up for."""


def is_timer(name: str) -> bool:
    return name.endswith(".timer")


@lru_cache(1024)
def read(name: str, contents: str) -> Timer:
    """Return the settings of a timer. A file that cannot be parsed has the defaults."""
    default_job = f"{name.removesuffix('.timer')}.service"
    try:
        options = parse(contents)
        job = check_name(name).expand(setting(options, "Unit", "Timer"))
    except UnitError:
        return Timer(default_job, is_persistent=False, catches_up=False)
    persistent = setting(options, "Persistent", "Timer").lower()
    is_persistent = persistent in TRUE_VALUES
    has_interval = any(setting(options, key, "Timer") for key in _INTERVALS)
    fleet_adds_persistent = not persistent and not has_interval
    has_calendar = bool(setting(options, "OnCalendar", "Timer"))
    catches_up = has_calendar and (is_persistent or fleet_adds_persistent)
    return Timer(job or default_job, is_persistent, catches_up)
