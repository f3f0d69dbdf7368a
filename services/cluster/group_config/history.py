"""A group's revisions and their outcomes, as stored under `config/groups/`.

The API appends revisions, and the leader records their outcomes. Only the newest revision can be
pending.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import asdict, dataclass, field, replace
from enum import StrEnum
from functools import cached_property

from services.cluster.group_config import keys
from services.cluster.group_config.groups import GroupError
from services.cluster.group_config.model import Layer
from services.fleet.registry.changes import dump, load

MAX_REVISIONS = 20


class Outcome(StrEnum):
    """What became of a revision."""

    PENDING = "pending"
    """It is being rolled out, or waits for a machine to try it on."""
    APPLIED = "applied"
    FAILED = "failed"
    SUPERSEDED = "superseded"
    """A newer revision was set before the rollout had ended."""


@dataclass(frozen=True, slots=True)
class Revision:
    """One change of a group's config."""

    number: int
    digest: str
    """Empty if the revision removes the config."""
    time: float
    author: str
    outcome: Outcome = Outcome.PENDING
    restores: int = 0
    """For a rollback, the number of the revision that it repeats."""
    machine: str = ""
    """The ID of the machine on which it failed."""
    address: str = ""
    """The address of that machine."""
    reason: str = ""
    """Why the revision failed there."""


@dataclass(frozen=True)
class History:
    """The revisions of one group, oldest first."""

    group: str
    revisions: tuple[Revision, ...] = ()
    lost: Mapping[str, Layer] = field(default_factory=dict)
    """By machine ID, a layer that the machine ran, but whose revision is not in this history
    because etcd was emptied or restored. The leader notes the layer here before it gives the
    machine a pending revision. If that revision fails, the machine goes back to the noted layer."""

    @cached_property
    def good(self) -> Revision | None:
        """The newest revision whose rollout has succeeded."""
        return next((r for r in reversed(self.revisions) if r.outcome is Outcome.APPLIED), None)

    @cached_property
    def pending(self) -> Revision | None:
        """The revision that is to be rolled out."""
        return next((r for r in self.revisions[-1:] if r.outcome is Outcome.PENDING), None)

    @property
    def current(self) -> Revision | None:
        """The revision that the group's machines have, or are getting."""
        return self.pending or self.good

    @cached_property
    def outcomes(self) -> dict[Layer | None, Outcome]:
        """The outcome of each layer that this history knows."""
        return {self.layer(r): r.outcome for r in self.revisions if r.digest}

    def layer(self, revision: Revision | None) -> Layer | None:
        """Return the layer of a revision, or None if there is no config."""
        if revision is None or not revision.digest:
            return None
        return Layer(self.group, revision.number, revision.digest, revision.time)

    def has_lost(self, layer: Layer) -> bool:
        """Return whether a machine's layer is from a revision that etcd has lost.

        For example, a machine runs revision 5, and etcd is restored from a backup that ends with
        revision 3. Layer 5 is then unknown here, and newer than the good revision. An unknown layer
        that is older than the good revision is merely outdated.
        """
        return layer not in self.outcomes and (self.good is None or layer.time > self.good.time)

    def find(self, number: int) -> Revision:
        """Return the revision with a number. Raises GroupError."""
        for revision in self.revisions:
            if revision.number == number:
                return revision
        raise GroupError(
            f"{self.group} has no revision {number}",
            "list the stored revisions",
            command=f"fleetctl config history {self.group}",
        )

    def add(self, digest: str, author: str, now: float, restores: int = 0) -> History:
        """Append a revision, unless the group has this config already.

        The oldest revisions are dropped, except for the good one.
        """
        if self.current and self.current.digest == digest:
            return self
        number = 1
        if self.revisions:
            number = self.revisions[-1].number + 1
            # Times must increase with the revisions, even if the members' clocks differ.
            now = max(now, self.revisions[-1].time + 0.001)
        older = [
            replace(r, outcome=Outcome.SUPERSEDED) if r is self.pending else r
            for r in self.revisions
        ]
        while len(older) >= MAX_REVISIONS:
            oldest_removable = 1 if older[0] is self.good else 0
            del older[oldest_removable]
        new = Revision(number, digest, now, author, restores=restores)
        return replace(self, revisions=(*older, new))

    def previous(self) -> Revision | None:
        """Return the revision that a rollback goes back to, or None for no config at all.

        Suppose that revisions 1 and 2 were applied. If revision 3 is pending or has failed, the
        result is the good revision, 2. It is None if no revision was ever applied.

        If the newest revision, 2, is itself the good one, the result is 1: the last applied
        revision with another config. Raises GroupError if there is no such revision.
        """
        if self.revisions[-1] is not self.good:
            return self.good
        for revision in reversed(self.revisions):
            if revision.outcome is Outcome.APPLIED and revision.digest != self.good.digest:
                return revision
        raise GroupError(
            f"{self.group} has no earlier revision that was applied",
            "to take the config off the machines, remove it",
            command=f"fleetctl config remove {self.group}",
        )

    def update(self, revision: Revision) -> History:
        """Replace the revision that has the same number."""
        revisions = (revision if r.number == revision.number else r for r in self.revisions)
        return replace(self, revisions=tuple(revisions))


def encode(history: History) -> bytes:
    """Encode a history without its group's name."""
    lost = {machine: asdict(layer) for machine, layer in history.lost.items()}
    return dump({"revisions": list(map(asdict, history.revisions)), "lost": lost})


def decode(group: str, value: bytes) -> History:
    fields = load(value)
    revisions = tuple(
        Revision(
            int(entry["number"]),
            str(entry["digest"]),
            float(entry["time"]),
            entry["author"],
            Outcome(entry["outcome"]),
            entry["restores"],
            entry["machine"],
            entry["address"],
            entry["reason"],
        )
        for entry in fields["revisions"]
    )
    if not revisions:
        raise ValueError("no revisions")
    lost = zip(fields["lost"], keys.decode_layers(fields["lost"].values()), strict=True)
    return History(group, revisions, dict(lost))
