"""Decide the answer to a machine's update check.

`decide` asks three questions in turn. The first "no" is the reason for which the machine waits.

1. Which version is meant for the machine? Its owner's pin comes first, then an operator's order for
   this one machine, and then the version of its group's rollout.
2. May it have that version? The version must be signed and not halted, must not have failed on the
   machine, and the rollout's current stage must include the machine. If an update barrier is in
   between, the machine gets that first. The modules `refusals` and `turns` have these rules.
3. May it have the version now? The group's time windows and limits decide, in `pacing`.

An order skips the stage, earlier failures, and the third question.

A machine that fails the second question is tried with the group's earlier rollouts.

Nothing is changed here, so `decide` also serves to explain why a machine would wait.
"""

from __future__ import annotations

from typing import NamedTuple

from services.update_server.model import (
    BUSY,
    Group,
    MachineRecord,
    Package,
    Reason,
    Report,
    Rollout,
)
from services.update_server.model.settings import DEFAULT_INTERVAL
from services.update_server.policy import (
    architecture,
    halts,
    pacing,
    refusals,
    rollouts,
    shares,
    stages,
    turns,
)
from services.update_server.policy.catalog import is_newer
from services.update_server.policy.group_state import GroupState
from services.update_server.policy.pacing import QUEUED
from services.update_server.policy.rollouts import needs
from services.update_server.policy.waits import Wait

_QUEUED_INTERVAL = 5 * 60
_PACED = QUEUED | {Reason.WINDOW}
"""The reasons of a machine that may have a version, but not yet."""


class Decision(NamedTuple):
    """A package to install, a reason to wait, or both, which means "install, but do not reboot".

    Attributes:
        staged: whether the machine has installed the package already.
        order: a token for the operator's order or retry on which the package is given, such as
            `order-1798459200.0`. It is empty for an ordinary update.
        goal: the version that the machine is on its way to. The package may be a barrier before it.
    """

    package: Package | None = None
    wait: Wait | None = None
    staged: bool = False
    order: str = ""
    goal: str = ""


def decide(state: GroupState, machine: MachineRecord, report: Report, now: float) -> Decision:
    """Decide an update check. `state.usage` must not count this machine as busy."""
    if report.pin:
        return _decide_pinned(state, machine, report, now)
    if machine.ordered_version:
        return _decide_version(state, machine, report, machine.ordered_version, now)
    wanted = _rollout_version(state, machine, now)
    if isinstance(wanted, Wait):
        newest = Decision(wait=wanted)
    else:
        newest = _decide_version(state, machine, report, wanted, now)
        # A machine that had an error, and will try again at a known time, gets no older version.
        will_retry = newest.wait and newest.wait.reason is Reason.FAILED and newest.wait.until
        if will_retry or _may_have(state, machine, wanted, newest):
            return newest
    return _decide_fallback(state, machine, report, now) or newest


def _decide_fallback(
    state: GroupState, machine: MachineRecord, report: Report, now: float
) -> Decision | None:
    """Return the decision for the best of the `fallbacks` that the machine may have, if any."""
    for version in fallbacks(state, machine.version):
        # An older version comes from a finished downgrade, and needs no rollout that goes on.
        if is_newer(version, machine.version) and not _goes_on(state, machine, version):
            continue
        decision = _decide_version(state, machine, report, version, now)
        if _may_have(state, machine, version, decision):
            return decision
    return None


def _goes_on(state: GroupState, machine: MachineRecord, version: str) -> bool:
    """Return whether the replaced rollout of a version still gives that version to a machine.

    It does if it has reached 100 % of the machine's variant. Below that, it must still be free to
    widen, and somebody must have tried the version: either this machine was granted it before, or
    another machine has updated, or the rollout has left its first stage.
    """
    if state.is_proven(version, machine):
        return True
    rollout = state.earlier.get(version)
    if rollout is None or not state.may_widen(rollout):
        return False
    # No further machine should be the first to try a release that is out of date.
    has_widened = rollout.cleared is not None
    is_tried = rollout.succeeded > 0 or has_widened
    return is_tried or (version, machine.id) in state.participants


