"""The decoded state that rollouts depend on, and the layers that each machine should have.

A *layer* is one revision of one group's config. A machine's *target* is the layers that the leader
has told it to apply.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass
from typing import Any, NamedTuple

from services.cluster.ca import records
from services.cluster.group_config import groups, history, keys
from services.cluster.group_config.history import History, Outcome
from services.cluster.group_config.model import Layer, State, Status, Target, Turn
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

        A group is named by the metadata that selects it, as in `role=web,zone=a`. A worker could
        declare any metadata in order to get a group's secrets, so two limits exist:

        - If `granted` is not None, only that metadata counts.
        - Otherwise, if `assigned` has keys, the group must be `all` or use one of those keys.
          Suppose that a worker's token has `role=web`, and the worker declares `zone=a`. It is then
          in the group `role=web,zone=a`, but not in the group `zone=a`.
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
        """Whether the machine did not take its last target in time, so the leader withdrew that.

        A withdrawn target has the serial 0.
        """
        return self.target is not None and self.target.serial == 0

    @property
    def postponed(self) -> bool:
        """Whether the machine has taken its last target, but has kept its layers without failing.

        For example, it reports `POSTPONED` because it is about to reboot for an update.
        """
        if self.target is None or self.busy or self.target.serial != self.status.serial:
            return False
        declined = self.status.state not in (State.IDLE, State.FAILED)
        return declined and self.status.layers != self.target.layers

    @property
    def passed_over(self) -> bool:
        return self.postponed or self.unresponsive

    @property
    def stuck(self) -> bool:
        """Whether the machine has failed with revisions that work on other machines.

        For example, it was down during a successful rollout, and fails when it gets that revision
        later. Its target then stays in etcd, which is what is tested here. If a machine fails with
        a pending revision instead, the leader blames the revision and deletes the target.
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
        table, decode = self._tables[prefix]
        name = item.key.removeprefix(prefix)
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
        return self._turn.get("")  # The key is the prefix itself, so its name is empty.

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
        nodes = {}
        for machine, status in sorted(self.statuses.items()):
            enrolled = self._enrollments.get(machine, _Enrollment())
            if enrolled.is_evicted:
                continue
            nodes[machine] = Node(
                machine,
                status,
                target=self.targets.get(machine),
                live=keys.LIVE + machine in self._revisions,
                metadata=self.metadata(machine, status.metadata),
                is_member=enrolled.is_member,
                assigned=tuple(self._overrides.get(machine, ())) if enrolled.is_bound else (),
                granted=self.granted(machine) if self.binds_groups else None,
            )
        return nodes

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
    # The machine runs revision 5, but etcd was restored from a backup that ends with revision 3.
    # The machine keeps 5. The same goes for an etcd that was emptied.
    if own and stored.has_lost(own):
        return own
    runs_failed_revision = stored.outcomes.get(own) is Outcome.FAILED
    # That machine was then given a new revision, whose rollout has failed. It goes back to 5, which
    # the leader has noted in `lost`.
    if runs_failed_revision and node.id in stored.lost:
        return stored.lost[node.id]
    if not node.belongs_to(stored.group):
        return None
    if stored.pending and not runs_failed_revision:
        # During a rollout, a machine keeps its layer until its turn comes.
        if own:
            return own
        # A pending revision without a digest removes the config. A machine that has no layer is not
        # given the good revision in the meantime.
        if not stored.pending.digest:
            return None
    return stored.layer(stored.good)


def awaits(node: Node, stored: History) -> bool:
    """Return whether a group's pending revision has yet to reach a machine."""
    own = node.layer(stored.group)
    pending = stored.pending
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
