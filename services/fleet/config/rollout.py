"""The rollout: a state machine that turns a snapshot and the time into transactions.

At most one machine has the *turn*. It is given, in this order, to a machine that has a failed
revision, to one that has missed a good revision, and to the next one of a pending revision. Only
the last is a *trial*, whose failure fails the revision. A machine gets a pending revision only in
a trial, so a failed revision reaches no further machine. A machine that joins or leaves a group
needs no turn, because it gets only good revisions.

All decisions follow from the snapshot, and each transaction requires the keys that it depends on to
be unchanged. A new leader therefore continues where the last one stopped. Only its timeouts start
again.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace

from services.fleet.config import groups, history, keys
from services.fleet.config.history import History, Outcome
from services.fleet.config.model import Layer, State, Target, Turn
from services.fleet.config.snapshot import OVERRIDES, Node, Snapshot, awaits, in_order
from services.fleet.config.timers import Timers
from services.fleet.registry import Change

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
PATIENCE = 3
"""A rollout ends without a machine that has postponed its target this many more times."""
_MAX_REASON = 500


class Rollout:
    """One leader's term. After `step`, call it again on a change, or at `timers.deadline`."""

    def __init__(self, snapshot: Snapshot, leader: str = "") -> None:
        self.timers = Timers()
        self._snapshot, self._leader = snapshot, leader
        self._retries: dict[str, tuple[int, int]] = {}
        """For each machine that was passed over: the revision of its `live` key, and a count."""

    def step(self, now: float) -> list[Change]:
        """Return the transactions that are due. `now` is in seconds, on a monotonic clock."""
        self.timers.begin_step(now)
        snapshot, nodes = self._snapshot, self._snapshot.nodes()
        changes = [self._forget(m) for m in snapshot.statuses if m not in nodes]
        ready, behind = list[Node](), list[tuple[Node, tuple[Layer, ...]]]()
        expected = [node for node in nodes.values() if self._is_expected(node)]
        for node in nodes.values():
            if not node.live and self.timers.expired(FORGET_S, "down", node.id):
                changes.append(self._forget(node.id))
            elif node.ordered:
                changes += self._withdraw_if_ignored(node)
            elif self._is_ready(node):
                ready.append(node)
        ready.sort(key=self._position)
        prompt = {}
        for node in ready:
            if snapshot.has_given_up(node):
                continue
            wanted = snapshot.wanted(node)
            if self._needs_no_turn(node, wanted):
                prompt[node.id] = wanted
            elif wanted != node.status.layers:
                behind.append((node, wanted))
        if snapshot.turn:
            changes += self._follow(snapshot.turn, nodes.get(snapshot.turn.machine))
            prompt.pop(snapshot.turn.machine, None)
        else:
            changes += self._advance(list(nodes.values()), expected, ready, behind, prompt)
        return changes + [self._order(nodes[m], wanted) for m, wanted in prompt.items()]

    # Machines

    def _is_ready(self, node: Node) -> bool:
        """Return whether a machine can be given a target now."""
        if not node.live or node.busy or node.status.state is State.UNSUPPORTED:
            return False
        if not (node.postponed or node.unresponsive):
            self._retries.pop(node.id, None)
            return True
        target, live = (self._snapshot.revision(p + node.id) for p in (keys.TARGETS, keys.LIVE))
        # A fleetd that has ignored one target would probably hold up the others again.
        first = 2 * ANSWER_S if node.unresponsive and live < target else RETRY_S
        delay = min(first * 2 ** min(self._retried(node), 10), MAX_RETRY_S)
        return self.timers.expired(delay, "resting", node.id, target)

    def _is_expected(self, node: Node) -> bool:
        """Return whether a rollout should wait for a machine instead of ending without it."""
        if node.status.state is State.UNSUPPORTED:
            return False
        if not node.live:
            return not self.timers.expired(DOWN_S, "down", node.id)
        if node.status.state is State.APPLYING:
            return not self._is_overdue(node)
        return not (node.stuck or node.unresponsive or self._retried(node) >= PATIENCE)

    def _is_overdue(self, node: Node) -> bool:
        return self.timers.expired(APPLY_S, "applying", node.id, node.status.serial)

    def _retried(self, node: Node) -> int:
        """Return how often in a row a machine was passed over since its fleetd has registered."""
        registration, count = self._retries.get(node.id, (0, 0))
        return count if registration == self._snapshot.revision(keys.LIVE + node.id) else 0

    def _position(self, node: Node) -> tuple[bool, ...]:
        """Return the sort key for turns. The machines that the cluster depends on come last."""
        outcomes = set(map(self._snapshot.outcome, node.status.layers))
        return (
            node.postponed or node.unresponsive,
            Outcome.FAILED not in outcomes,
            Outcome.SUPERSEDED not in outcomes,
            node.is_member,
            node.id == self._leader,
        )

    def _needs_no_turn(self, node: Node, wanted: tuple[Layer, ...]) -> bool:
        """Return whether a machine is new, or has joined or left a group."""
        if node.status.state is State.IDLE:
            return True  # It waits for a target, even an empty one, before it starts units.
        own, new = ({layer.group for layer in layers} for layers in (node.status.layers, wanted))
        for group in new - own:
            last = self._snapshot.history(group).revisions[-1]
            if last.digest or last.outcome is not Outcome.FAILED:  # Or a removal is being undone.
                return True
        return any(not groups.selects(group, node.metadata) for group in own - new)

    def _order(
        self, node: Node, layers: tuple[Layer, ...], trial: History | None = None, turn: bool = False
    ) -> Change:
        """Build the transaction that gives a machine a target, and possibly the turn."""
        if node.postponed or node.unresponsive:
            registration = self._snapshot.revision(keys.LIVE + node.id)
            self._retries[node.id] = registration, self._retried(node) + 1
        serial = max(node.status.serial, node.target.serial if node.target else 0) + 1
        puts = [(keys.TARGETS + node.id, keys.encode_target(Target(serial, layers)))]
        read = [prefix + node.id for prefix in (keys.TARGETS, keys.STATUSES, OVERRIDES)]
        record = Turn(node.id, serial)
        if trial and trial.pending:
            record = Turn(node.id, serial, trial.group, trial.pending.number)
            read.append(keys.GROUPS + trial.group)
            if (own := node.layer(trial.group)) and trial.has_lost(own):
                noted = replace(trial, lost={**trial.lost, node.id: own})
                puts.append((keys.GROUPS + trial.group, history.encode(noted)))
        if turn:
            read.append(keys.TURN)
            puts.append((keys.TURN, keys.encode_turn(record)))
        return Change(self._snapshot.unchanged(*read), tuple(puts))

    def _withdraw_if_ignored(self, node: Node) -> Iterator[Change]:
        target, status = keys.TARGETS + node.id, keys.STATUSES + node.id
        if not node.live:
            yield Change(self._snapshot.unchanged(target, status), (), (target,))
        elif self.timers.expired(ANSWER_S, "ordered", self._snapshot.unchanged(target)):
            withdrawn = keys.encode_target(Target(0))
            yield Change(self._snapshot.unchanged(target, status), ((target, withdrawn),))

    def _forget(self, machine: str) -> Change:
        self._retries.pop(machine, None)
        names = tuple(prefix + machine for prefix in (keys.TARGETS, keys.STATUSES, keys.LIVE))
        return Change(self._snapshot.unchanged(*names), (), names)

    # Turns

    def _follow(self, turn: Turn, node: Node | None) -> Iterator[Change]:
        """End the turn if its machine has answered, has been passed over, or is overdue."""
        reason = ""
        if node and node.ordered:
            return
        if node and node.status.serial == turn.serial:
            if node.status.state is State.FAILED:
                reason = node.status.detail or "the machine gave no reason"
            elif node.status.state is State.APPLYING:
                reason = self._why_lost(node)
                if not reason:
                    return
        read = (keys.TURN, keys.STATUSES + turn.machine, keys.TARGETS + turn.machine)
        if not (node and reason and turn.group):
            yield Change(self._snapshot.unchanged(*read), (), (keys.TURN,))
            return
        stored, key = self._snapshot.history(turn.group), keys.GROUPS + turn.group
        puts = []
        for revision in stored.revisions:
            if revision.number == turn.revision:
                failed = replace(
                    revision,
                    outcome=Outcome.FAILED,
                    machine=node.id,
                    address=node.status.address[:_MAX_REASON],
                    reason=reason[:_MAX_REASON],
                )
                puts.append((key, history.encode(stored.update(failed))))
        deletes = keys.TURN, keys.TARGETS + node.id
        yield Change(self._snapshot.unchanged(*read, key), tuple(puts), deletes)

    def _why_lost(self, node: Node) -> str:
        """Return why a machine that is applying its target is given up, or an empty string."""
        if self._is_overdue(node):
            return f"the machine did not finish within {APPLY_S / 60:.0f} minutes"
        if not node.live and self.timers.expired(SILENCE_S, "down", node.id):
            return "the machine lost contact with the cluster while it applied the config"
        return ""

    def _advance(
        self,
        nodes: Sequence[Node],
        expected: Sequence[Node],
        ready: Sequence[Node],
        behind: Sequence[tuple[Node, tuple[Layer, ...]]],
        prompt: dict[str, tuple[Layer, ...]],
    ) -> Iterator[Change]:
        """End a rollout, or give a machine the turn. A machine on trial leaves `prompt`."""
        options = [(node, wanted, None) for node, wanted in behind]
        trials: list[tuple[Node, tuple[Layer, ...], History | None]] = []
        pending = [(h.pending, h) for h in self._snapshot.histories.values() if h.pending]
        for revision, stored in sorted(pending, key=lambda p: (p[0].time, p[1].group)):
            layer = stored.layer(revision)
            proven = layer is None or any(layer in node.status.layers for node in nodes)
            waiting = {node.id for node in expected if awaits(node, stored)}
            if proven and not waiting:
                done = replace(stored, lost={}).update(replace(revision, outcome=Outcome.APPLIED))
                key = keys.GROUPS + stored.group
                yield Change(self._snapshot.unchanged(key, keys.TURN), ((key, history.encode(done)),))
                return
            candidates = [node for node in ready if node.id in waiting and node.id not in prompt]
            if not (candidates or proven):
                # Somebody has to be first, even a new machine or one that has failed before.
                candidates = [
                    node
                    for node in ready
                    if awaits(node, stored) and (node.id in waiting or not waiting)
                ]
            for node in candidates[:1]:
                base = node.status.layers if node.stuck else self._snapshot.wanted(node)
                others = [each for each in base if each.group != stored.group]
                trials.append((node, in_order((*others, layer)), stored))
        if choices := [*options, *trials]:
            node, layers, trial = min(choices, key=lambda c: c[0].postponed or c[0].unresponsive)
            prompt.pop(node.id, None)
            yield self._order(node, layers, trial, turn=True)