def fallbacks(state: GroupState, running: str) -> list[str]:
    """Return the versions for a machine that cannot have the rollout's, the best one first."""
    group = state.group
    rollout = state.rollout
    if rollout is None:
        return []
    versions = [
        v for v in reversed(group.earlier) if is_newer(v, running) and is_newer(rollout.version, v)
    ]
    # Suppose that the group was downgraded from 402.0.0 to 401.0.0 while this machine was off. If
    # that downgrade reached 100 % (`recalled`), the machine is still sent to 401.0.0.
    if (halt := group.halts.get(running)) and halt.recalled:
        versions.append(halt.back_to)
    return versions


def _may_have(state: GroupState, machine: MachineRecord, version: str, decision: Decision) -> bool:
    """Return whether a version fits a machine, which gets it now or when the limits allow."""
    if decision.wait and decision.wait.reason not in _PACED:
        return False
    source = state.catalog.source(state.group.channel)
    return architecture.has_build(state.catalog, source, version, machine.variant)


def _decide_pinned(
    state: GroupState, machine: MachineRecord, report: Report, now: float
) -> Decision:
    """Decide for a machine whose owner has pinned it to a version.

    The pinned version is first decided like any other, unless an operator has ordered a different
    one. For most clients, that is the answer.

    Strake's agent differs: it installs its pinned version from the repository by itself, and obeys
    only a halt. For example, it does not wait for the group's window, so that reason would be
    untrue. If the decision for such an agent is a wait, and its channel offers the pinned version,
    the wait is therefore chosen again:

    - If the pinned version or its next barrier is halted, the machine is told of the halt.
    - If the machine cannot install the version at all, the first reason stays. The version may lack
      its architecture, need an unusable barrier (`FLOOR`), or have been rolled back on it.
    - Otherwise the reason is `PINNED`.
    """
    pin = report.pin
    catalog = state.catalog
    pinned = Wait(Reason.PINNED, f"the machine is pinned to {pin}")
    if catalog.runs(machine.version, pin):
        return Decision(wait=pinned)
    decision = Decision(wait=pinned)
    if machine.ordered_version in (None, pin):
        decision = _decide_version(state, machine, report, pin, now)
    if decision.wait is None or not report.is_from_agent or catalog.refusal(report.channel, pin):
        return decision
    # Strake's agent can get the version from the repository.
    if report.staged == pin:
        return Decision(wait=Wait(Reason.PINNED, f"the machine's owner has installed {pin}"))
    step = catalog.next_step(report.channel, machine.version, pin)
    next_version = pin if isinstance(step, Wait) else step
    if halt := halts.wait(state.group, pin, next_version):
        return Decision(wait=halt)
    if decision.wait.reason in (Reason.ARCHITECTURE, Reason.FLOOR, Reason.ROLLED_BACK):
        return decision
    return Decision(wait=Wait(Reason.PINNED, f"{pinned.text}, and installs it by itself"))


def _decide_version(
    state: GroupState, machine: MachineRecord, report: Report, wanted: str, now: float
) -> Decision:
    """Decide whether a machine may have `wanted`, and may have it now (questions 2 and 3)."""
    source = report.channel or state.catalog.source(state.group.channel)
    package = _next_package(state, machine, report, source, wanted)
    if isinstance(package, Wait):
        return Decision(wait=package)
    version = package.version
    staged = pacing.is_staged(machine, report, version)
    no_files = refusals.files_wait(state, machine, source, version, staged=staged)
    rollout = state.rollout if state.rollout and state.rollout.version == wanted else None
    if machine.ordered_version:
        # An order overrides the pauses and stops that came before it, but not later ones.
        ordered_at = machine.ordered_at or 0.0
        wait = (
            refusals.halt_wait(state.group, rollout, wanted, version, since=ordered_at) or no_files
        )
        order = f"order-{machine.ordered_at}"
        return Decision(None if wait else package, wait, staged, order, wanted)

    retry_before = rollout.retry_before if rollout else 0.0
    if refusal := (
        refusals.exclusion(state.group, machine, report, wanted)
        or refusals.failure_wait(state.group, machine, report, version, retry_before, now)
        or refusals.earlier_rollback(
            machine, state.participants.get((wanted, machine.id)), retry_before
        )
        or refusals.halt_wait(state.group, rollout, wanted, version)
        or refusals.later_barrier_halt(state, source, wanted, version)
        or turns.turn_wait(state, rollout, machine, report, wanted, version, now)
        or no_files
    ):
        return Decision(wait=refusal, staged=staged)
    may_install, wait = pacing.pace(state, machine, report, version, now)
    # The agent installs a version that has failed on it only once for each new token. Such a
    # version gets this far only after an operator has allowed retries.
    order = f"retry-{retry_before}" if version in report.failed else ""
    return Decision(package if may_install else None, wait, staged, order, wanted)


