"""What operators set: a group's policy and a rollout's plan. All durations are in seconds."""

from __future__ import annotations

import datetime
import itertools
import re
import zoneinfo
from dataclasses import dataclass

from services.lib.machine.reboot_windows import WindowError, Windows, parse_window
from services.update_server.errors import InvalidError
from services.update_server.model.versions import is_version

MAX_PERIOD = 31 * 86400
DEFAULT_INTERVAL = 45 * 60
"""The mean time between the checks of a machine that is told nothing else."""
_AGENT_MIN_INTERVAL = 5
_MAX_DURATION = 366 * 86400
_MAX_COUNT = 1_000_000_000
_MAX_CANARIES = 200
_MAX_LABELS = 32
_LABEL = re.compile(r"[A-Za-z0-9][A-Za-z0-9._/-]{0,62}=[A-Za-z0-9._/:-]{1,63}")
_CANARY = re.compile(r"[!-+\--~]{1,255}")
"""Printable ASCII without spaces and commas."""
_DAYS = ("monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday")
_DAY_RANGE = re.compile(r"\s*([a-z]{3,})\s*-\s*([a-z]{3,})\s+(\S+)\s*", re.I | re.ASCII)

REPORTED_LABELS = ("zone", "oem", "board")
"""The attributes that a machine reports, and that a canary can name like a label: `zone=eu-1`."""


def require_range(name: str, value: float | None, lowest: float, highest: float) -> None:
    """Raise `InvalidError` if a value is set and is outside the range."""
    if value is not None and not lowest <= value <= highest:
        raise InvalidError(f"{name} is {value}, but must be between {lowest} and {highest}")


@dataclass(frozen=True, slots=True)
class Stage:
    """One step of a rollout.

    Attributes:
        percent: the share of the group's machines in this stage and the earlier ones together.
            A first stage of 0 has only the plan's canaries.
        success_percent: the share of the stage's machines that must run the version. In a group of
            200, a stage of 10 % has 20 machines, and 90 means that 18 must run it.
        soak: how long they must run it, before the next stage.
        confirm: whether the next stage also waits for an operator.
    """

    percent: float
    success_percent: float = 90
    soak: float = 3600
    confirm: bool = False

    def __post_init__(self) -> None:
        # 0 is valid too, for a stage of canaries. `or None` skips the check for it.
        require_range("a stage's percent", self.percent or None, 0.001, 100)
        require_range("success_percent", self.success_percent, 0, 100)
        require_range("soak", self.soak, 0, _MAX_DURATION)


@dataclass(frozen=True, slots=True)
class Ramp:
    """A linear rollout: the share grows once per `frame`, and reaches 100 % within `duration`."""

    duration: float
    frame: float = 60

    def __post_init__(self) -> None:
        require_range("a ramp's duration", self.duration, 1, _MAX_DURATION)
        require_range("a ramp's frame", self.frame, 1, self.duration)


@dataclass(frozen=True, slots=True)
class Plan:
    """How a rollout proceeds: in stages, as a ramp or, with neither, to all machines at once.

    An update can fail in three ways: the machine reports an error, it goes silent, or it boots the
    new version and rolls back. Only a rollback can *stop* a rollout, which lasts until an operator
    resets it. Other failures can put it *on hold*, which ends when the machines work again. Holds
    are judged for each variant (a flavor of x86-64, or another architecture).

    The two `stop_*` fields are the thresholds for both stops and holds:

    - If neither is set, the first rollback stops the rollout. A variant is on hold while at least
      three of its updates, and more than 5 % of them, have an error or a silent machine.
    - If a threshold is set, a rollback stops the rollout once the failures have reached it. With
      `stop_after_failures=3`, two errors and then a rollback stop the rollout, but three errors
      only put it on hold.

    Attributes:
        stop_after_failures: a threshold that is reached when this many updates have failed.
        stop_above_percent: one that is reached when more than this share of the updates has failed.
        downgrade: whether machines with a newer version also take this one.
        canaries: the machines that every stage includes. Each entry is an ID, an alias or a label
            `KEY=VALUE`, in which `*` stands for any text.
    """

    stages: tuple[Stage, ...] = ()
    ramp: Ramp | None = None
    stop_after_failures: int | None = None
    stop_above_percent: float | None = None
    downgrade: bool = False
    canaries: tuple[str, ...] = ()

    def __post_init__(self) -> None:
        if self.stages and self.ramp:
            raise InvalidError("a rollout has either stages or a ramp, not both")
        if any(
            earlier.percent >= later.percent for earlier, later in itertools.pairwise(self.stages)
        ):
            raise InvalidError(
                "each stage must have a higher percentage than the one before",
                "a stage includes the earlier ones, as in 1, 10, 100",
            )
        require_range("stop_after_failures", self.stop_after_failures, 1, _MAX_COUNT)
        require_range("stop_above_percent", self.stop_above_percent, 0, 100)
        if self.canaries and not self.stages:
            raise InvalidError("canaries need a plan with stages", "use stages such as 0, 100")
        if self.stages and not self.stages[0].percent and not self.canaries:
            raise InvalidError("a stage of 0 % has no machines", "name canaries, or raise it")
        require_range("the number of canaries", len(self.canaries), 0, _MAX_CANARIES)
        for canary in self.canaries:
            if not _CANARY.fullmatch(canary):
                raise InvalidError(
                    f"the canary {canary!r} is not a machine's ID, its alias or a label",
                    "use ASCII without spaces and commas, as in web-1, web-* or role=canary",
                )


