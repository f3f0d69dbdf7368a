"""What happens to a group when one rollout replaces another.

A replaced rollout goes on, so that frequent releases keep no machine waiting. A machine gets the
newest version whose stage includes it. A replaced rollout ends in these cases:

- It was stopped, cancelled or paused.
- The group is paused or limited to less than 100 % when the rollout is replaced. The operator may
  have done that because of this version.
- It is below 100 %, and either the new release is its hotfix or a newer rollout has reached 100 %.
- It is a downgrade below 100 %, or the group moves to an older version.

A stop, a cancellation or a pause halts the version in the group, and that outlasts the rollout. A
downgrade halts the versions that it leaves. The group also remembers the last plan, for the next
rollout that is given none.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import replace

from services.update_server.errors import ConflictError, InvalidError
from services.update_server.model import Group, Halt, Rollout, RolloutState, version_key
from services.update_server.policy import following, halts, rollouts
from services.update_server.policy.catalog import Catalog, is_newer

_MAX_COMPLETE = 50
"""The most earlier rollouts that are kept after they have reached 100 %."""
_MAX_STAGED = 200
"""The most earlier rollouts that are kept below 100 %."""
_MAX_UNTRIED = 5
"""A rollout in which no machine has updated is kept only while it is among this many newest."""


def retire(
    group: Group, rollout: Rollout, new: Rollout, earlier: Mapping[str, Rollout], now: float
) -> Group:
    """Return the group after `new` has replaced `rollout`, with the rollouts that still go on.

    `earlier` has the rollouts that were replaced before, by version.
    """
    group = rollouts.remember(group, rollout, now, current=False)
    version = rollout.version
    versions = set(group.earlier)
    if rollout.state in rollouts.SERVING:
        if rollout.plan.downgrade and rollout.percent >= 100:
            # Machines that still run a version which the downgrade left must go on being sent back.
            group = halts.recall(group, version)
        # An operator may have paused or limited the group because of this version.
        is_held = group.paused_at is not None or group.policy.percent < 100
        is_abandoned = rollout.plan.downgrade and rollout.percent < 100
        if not is_held and not is_abandoned and version not in group.halts:
            versions.add(version)
    known = {**earlier, version: rollout}
    ordered = [known[name] for name in sorted(versions & known.keys(), key=version_key)]
    return replace(group, earlier=_still_useful(ordered, new))


def _still_useful(earlier: list[Rollout], new: Rollout) -> tuple[str, ...]:
    """Return the versions of the replaced rollouts that go on. Both lists have the oldest first."""
    complete = [rollout for rollout in earlier if rollout.percent >= 100]
    partial = []
    for rollout in earlier:
        # A complete rollout counts as overtaken too, so that it is not listed twice.
        is_overtaken = bool(complete) and not is_newer(rollout.version, complete[-1].version)
        # A hotfix inherits the `cohort` of the release that it repairs.
        has_hotfix = new.cohort == (rollout.cohort or rollout.version)
        is_tried = rollout.succeeded > 0
        is_recent = rollout in earlier[-_MAX_UNTRIED:]
        if (is_tried or is_recent) and not is_overtaken and not has_hotfix:
            partial.append(rollout)
    return tuple(rollout.version for rollout in complete[-_MAX_COMPLETE:] + partial[-_MAX_STAGED:])


def adopt(catalog: Catalog, group: Group, rollout: Rollout) -> Group:
    """Return the group with `rollout` as its current one. The rollouts of newer versions end."""
    # An automatic rollout normally gets the group's `next_plan`. If it has another, the channel has
    # returned to an earlier version, and the rollout resumes the plan that this version had.
    # Neither that old plan nor a downgrade's plan may become the plan of the next rollouts.
    is_continued = rollout.created_by == following.AUTOMATIC and rollout.plan != group.next_plan
    return replace(
        group,
        rollout_id=rollout.id,
        followed=catalog.head(group.channel, group.policy.max_version),
        last_plan=group.last_plan if rollout.plan.downgrade or is_continued else rollout.plan,
        earlier=tuple(
            version for version in group.earlier if not is_newer(version, rollout.version)
        ),
    )


def default_version(catalog: Catalog, group: Group, current: Rollout | None) -> str:
    """Return the channel's version, for an operator who starts a rollout without naming one.

    A new rollout lifts its version's halt, which must not happen by accident. So if the channel's
    version is halted, and the group has been downgraded or has a rollout of another version, the
    operator has to name the version.

    Raises:
        InvalidError: the channel has no version.
        ConflictError: the version has to be named.
    """
    head = catalog.head(group.channel, group.policy.max_version)
    if head is None:
        raise InvalidError(
            f"channel {group.channel} has no version", "name a version, or set the channel's"
        )
    halt = group.halts.get(head)
    rolls_out_another = current is not None and current.version != head
    if halt and (halt.back_to or rolls_out_another):
        raise ConflictError(
            f"the channel's version {head} is halted in group {group.id}, which has left it",
            "name the version with --version",
        )
    return head


def choose(
    catalog: Catalog, group: Group, previous: Rollout | None, rollout: Rollout, had: Collection[str]
) -> Group:
    """Return a group in which an operator has started a rollout.

    The version's halt is lifted, unless the rollout still awaits approval. A replaced rollout of
    the same version ends, so that only the new plan decides which machines get the version.

    A downgrade halts the versions that the group leaves, but none that appears later. The channel
    may already have been set back to an older version, so `had` names the versions that the group
    rolled out or still runs.
    """
    group = replace(group, earlier=tuple(v for v in group.earlier if v != rollout.version))
    if rollout.state is not RolloutState.PENDING:
        group = halts.lift(group, rollout.version)
    if not rollout.plan.downgrade:
        return group
    source = catalog.source(group.channel)
    left_behind = {}
    # The newest version that the group has reached: in its channel, or by the previous rollout.
    newest = max(group.followed or "", previous.version if previous else "", key=version_key)
    for version, package in catalog.packages.items():
        # In an application without signed metadata, every version counts as part of the channel.
        in_channel = source in package.offers or not catalog.application.signed
        halt = group.halts.get(version)
        is_withdrawn = catalog.offer(source, version).withdrawn is not None
        was_reached = version in had or not is_newer(version, newest)
        is_left = halt is not None or is_withdrawn or was_reached
        if in_channel and is_left and is_newer(version, rollout.version):
            left_behind[version] = _halt_by_downgrade(version, halt, rollout)
    return halts.extend(group, left_behind)


def _halt_by_downgrade(version: str, halt: Halt | None, downgrade: Rollout) -> Halt:
    """Return the halt of a version that a downgrade leaves, with the downgrade's time and version.

    An earlier stop or cancellation keeps its cause. Any other version counts as cancelled.
    """
    if halt is None or halt.paused:
        halt = Halt(version, time=0, cancelled=True)
    return replace(halt, time=downgrade.created_at, back_to=downgrade.version, recalled=False)


def outlasts(group: Group, rollout: Rollout, version: str) -> bool:
    """Return whether a rollout stays in effect when the channel moves to `version`.

    It does if that is its own version. A downgrade also stays if the channel moves to a halted
    version, such as one that the downgrade has left.
    """
    return rollout.version == version or (rollout.plan.downgrade and version in group.halts)


def steered(group: Group, old: Rollout, new: Rollout) -> Group:
    """Return a group whose rollout an operator has changed.

    A reset, a resumption, or the approval of an operator's rollout lifts the version's halt. A stop
    or a cancellation adds one. A version that was stopped before (`note`) needs a reset.
    """
    approved = new.approved_by != old.approved_by and new.created_by != following.AUTOMATIC
    resumed = old.state is RolloutState.PAUSED and new.state is RolloutState.RUNNING
    if new.resets != old.resets or resumed or (approved and not new.note):
        return halts.lift(group, new.version)
    return rollouts.remember(group, new, new.halted_at or 0.0)


def restored(
    group: Group, rollout: Rollout | None, later: Group, now: float
) -> tuple[Group, Rollout | None]:
    """Return a backup's group and rollout, with the halts and the pause of the `later` group.

    `later` is the same group in the database that the backup replaces. A restore must not release a
    version that was stopped or held back after the backup was made.
    """
    group = halts.extend(replace(group, paused_at=later.paused_at or group.paused_at), later.halts)
    if rollout is None:
        return group, None
    rollout = rollouts.under_halt(group, rollout, now)
    if (later.rollout_id or 0) > rollout.id:
        # Another rollout has started since the backup, so the backup's rollout had been replaced.
        # Only the rollouts that still went on in the later group go on now. If the backup's rollout
        # is not among them, an operator may have held it back, so it is paused.
        known = {*group.earlier, rollout.version}
        group = replace(group, earlier=tuple(v for v in later.earlier if v in known))
        if rollout.state in rollouts.SERVING and rollout.version not in later.earlier:
            rollout = rollouts.pause(rollout, now)
    return group, rollout
