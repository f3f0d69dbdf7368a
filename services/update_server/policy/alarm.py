"""The one alarm about a group's machines, which does not depend on the state of any rollout.

It names the machines that run a withdrawn or halted version, and those that have waited a day for a
newer one. While a rollout moves as its plan says, only the machines whose update has failed count
as waiting.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator

from services.update_server.model import Alarm, AlarmCause, RolloutState, version_key
from services.update_server.policy.catalog import is_newer
from services.update_server.policy.group_state import GroupState
from services.update_server.policy.machine_counts import DAY
from services.update_server.policy.refusals import max_version_wait

_MAX_VERSIONS = 50
"""The most outdated versions that a group keeps track of. Machines can report any text as one."""


def _fault(state: GroupState, version: str) -> tuple[AlarmCause, str] | None:
    """Return why no machine should run a version, or None."""
    catalog = state.catalog
    source = state.catalog.source(state.group.channel)
    why = catalog.offer(source, version).withdrawn if version in catalog.packages else None
    if why is not None:
        return AlarmCause.WITHDRAWN, f"{version} was withdrawn ({why})"
    if (halt := state.group.halts.get(version)) and not halt.paused:
        return AlarmCause.HALTED, f"{version} is halted"
    return None


def _newest(state: GroupState) -> str:
    """Return the newest version that the group's machines should get, or ""."""
    group = state.group
    catalog = state.catalog
    versions = {catalog.head(group.channel, group.policy.max_version), *group.earlier}
    versions.add(state.rollout.version if state.rollout else None)
    allowed = (v for v in versions if v and not _fault(state, v) and not max_version_wait(group, v))
    return max(allowed, key=version_key, default="")


def outdated_since(state: GroupState, versions: Counter[str], now: float) -> dict[str, float]:
    """Return the new value of `Group.outdated_since`, from the group's counts by version."""
    newest = _newest(state)
    known = state.group.outdated_since
    outdated = [v for v, _ in versions.most_common() if newest and is_newer(newest, v)]
    return {version: min(known.get(version, now), now) for version in outdated[:_MAX_VERSIONS]}


def suspects(state: GroupState, versions: Counter[str], now: float) -> Iterator[Alarm]:
    """Yield the possible alarms.

    Each text breaks off after "on". The store finds the alarm's machines, and appends words such as
    "2 machines: web-1, web-2".
    """
    for version in sorted(versions, key=version_key):
        if fault := _fault(state, version):
            cause, text = fault
            yield Alarm(cause, (version,), f"{text}, and still runs on")
    waiting = [v for v, since in state.group.outdated_since.items() if now - since >= DAY]
    if late := sorted(v for v in waiting if not _fault(state, v)):
        text = f"{_newest(state)} is available, and an update is more than a day late on"
        yield Alarm(AlarmCause.OUTDATED, tuple(late), text)


def is_on_plan(state: GroupState) -> bool:
    """Return whether the group's rollout is running and has not stalled."""
    rollout = state.rollout
    return rollout is not None and rollout.state is RolloutState.RUNNING and not rollout.stalled_at
