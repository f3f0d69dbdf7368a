"""The choice of an endpoint by SRV priority and weight (RFC 2782)."""

from __future__ import annotations

import itertools
from collections.abc import Sequence
from random import Random

from services.etcd.proxy.targets import Target

_ZERO_WEIGHT = 0.01
"""Beside weighted targets, a target of weight 0 is to have a very small chance."""


class Balancer:
    """Chooses among the targets with the lowest priority value: by weight, or else in turn."""

    def __init__(self, random: Random) -> None:
        self._random = random
        self._turns = itertools.count()

    def pick(self, targets: Sequence[Target]) -> Target:
        """Return one of `targets`, which must not be empty."""
        priority = min(target.priority for target in targets)
        best = [target for target in targets if target.priority == priority]
        if any(target.weight for target in best):
            return self._random.choices(best, [t.weight or _ZERO_WEIGHT for t in best])[0]
        return best[next(self._turns) % len(best)]
