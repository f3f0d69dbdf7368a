"""Many seeds, on all processors."""

from __future__ import annotations

import os
import traceback
from collections.abc import Iterator
from concurrent.futures import ProcessPoolExecutor

from services.etcd.raft.errors import RaftError
from services.etcd.raft.sim.invariants import SafetyError
from services.etcd.raft.sim.run import Result, run_seed

TICKS = 60
"""Length of the trouble: short runs find more in the same time."""
RECOVER_EVERY = 20
_AT_ONCE = 20


def run_short(seed: int) -> Result:
    """The run of a seed among many. Raises SafetyError and RaftError, see `run_seed`."""
    return run_seed(seed, ticks=TICKS, recover=seed % RECOVER_EVERY == 0)


def run_all(seeds: range) -> Iterator[Result | str]:
    """What each seed did, or the traceback of one that failed, in their order."""
    with ProcessPoolExecutor(len(os.sched_getaffinity(0))) as pool:
        yield from pool.map(_outcome, seeds, chunksize=_AT_ONCE)


def _outcome(seed: int) -> Result | str:
    try:
        return run_short(seed)
    except (SafetyError, RaftError):
        return traceback.format_exc()
