"""The decoded state that rollouts depend on, and the layers that each machine should have.

A group's `History` has the revisions of its config. The newest may be *pending*, that is, being
rolled out, and the newest whose rollout has succeeded is the *good* one. A machine runs one
*layer*, which is such a revision, for each of its groups. The leader orders other layers in the
machine's *target*, and the machine's *status* repeats the serial of the last target that it took.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass
from typing import Any, NamedTuple

from services.fleet.cluster.ca import records
from services.fleet.cluster.group_config import groups, history, keys
from services.fleet.cluster.group_config.history import History, Outcome
from services.fleet.cluster.group_config.model import Layer, State, Status, Target, Turn
from services.fleet.registry import Guard, Item, changes

log = logging.getLogger("strake.fleet.config")

OVERRIDES = "changed/"
"""Metadata that an administrator or a join token has set. It wins over a machine's own."""
PREFIXES = (
    keys.GROUPS,
    keys.TURN,
    keys.TARGETS,
    keys.STATUSES,
    keys.LIVE,
    OVERRIDES,
    records.MACHINES,
    records.BOUND_GROUPS,
)


@dataclass(frozen=True, slots=True)
class Node:
    """A machine that has reported a status."""

    id: str
    status: Status
    target: Target | None
    live: bool
    metadata: Mapping[str, str]
    is_member: bool = False
    assigned: Collection[str] = ()
    """If the machine's join token had metadata: the keys that the token or an administrator has
    set. Otherwise it is empty."""
    granted: Mapping[str, str] | None = None
    """For a worker in a cluster that ignores workers' own metadata: the metadata that its token or
    an administrator has set. Otherwise it is None."""

    def belongs_to(self, group: str) -> bool:
        """Return whether the machine is in a group.

        A worker could declare any metadata in order to get a group's secrets, so two limits exist.
        If `granted` is set, only that metadata counts. Otherwise, if `assigned` has keys, the group
        must be `all` or use one of those keys. A worker whose token has `role=web`, and that
        declares `zone=a`, is then in `role=web,zone=a`, but not in `zone=a`.
        """
        if self.granted is not None:
            return groups.selects(group, self.granted)
        is_permitted = (
            not self.assigned or group == groups.ALL or groups.names(group, self.assigned)
        )
        return is_permitted and groups.selects(group, self.metadata)

    @property
    def ordered(self) -> bool:
        """Whether it has a target that it has not taken yet."""
        return self.target is not None and self.target.serial > self.status.serial

    @property
    def busy(self) -> bool:
        return self.ordered or self.status.state is State.APPLYING

    @property
    def unresponsive(self) -> bool:
        """Whether the leader has withdrawn its last target, because it did not take it in time.

        A withdrawn target has the serial 0.
        """
        return self.target is not None and self.target.serial == 0

    @property
    def postponed(self) -> bool:
        """Whether it has answered its last target without trying it."""
        if self.target is None or self.busy or self.target.serial != self.status.serial:
            return False
        declined = self.status.state not in (State.IDLE, State.FAILED)
        return declined and self.status.layers != self.target.layers

    @property
    def passed_over(self) -> bool:
        return self.postponed or self.unresponsive

    @property
    def stuck(self) -> bool:
        """Whether it has failed with a target whose revisions were not on trial.

        A *trial* gives a pending revision to a machine. If a trial fails, the revision is blamed,
        and the leader deletes the machine's target. So a failed target that still exists had only
        revisions that work on other machines.
        """
        answered = self.target is not None and self.target.serial == self.status.serial
        return answered and self.status.state is State.FAILED

    def layer(self, group: str) -> Layer | None:
        return next((layer for layer in self.status.layers if layer.group == group), None)


class _Enrollment(NamedTuple):
    """What matters here of a machine's enrollment in a secure cluster."""

    is_member: bool = False
    is_evicted: bool = False
    is_bound: bool = False
    """Whether its join token had metadata."""


