"""Rolling updates of global units.

A batch of machines is updated only after the unit has become healthy on the previous batch. A
broken unit file therefore stops the rollout after it has affected few machines.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field

BATCH_DIVISOR = 20
"""A batch is the number of machines divided by this, but at least one machine."""


@dataclass(slots=True)
class Rollout:
    """The progress of one rolling update, as machine IDs."""

    remaining: list[str] = field(default_factory=list)
    """The machines that still have the old assignment."""
    in_progress: set[str] = field(default_factory=set)
    """The machines that have the new assignment, but on which the unit is not healthy yet."""

    def next_batch(self, size: int) -> Iterable[str]:
        """Start and return the next batch out of `size` machines, unless a batch is in progress."""
        if self.in_progress:
            return ()
        count = max(1, size // BATCH_DIVISOR)
        batch = self.remaining[:count]
        self.remaining = self.remaining[count:]
        self.in_progress.update(batch)
        return batch
