"""What a group's limits and time windows still allow.

The module `pacing` calls the `*_wait` functions when a machine checks for an update. Each returns
a `Wait`, the reason why the machine may not go on yet, or None if nothing stands in its way.
"""

from __future__ import annotations

import datetime
import functools
from collections import Counter
from dataclasses import dataclass, field

from services.lib.cli.durations import format_age
from services.lib.text.plural import counted
from services.update_server.model import Policy, Reason
from services.update_server.policy.waits import Wait, moment

REASONS = {Reason.MAX_CONCURRENT, Reason.MAX_PER_PERIOD, Reason.MAX_PER_ZONE, Reason.MAX_ZONES}


@dataclass(slots=True)
class Usage:
    """How much of its limits a group uses.

    Downloads and reboots are counted separately. With a limit of 10 per hour, 100 machines may have
    downloaded an update while the group held their reboots. Once the reboots are allowed, they too
    happen at 10 per hour.

    Attributes:
        busy: the machines that are updating, by zone.
        downloads: the downloads that were granted within the last period.
        reboots: the reboots that were granted within the last period.
    """

    busy: Counter[str] = field(default_factory=Counter)
    downloads: int = 0
    reboots: int = 0


def slot_wait(policy: Policy, usage: Usage, zone: str) -> Wait | None:
    """Return why one more machine of `zone` cannot be updating now, or None."""
    if policy.max_concurrent is not None and usage.busy.total() >= policy.max_concurrent:
        most = counted(policy.max_concurrent, "machine")
        return Wait(Reason.MAX_CONCURRENT, f"the limit of {most} updating at once is reached")
    if policy.max_per_zone is not None and usage.busy[zone] >= policy.max_per_zone:
        most = counted(policy.max_per_zone, "machine")
        where = _zone_name(zone)
        return Wait(
            Reason.MAX_PER_ZONE, f"the limit of {most} updating at once in zone {where} is reached"
        )
    # The limit on zones only keeps a further zone from starting.
    if policy.max_zones is not None and usage.busy[zone] <= 0:
        active = sorted(name for name, machines in usage.busy.items() if machines > 0)
        if len(active) >= policy.max_zones:
            most = counted(policy.max_zones, "zone")
            names = ", ".join(map(_zone_name, active[:5]))
            return Wait(Reason.MAX_ZONES, f"only {most} may update at once, and now it is {names}")
    return None


def period_wait(policy: Policy, used: int) -> Wait | None:
    """Return a wait if `used` has reached the limit per period."""
    if policy.max_per_period is None or used < policy.max_per_period:
        return None
    most = counted(policy.max_per_period, "update")
    period = format_age(policy.period, prose=True)
    return Wait(Reason.MAX_PER_PERIOD, f"the limit of {most} per {period} is reached")


def window_wait(policy: Policy, now: float) -> Wait | None:
    """Return a wait if the group has windows and none is open."""
    # Windows open on whole minutes, so one answer serves all checks within a second.
    return _window_wait(policy, int(now)) if policy.windows else None


@functools.lru_cache(maxsize=256)
def _window_wait(policy: Policy, second: int) -> Wait | None:
    now = datetime.datetime.fromtimestamp(second, datetime.UTC)
    opens = policy.parsed_windows().next_open(now).timestamp()
    if opens <= second:
        return None
    return Wait(Reason.WINDOW, f"the group's next update window opens at {moment(opens)}", opens)


def _zone_name(zone: str) -> str:
    return zone or "(none)"
