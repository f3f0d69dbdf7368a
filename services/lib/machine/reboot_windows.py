"""Reboot windows as in locksmith: daily or weekly, in a given time zone.

The start is a wall-clock time, and the length is elapsed time. If a daylight saving change skips
the start time, the window starts later by the skipped amount. If the start time occurs twice, the
first occurrence counts.
"""

from __future__ import annotations

import datetime
import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import NamedTuple

from services.lib.cli.durations import parse_duration
from services.lib.errors import StrakeError
from services.lib.text.gotext import GoError

_DAYS = ("monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday")
_TIME = re.compile(r"(\d{1,2}):(\d{1,2})", re.ASCII)
_DAY = datetime.timedelta(days=1)
_MIN_LENGTH = datetime.timedelta(minutes=1)
"""Minimum length, so that a timer that fires slightly late still finds the window open."""


class WindowError(StrakeError):
    """A reboot window is invalid."""


class Period(NamedTuple):
    """A stretch of time in which reboots are allowed. It does not include `end`."""

    start: datetime.datetime
    end: datetime.datetime


@dataclass(frozen=True, slots=True)
class Window:
    """A reboot window, weekly on `weekday` (Monday is 0) or daily if `weekday` is None."""

    time: datetime.time
    length: datetime.timedelta
    zone: datetime.tzinfo
    weekday: int | None = None

    def next_open(self, now: datetime.datetime) -> datetime.datetime:
        """Return `now` if the window is open, or else the start of the next window."""
        return max(self.period(now).start, now)

    def period(self, now: datetime.datetime) -> Period:
        """Return the period that contains `now`, or else the next one."""
        return _period(self.occurrences(now), now)

    def occurrences(self, now: datetime.datetime) -> Iterator[Period]:
        """Yield the window's occurrences from more than a week before `now` to two weeks after."""
        today = now.astimezone(self.zone).date()
        for day in (today + _DAY * distance for distance in range(-8, 16)):
            if self.weekday in (None, day.weekday()):
                start = datetime.datetime.combine(day, self.time, self.zone)
                start = start.astimezone(datetime.UTC)
                yield Period(start, start + self.length)

    def __str__(self) -> str:
        day = "" if self.weekday is None else f"{_DAYS[self.weekday].capitalize()} "
        minutes = int(self.length.total_seconds()) // 60
        return f"{day}{self.time:%H:%M} ({self.zone}), for {minutes // 60}:{minutes % 60:02} h"


@dataclass(frozen=True, slots=True)
class Windows:
    """One or more windows, as in Zincati. A reboot is allowed while any of them is open."""

    windows: tuple[Window, ...]

    def next_open(self, now: datetime.datetime) -> datetime.datetime:
        """Return `now` if a window is open, or else the start of the next window."""
        return max(self.period(now).start, now)

    def period(self, now: datetime.datetime) -> Period:
        """Return the period that contains `now`, or else the next one."""
        occurrences = (period for window in self.windows for period in window.occurrences(now))
        return _period(occurrences, now)

    def __str__(self) -> str:
        return "; ".join(map(str, self.windows))


def _period(occurrences: Iterable[Period], now: datetime.datetime) -> Period:
    """Join the occurrences that touch or overlap, and return the first that ends after `now`."""
    joined: list[Period] = []
    for start, end in sorted(occurrences):
        if joined and start <= joined[-1].end:
            joined[-1] = Period(joined[-1].start, max(end, joined[-1].end))
        else:
            joined.append(Period(start, end))
    return next(period for period in joined if period.end > now)


def parse_window(start: str, length: str, zone: datetime.tzinfo) -> Window:
    """Parse locksmith's settings: a start like `Thu 23:00` or `23:00`, and a length like `1h30m`.

    Raises:
        WindowError: the start or the length is malformed.
    """
    weekday, time = _start(start)
    try:
        seconds = parse_duration(length)
    except GoError as error:
        raise WindowError(
            f"length {length!r}: {error}", 'use a duration such as "1h30m"'
        ) from error
    max_length = _DAY if weekday is None else 7 * _DAY
    span = datetime.timedelta(seconds=min(seconds, max_length.total_seconds()))
    return Window(time, max(span, _MIN_LENGTH), zone, weekday)


def _weekday(word: str) -> int | None:
    """Return the number of the day whose name begins with `word`, of at least three letters."""
    if len(word) < 3:
        return None
    return next((day for day, name in enumerate(_DAYS) if name.startswith(word.lower())), None)


def _start(text: str) -> tuple[int | None, datetime.time]:
    *days, clock = text.split() or [""]
    match = _TIME.fullmatch(clock)
    weekday = _weekday(days[0]) if len(days) == 1 else None
    has_unknown_day = days and weekday is None
    if match and not has_unknown_day:
        hour, minute = map(int, match.groups())
        if hour < 24 and minute < 60:
            return weekday, datetime.time(hour, minute)
    raise WindowError(
        f"start {text!r} is not a valid time", 'use a time such as "14:00" or "Thu 23:00"'
    )
