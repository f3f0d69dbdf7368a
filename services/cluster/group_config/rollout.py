"""The rollout: a state machine that turns a snapshot and the time into transactions.

A *layer* is one revision of one group's config. A *target* tells a machine which layers to run.
The states of a machine:

    live          while its fleetd holds a lease
    ordered       while it has a target that it has not taken yet
    unresponsive  if it did not take its target in time, so that the target was withdrawn
    passed over   if it is unresponsive, or has postponed its target, as during a reboot
    stuck         if it has failed with a target that was not a trial (see below)

Machines change one at a time, and the machine that is changing has the turn. The turn goes to

1. a machine that runs a revision that has since failed, so that it goes back, or else
2. a machine that has missed a good revision, as while it was down, or else
3. the next machine that has yet to get a pending revision. This is called a *trial*.

Only a failed trial marks the revision as failed. A machine gets a pending revision only in a trial,
so a failed revision reaches no further machine. A machine that joins or leaves a group needs no
turn, because it gets only good revisions.

For example, A, B and C run revision 1, and revision 2 is set. A applies it in a trial. B's trial
fails, so B reverts by itself, and revision 2 is marked as failed. A then gets the turn to go back
to revision 1, and C is never touched.

All decisions follow from the snapshot, and each transaction requires the keys that it depends on to
be unchanged. A new leader therefore continues where the last one stopped. Only its timeouts start
again.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from typing import NamedTuple

from services.cluster.group_config import history, keys
from services.cluster.group_config.history import History, Outcome, Revision
from services.cluster.group_config.model import Layer, State, Target, Turn
from services.cluster.group_config.snapshot import (
    OVERRIDES,
    Node,
    Snapshot,
    awaits,
    in_order,
)
from services.cluster.group_config.timers import Timers
from services.fleet.registry import Change
from services.lib.runtime.retry import Backoff

ANSWER_S = 30.0
"""A machine that has not taken its target after this long is passed over."""
SILENCE_S = 30.0
"""A machine that is applying a config may be down for this long, as when fleetd restarts."""
APPLY_S = 20 * 60.0
"""The limit for applying a target. It exceeds the machine's own timeouts."""
DOWN_S = 10.0
"""A rollout does not end without a machine that has been down for less than this."""
FORGET_S = 7 * 86400.0
"""A machine's keys are deleted after it has been down for this long. It can write them again."""
RETRY_S, MAX_RETRY_S = 5.0, 300.0
"""The delay before a machine that was passed over gets its target again. It doubles each time."""
MAX_RETRIES = 3
"""A rollout ends without a machine that has postponed its target this many more times."""
_MAX_REASON = 500


class _Order(NamedTuple):
    node: Node
    layers: tuple[Layer, ...]
    trial: History | None = None
    """The group whose pending revision is among the layers for the first time."""


@dataclass
class _Survey:
    """What one step has found out about the machines."""

    nodes: list[Node]
    expected: list[Node] = field(default_factory=list)
    """The machines that a rollout waits for, if they lack its revision; see `_is_expected`."""
    ready: list[Node] = field(default_factory=list)
    """Those that can take a target now, in the order in which they get the turn."""
    behind: list[_Order] = field(default_factory=list)
    """The orders that wait for the turn, apart from trials."""
    immediate: dict[str, _Order] = field(default_factory=dict)
    """The orders that need no turn, by machine."""