class Snapshot:
    """A copy of the keys under `PREFIXES`. A value that cannot be decoded counts as absent."""

    def __init__(self, items: Iterable[Item] = ()) -> None:
        self.histories: dict[str, History] = {}
        self.statuses: dict[str, Status] = {}
        self.targets: dict[str, Target] = {}
        self._turn: dict[str, Turn] = {}
        self._overrides: dict[str, Mapping[str, str]] = {}
        self._enrollments: dict[str, _Enrollment] = {}
        self._revisions: dict[str, int] = {}
        self._tables: dict[str, tuple[dict[str, Any], Callable[[str, bytes], object]]] = {
            keys.GROUPS: (self.histories, history.decode),
            keys.STATUSES: (self.statuses, lambda _, value: keys.decode_status(value)),
            keys.TARGETS: (self.targets, lambda _, value: keys.decode_target(value)),
            keys.TURN: (self._turn, lambda _, value: keys.decode_turn(value)),
            OVERRIDES: (self._overrides, _decode_overrides),
            records.MACHINES: (self._enrollments, _decode_enrollment),
        }
        for item in items:
            self.observe(item)

    def observe(self, item: Item) -> None:
        """Take in a key that was read, written or deleted."""
        prefix = next((prefix for prefix in PREFIXES if item.key.startswith(prefix)), None)
        if prefix is None:
            return
        if item.value is None:
            self._revisions.pop(item.key, None)
        else:
            self._revisions[item.key] = item.revision
        if prefix not in self._tables:
            return
        (table, decode), name = self._tables[prefix], item.key.removeprefix(prefix)
        table.pop(name, None)
        if item.value is not None:
            try:
                table[name] = decode(name, item.value)
            except keys.DECODE_ERRORS:
                log.warning("cannot read %s", item.key)

    def revision(self, key: str) -> int:
        """Return the modification revision of a key, or 0 if it does not exist."""
        return self._revisions.get(key, 0)

    def unchanged(self, *names: str) -> tuple[Guard, ...]:
        """Return the guards that hold as long as some keys are as in this snapshot."""
        return tuple(Guard(key, revision=self.revision(key)) for key in names)

    @property
    def turn(self) -> Turn | None:
        return self._turn.get("")

    def is_evicted(self, machine: str) -> bool:
        return self._enrollments.get(machine, _Enrollment()).is_evicted

    def metadata(self, machine: str, declared: Mapping[str, str]) -> Mapping[str, str]:
        """Return the metadata that selects a machine's groups."""
        return {**declared, **self._overrides.get(machine, {})}

    @property
    def binds_groups(self) -> bool:
        """Whether the metadata that a worker declares itself selects no group."""
        return records.BOUND_GROUPS in self._revisions

    def granted(self, machine: str) -> Mapping[str, str] | None:
        """Return the metadata that a worker's token or an administrator has set.

        The result is None for a machine that is not a worker of a secure cluster.
        """
        is_worker = machine in self._enrollments and not self._enrollments[machine].is_member
        return self._overrides.get(machine, {}) if is_worker else None

    def nodes(self) -> dict[str, Node]:
        """Return the machines that have a status and are not evicted, sorted by ID."""
        return {
            machine: Node(
                machine,
                status,
                self.targets.get(machine),
                keys.LIVE + machine in self._revisions,
                self.metadata(machine, status.metadata),
                enrolled.is_member,
                tuple(self._overrides.get(machine, ())) if enrolled.is_bound else (),
                self.granted(machine) if self.binds_groups else None,
            )
            for machine, status in sorted(self.statuses.items())
            if not (enrolled := self._enrollments.get(machine, _Enrollment())).is_evicted
        }

    def history(self, group: str) -> History:
        return self.histories.get(group) or History(group)

    def outcome(self, layer: Layer) -> Outcome | None:
        """Return what became of a layer's revision, or None if no history has it."""
        return self.history(layer.group).outcomes.get(layer)

    def wanted(self, node: Node) -> tuple[Layer, ...]:
        """Return the layers that a machine should have, unless it is its turn in a rollout."""
        names = self.histories.keys() | {layer.group for layer in node.status.layers}
        return in_order(_wanted(node, self.history(group)) for group in names)

    def has_given_up(self, node: Node) -> bool:
        """Return whether a machine has already failed with the layers that it should have."""
        return node.stuck and node.target is not None and node.target.layers == self.wanted(node)


def _wanted(node: Node, stored: History) -> Layer | None:
    """Return the layer of one group that a machine should have, or None for no layer.

    That is usually the good revision if the machine is in the group. The comments give the
    exceptions.
    """
    own = node.layer(stored.group)
    # etcd was emptied or restored, and lacks the revision that the machine runs. It keeps that.
    if own and stored.has_lost(own):
        return own
    failed = stored.outcomes.get(own) is Outcome.FAILED
    # The machine gave up such a revision for a new one, which has failed. It goes back to the old.
    if failed and node.id in stored.lost:
        return stored.lost[node.id]
    if not node.belongs_to(stored.group):
        return None
    # During a rollout, a machine keeps what it has, because only its turn may change that. But a
    # machine with a failed revision gets the good one. So does a machine without a layer, unless
    # the pending revision removes the config (it has no digest).
    if stored.pending and not failed and (own or not stored.pending.digest):
        return own
    return stored.layer(stored.good)


def awaits(node: Node, stored: History) -> bool:
    """Return whether a group's pending revision has yet to reach a machine."""
    own, pending = node.layer(stored.group), stored.pending
    if pending is None or own == stored.layer(pending):
        return False
    if own and own.time > pending.time:
        # etcd was restored from a backup made during a rollout. The machine has a later revision.
        return False
    # A revision without a digest removes the config, from every machine that has it.
    return not pending.digest or node.belongs_to(stored.group)


def in_order(layers: Iterable[Layer | None]) -> tuple[Layer, ...]:
    """Sort layers into the order in which they apply."""
    return tuple(sorted(filter(None, layers), key=lambda layer: groups.precedence(layer.group)))


def _decode_overrides(_: str, value: bytes) -> Mapping[str, str]:
    return dict(changes.load(value).get("metadata", {}))


def _decode_enrollment(_: str, value: bytes) -> _Enrollment:
    enrollment = records.Enrollment.decode(value)
    is_member = enrollment.role == records.MEMBER
    return _Enrollment(is_member, bool(enrollment.revoked), bool(enrollment.metadata))
