"""Keep Python's garbage collector out of what the engine has known for a while.

A full collection walks every machine and unit, so that the decision during which it begins costs
the more the fuller the cluster is. What is frozen is not walked, and is still freed when nothing
refers to it; only cycles stay, until the engine's term ends.
"""

from __future__ import annotations

import gc

from services.fleet.engine.cluster import Cluster

EVERY = 1000
"""Machines and units by which a cluster grows before these are frozen too."""


class HeapFreezer:
    """A context for the time in which an engine has a cluster."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._frozen = 0

    def __enter__(self) -> HeapFreezer:
        return self

    def __exit__(self, *_: object) -> None:
        gc.unfreeze()

    def catch_up(self) -> None:
        """Freeze what there is, if the cluster is larger than ever by enough."""
        size = len(self._cluster.hosts) + len(self._cluster.jobs)
        if size >= self._frozen + EVERY:
            gc.collect()
            gc.freeze()
            self._frozen = size