class Rollout:
    """One leader's term. After `step`, call it again on a change, or at `timers.deadline`."""

    def __init__(self, snapshot: Snapshot, leader: str = "") -> None:
        self.timers = Timers()
        self._snapshot = snapshot
        self._leader = leader
        self._retries: dict[str, tuple[int, int]] = {}
        """For each machine that was passed over: the etcd revision of its `live` key, and how often
        it has been given a target again. The count starts again when that revision changes, which
        means that the machine's fleetd has registered again."""

    def step(self, now: float) -> list[Change]:
        """Return the transactions that are due. `now` is in seconds, on a monotonic clock."""
        self.timers.begin_step(now)
        snapshot = self._snapshot
        nodes = self._snapshot.nodes()
        # A machine that has a status but is not among the nodes has been evicted.
        changes = [self._forget(machine) for machine in snapshot.statuses if machine not in nodes]
        survey = _Survey(list(nodes.values()))
        for node in nodes.values():
            if self._is_expected(node):
                survey.expected.append(node)
            if not node.live and self.timers.expired(FORGET_S, "down", node.id):
                changes.append(self._forget(node.id))
            elif node.ordered:
                changes += self._withdraw_if_ignored(node)
            elif self._is_ready(node):
                survey.ready.append(node)
        survey.ready.sort(key=self._position)
        self._add_orders(survey)
        # The machine that has or gets the turn must not get a second target in the same step, so
        # it is removed from `immediate`.
        if snapshot.turn:
            changes += self._end_turn(snapshot.turn, nodes.get(snapshot.turn.machine))
            survey.immediate.pop(snapshot.turn.machine, None)
        elif finished := list(self._finish(survey)):
            changes += finished
        elif queue := [*survey.behind, *self._trials(survey)]:
            # Take the first order in the queue, but prefer a machine that was not passed over.
            order = min(queue, key=lambda queued: queued.node.passed_over)
            changes.append(self._give(order, turn=True))
            survey.immediate.pop(order.node.id, None)
        return changes + [self._give(order, turn=False) for order in survey.immediate.values()]

    def _add_orders(self, survey: _Survey) -> None:
        """Add to `survey` the orders for its ready machines, apart from trials."""
        for node in survey.ready:
            # `wanted` returns the layers that a machine should run, apart from trials. A machine
            # that has already failed with exactly those layers has given up, and gets no order.
            if self._snapshot.has_given_up(node):
                continue
            order = _Order(node, self._snapshot.wanted(node))
            if self._needs_no_turn(node, order.layers):
                survey.immediate[node.id] = order
            elif order.layers != node.status.layers:
                survey.behind.append(order)

    # Machines

    def _is_ready(self, node: Node) -> bool:
        """Return whether a machine can be given a target now."""
        if not node.live or node.busy or node.status.state is State.UNSUPPORTED:
            return False
        if not node.passed_over:
            self._retries.pop(node.id, None)
            return True
        target_revision = self._snapshot.revision(keys.TARGETS + node.id)
        has_registered_since = self._snapshot.revision(keys.LIVE + node.id) >= target_revision
        # A fleetd that has ignored a target will probably ignore the next one too, and hold up the
        # other machines for `ANSWER_S` again. So it waits longer, unless it has registered again.
        first_delay = 2 * ANSWER_S if node.unresponsive and not has_registered_since else RETRY_S
        delay = Backoff(first_delay, MAX_RETRY_S).delay(self._retried(node) + 1)
        return self.timers.expired(delay, "resting", node.id, target_revision)

    def _is_expected(self, node: Node) -> bool:
        """Return whether a rollout should wait for a machine instead of ending without it."""
        if node.status.state is State.UNSUPPORTED:
            return False
        if not node.live:
            return not self.timers.expired(DOWN_S, "down", node.id)
        if node.status.state is State.APPLYING:
            return not self._is_overdue(node)
        return not (node.stuck or node.unresponsive or self._retried(node) >= MAX_RETRIES)

    def _is_overdue(self, node: Node) -> bool:
        return self.timers.expired(APPLY_S, "applying", node.id, node.status.serial)

    def _retried(self, node: Node) -> int:
        """Return how often in a row a machine was passed over since its fleetd has registered."""
        registration, count = self._retries.get(node.id, (0, 0))
        return count if registration == self._snapshot.revision(keys.LIVE + node.id) else 0

    def _position(self, node: Node) -> tuple[bool, ...]:
        """Return the sort key for turns, in which False comes first.

        Machines that were passed over come after all others. Apart from that, the machines with a
        failed revision come first, and then those with a revision that was superseded during its
        rollout. The members of etcd come late and the leader last, because the cluster depends on
        them.
        """
        outcomes = set(map(self._snapshot.outcome, node.status.layers))
        return (
            node.passed_over,
            Outcome.FAILED not in outcomes,
            Outcome.SUPERSEDED not in outcomes,
            node.is_member,
            node.id == self._leader,
        )

    def _needs_no_turn(self, node: Node, wanted: tuple[Layer, ...]) -> bool:
        """Return whether a machine is new, or has joined or left a group."""
        if node.status.state is State.IDLE:
            return True  # It waits for a target, even an empty one, before it starts units.
        present_groups = {layer.group for layer in node.status.layers}
        wanted_groups = {layer.group for layer in wanted}
        for group in wanted_groups - present_groups:
            last = self._snapshot.history(group).revisions[-1]
            # A revision without a digest removes the group's config. Suppose that A has applied
            # such a removal, which then fails on B. A gets the config back, and so gains a layer.
            # But A has not joined the group, and waits for its turn.
            is_failed_removal = not last.digest and last.outcome is Outcome.FAILED
            if not is_failed_removal:
                return True
        return any(not node.belongs_to(group) for group in present_groups - wanted_groups)

    def _give(self, order: _Order, *, turn: bool) -> Change:
        """Build the transaction that gives a machine a target, and possibly the turn."""
        node, layers, trial = order
        if node.passed_over:
            registration = self._snapshot.revision(keys.LIVE + node.id)
            self._retries[node.id] = registration, self._retried(node) + 1
        serial = max(node.status.serial, node.target.serial if node.target else 0) + 1
        puts = [(keys.TARGETS + node.id, keys.encode_target(Target(serial, layers)))]
        guarded_keys = [prefix + node.id for prefix in (keys.TARGETS, keys.STATUSES, OVERRIDES)]
        record = Turn(node.id, serial)
        if trial and trial.pending:
            record = Turn(node.id, serial, trial.group, trial.pending.number)
            guarded_keys.append(keys.GROUPS + trial.group)
            # If etcd was emptied or restored, the history may lack the revision that the machine
            # runs. Record that layer, so that the machine can go back to it if the rollout fails.
            if (own := node.layer(trial.group)) and trial.has_lost(own):
                noted = replace(trial, lost={**trial.lost, node.id: own})
                puts.append((keys.GROUPS + trial.group, history.encode(noted)))
        if turn:
            guarded_keys.append(keys.TURN)
            puts.append((keys.TURN, keys.encode_turn(record)))
        return Change(self._snapshot.unchanged(*guarded_keys), tuple(puts))

    def _withdraw_if_ignored(self, node: Node) -> Iterator[Change]:
        """Delete the target of a machine that is down, or withdraw one not taken in time."""
        target = keys.TARGETS + node.id
        status = keys.STATUSES + node.id
        if not node.live:
            yield Change(self._snapshot.unchanged(target, status), deletes=(target,))
        elif self.timers.expired(ANSWER_S, "ordered", self._snapshot.unchanged(target)):
            withdrawn = keys.encode_target(Target(serial=0))  # Serial 0 marks a withdrawn target.
            yield Change(self._snapshot.unchanged(target, status), puts=((target, withdrawn),))

    def _forget(self, machine: str) -> Change:
        self._retries.pop(machine, None)
        names = tuple(prefix + machine for prefix in (keys.TARGETS, keys.STATUSES, keys.LIVE))
        return Change(self._snapshot.unchanged(*names), deletes=names)

    # Turns

    def _end_turn(self, turn: Turn, node: Node | None) -> Iterator[Change]:
        """End the turn if its machine has answered, has been passed over, or is overdue.

        If the turn was a trial, and the machine has failed or `_why_lost` gives it up, also mark
        the revision as failed. The machine's target is then deleted, so that it does not count as
        stuck.
        """
        reason = ""
        if node and node.ordered:  # It has not taken the target yet.
            return
        if node and node.status.serial == turn.serial:
            if node.status.state is State.FAILED:
                reason = node.status.detail or "the machine gave no reason"
            elif node.status.state is State.APPLYING:
                reason = self._why_lost(node)
                if not reason:  # It is still applying the target.
                    return
        guarded_keys = (keys.TURN, keys.STATUSES + turn.machine, keys.TARGETS + turn.machine)
        # `reason` is empty unless the machine has failed, and `turn.group` unless it was a trial.
        if not (node and reason and turn.group):
            yield Change(self._snapshot.unchanged(*guarded_keys), deletes=(keys.TURN,))
            return
        key = keys.GROUPS + turn.group
        puts = tuple((key, history.encode(stored)) for stored in self._failed(turn, node, reason))
        deletes = keys.TURN, keys.TARGETS + node.id
        yield Change(self._snapshot.unchanged(*guarded_keys, key), puts, deletes)

    def _failed(self, turn: Turn, node: Node, reason: str) -> Iterator[History]:
        """Yield the group's history with the trial's revision marked as failed, if it has that."""
        stored = self._snapshot.history(turn.group)
        for revision in stored.revisions:
            if revision.number == turn.revision:
                failed = replace(
                    revision,
                    outcome=Outcome.FAILED,
                    machine=node.id,
                    address=node.status.address[:_MAX_REASON],
                    reason=reason[:_MAX_REASON],
                )
                yield stored.update(failed)

    def _why_lost(self, node: Node) -> str:
        """Return why a machine that is applying its target is given up, or an empty string."""
        if self._is_overdue(node):
            return f"the machine did not finish within {APPLY_S / 60:.0f} minutes"
        if not node.live and self.timers.expired(SILENCE_S, "down", node.id):
            return "the machine lost contact with the cluster while it applied the config"
        return ""

    def _finish(self, survey: _Survey) -> Iterator[Change]:
        """Mark a pending revision as applied once no expected machine `awaits` it any more.

        At least one machine must have applied the revision. So a revision that is set while all
        machines of its group are down stays pending.
        """
        for revision, stored in self._pending():
            if not _has_worked_once(stored, survey):
                continue
            if any(awaits(node, stored) for node in survey.expected):
                continue
            done = replace(stored, lost={}).update(replace(revision, outcome=Outcome.APPLIED))
            key = keys.GROUPS + stored.group
            guards = self._snapshot.unchanged(key, keys.TURN)
            yield Change(guards, puts=((key, history.encode(done)),))

    def _trials(self, survey: _Survey) -> Iterator[_Order]:
        """Yield the next trial of each pending revision."""
        for revision, stored in self._pending():
            if candidates := _trial_candidates(stored, survey):
                node = candidates[0]
                # A stuck machine keeps its present layers of the other groups. It has failed with
                # the wanted ones, and that failure must not be blamed on this revision.
                base = node.status.layers if node.stuck else self._snapshot.wanted(node)
                others = [layer for layer in base if layer.group != stored.group]
                yield _Order(node, in_order((*others, stored.layer(revision))), stored)

    def _pending(self) -> list[tuple[Revision, History]]:
        """Return the pending revisions, oldest first."""
        pending = [
            (stored.pending, stored)
            for stored in self._snapshot.histories.values()
            if stored.pending
        ]
        return sorted(pending, key=lambda pair: (pair[0].time, pair[1].group))


def _trial_candidates(stored: History, survey: _Survey) -> list[Node]:
    """Return the ready machines that may get a group's pending revision next, the best first.

    Normally, those are the machines that the rollout waits for, except the ones that get another
    target in this step because they are joining or leaving a group.

    But a rollout cannot end before some machine has applied its revision. If no machine has, and
    there is no normal candidate, the choice is wider:

    - A machine that is joining a group may be used after all.
    - The rollout may wait for no machine, as when the group's only machine is stuck. Any ready
      machine that lacks the revision may then be used.
    """
    expected_ids = {node.id for node in survey.expected if awaits(node, stored)}
    ready = [node for node in survey.ready if awaits(node, stored)]
    ready_and_expected = [node for node in ready if node.id in expected_ids]
    normal = [node for node in ready_and_expected if node.id not in survey.immediate]
    if normal or _has_worked_once(stored, survey):
        return normal
    return ready_and_expected if expected_ids else ready


def _has_worked_once(stored: History, survey: _Survey) -> bool:
    """Return whether any machine runs a group's pending revision.

    A revision that removes the group's config has no layer to run, and always gives True.
    """
    layer = stored.layer(stored.pending)
    return layer is None or any(layer in node.status.layers for node in survey.nodes)