@dataclass(frozen=True, slots=True)
class TimeWindow:
    """A daily or weekly window in locksmith's notation, such as `Thu 23:00` and `1h30m`.

    The start can also have a range of days, as in `Mon-Fri 09:00`.
    """

    start: str
    length: str

    def starts(self) -> list[str]:
        """Return the start once for each day of a range, which may wrap around the weekend.

        `Sun-Mon 09:00` gives `Sun 09:00` and `Mon 09:00`. Any other start is returned as it is.
        """
        if match := _DAY_RANGE.fullmatch(self.start):
            first_day, last_day, time = match.groups()
            day_numbers = [
                number
                for name in (first_day, last_day)
                for number, day in enumerate(_DAYS)
                if day.startswith(name.lower())
            ]
            if len(day_numbers) == 2:  # Both names are days.
                first, last = day_numbers
                day_count = (last - first) % 7 + 1
                days = range(first, first + day_count)
                return [f"{_DAYS[day % 7][:3].title()} {time}" for day in days]
        return [self.start]


@dataclass(frozen=True, slots=True)
class Policy:
    """The rules of a group, which hold for all of its rollouts. A limit of None is no limit.

    Attributes:
        follow: whether a new version in the channel starts a rollout by itself.
        plan: the plan of such rollouts. None means that of the group's last forward rollout.
        require_approval: whether a second person must approve each rollout.
        percent: the highest share of machines that any rollout reaches.
        max_version: the highest version that machines are given.
        max_concurrent: the most machines that update at once.
        max_per_period: the most machines that start to update within any `period`.
        max_per_zone: the most machines of one zone that update at once.
        max_zones: the most zones in which machines update at once.
        windows: the times at which machines update, in `timezone`. Empty means always.
        download_early: whether machines download outside the windows, and reboot within them.
        hold_reboots: whether machines download, and reboot only once this is turned off.
        oem_blacklist: the OEMs whose machines get no updates.
        silence_timeout: how long a machine may be silent before it counts as not heard from.
        retry_after: how long a machine waits after an error. None means until a reset.
        interval: the time between a machine's checks. None leaves it to the machine.
    """

    follow: bool = True
    plan: Plan | None = None
    require_approval: bool = False
    percent: float = 100
    max_version: str | None = None
    max_concurrent: int | None = None
    max_per_period: int | None = None
    period: float = 3600
    max_per_zone: int | None = None
    max_zones: int | None = None
    windows: tuple[TimeWindow, ...] = ()
    timezone: str = "UTC"
    download_early: bool = False
    hold_reboots: bool = False
    oem_blacklist: tuple[str, ...] = ()
    silence_timeout: float = 3600
    retry_after: float | None = 3600
    interval: int | None = None

    def __post_init__(self) -> None:
        require_range("percent", self.percent, 0, 100)
        for name in ("max_concurrent", "max_per_period", "max_per_zone", "max_zones"):
            require_range(name, getattr(self, name), 1, _MAX_COUNT)
        require_range("period", self.period, 1, MAX_PERIOD)
        require_range("silence_timeout", self.silence_timeout, 1, _MAX_DURATION)
        require_range("retry_after", self.retry_after, 0, _MAX_DURATION)
        require_interval(self.interval)
        if self.max_version is not None and not is_version(self.max_version):
            raise InvalidError(f"max_version {self.max_version!r} is not a version such as 1.2.3")
        self.parsed_windows()  # Raises if a window or the time zone is not valid.

    def parsed_windows(self) -> Windows:
        """Return the windows in the group's time zone."""
        try:
            zone = zoneinfo.ZoneInfo(self.timezone) if self.timezone != "UTC" else datetime.UTC
        except (KeyError, ValueError, OSError) as error:
            raise InvalidError(
                f"{self.timezone!r} is not a time zone", "use a name such as Europe/Berlin"
            ) from error
        try:
            pairs = ((start, window.length) for window in self.windows for start in window.starts())
            return Windows(tuple(parse_window(start, length, zone) for start, length in pairs))
        except WindowError as error:
            raise InvalidError(f"invalid window: {error.message}", error.hint) from error


def require_interval(interval: int | None) -> None:
    """Raise `InvalidError` unless machines can be told to check every `interval` seconds."""
    require_range("interval", interval, 1, 4 * 3600)


def interval_warning(interval: int | None) -> str:
    """Return a warning if the update agent cannot follow an interval, or "" if it can.

    The warning says what the agent does instead. The interval is valid all the same, because other
    Omaha clients may follow it.
    """
    if interval is not None and interval > DEFAULT_INTERVAL:
        return (
            "the update agent still checks about every 45 minutes, because the server can only"
            " shorten its interval"
        )
    if interval is not None and interval < _AGENT_MIN_INTERVAL:
        return f"the update agent checks at most every {_AGENT_MIN_INTERVAL} seconds"
    return ""


def format_labels(labels: dict[str, str]) -> str:
    """Return labels as a machine's record holds them. Raises InvalidError."""
    require_range("the number of labels", len(labels), 0, _MAX_LABELS)
    for key, value in labels.items():
        if key.lower() in REPORTED_LABELS:
            raise InvalidError(f"{key} cannot be a label, because machines report it")
        label = f"{key}={value}"
        if not _LABEL.fullmatch(label):
            raise InvalidError(
                f"{label!r} is not a label",
                "write KEY=VALUE, each with up to 63 letters, digits and characters of ._/-",
            )
    return ",".join(f"{key}={value}" for key, value in sorted(labels.items()))


def parse_labels(text: str) -> dict[str, str]:
    """Return the labels in a machine's record."""
    return dict(pair.split("=", 1) for pair in text.split(",") if pair)