def _next_package(
    state: GroupState, machine: MachineRecord, report: Report, source: str, wanted: str
) -> Package | Wait:
    """Return the package of a version or of its barrier, or why the machine can have neither."""
    catalog = state.catalog
    machine_architecture = architecture.named(machine.board, report.architecture)
    version = refusals.unusable(state, source, wanted) or catalog.next_step(
        source, machine.version, wanted
    )
    if isinstance(version, Wait):
        return version
    # The machine does not start if a barrier further on lacks its architecture.
    later = [barrier for barrier in catalog.barriers(source, wanted) if is_newer(barrier, version)]
    for next_version in (version, *later):
        if lacking := architecture.wait(catalog, source, next_version, machine_architecture):
            return lacking
    return architecture.package(catalog, source, version, machine_architecture, machine.board)


def poll_interval(group: Group, machine: MachineRecord, decision: Decision, now: float) -> int:
    """Return the seconds until a machine's next check, or 0 to leave that to the machine."""
    chosen = machine.interval or group.policy.interval
    seconds: float = chosen or DEFAULT_INTERVAL
    if machine.state in BUSY:
        # A machine that is updating checks three times before it would count as silent.
        seconds = min(seconds, group.policy.silence_timeout / 3)
    if decision.wait and decision.wait.reason in QUEUED:
        seconds = min(seconds, _QUEUED_INTERVAL)
    if decision.wait and decision.wait.until:
        # The wait has a known end, such as the opening of a window. Machines come back within half
        # a minute of that, spread by a hash of their IDs, so that no window is too short for them.
        spread = shares.place(machine.id, "") % 30
        seconds = min(seconds, decision.wait.until - now + 1 + spread)
    if chosen or seconds < DEFAULT_INTERVAL:
        return max(int(seconds), 1)
    return 0


def _rollout_version(state: GroupState, machine: MachineRecord, now: float) -> str | Wait:
    """Return the version of the group's rollout if the machine needs it, or else why not."""
    group = state.group
    rollout = state.rollout
    running = machine.version
    if rollout and needs(rollout, running):
        return rollout.version
    newest = state.catalog.head(group.channel)
    if newest is None and rollout is None:
        return Wait(Reason.NO_PACKAGE, f"channel {group.channel} has no version")
    if newest is not None and is_newer(newest, running):
        return refusals.max_version_wait(group, newest) or Wait(
            Reason.NO_ROLLOUT, f"{newest} is available, but the group has no rollout of it"
        )
    if rollout and is_newer(running, rollout.version):
        return Wait(Reason.UP_TO_DATE, f"{running} is newer than the group's {rollout.version}")
    return Wait(Reason.UP_TO_DATE, f"{running} is up to date", _end_of_soak(rollout, machine, now))


def _end_of_soak(rollout: Rollout | None, machine: MachineRecord, now: float) -> float | None:
    """Return when an updated machine should check again, or None if that does not matter.

    A stage passes only when its machines are heard from after the soak time. A machine that updated
    at 10:00, with a soak of an hour, is therefore asked back at 11:00, but never sooner than five
    minutes from now.
    """
    if rollout is None or rollout.state not in rollouts.SERVING:
        return None
    end = stages.end_of_soak(rollout, machine)
    return max(end, now + _QUEUED_INTERVAL) if end and end > now else None
