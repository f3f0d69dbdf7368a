"""Parallel execution of many seeds on all CPUs."""

from __future__ import annotations

import os
import traceback
from collections.abc import Iterator
from concurrent.futures import ProcessPoolExecutor

from services.etcd.raft.errors import RaftError
from tests.simulators.raft.invariants import SafetyError
from tests.simulators.raft.run import Result, run_seed

TICKS = 60
"""The duration of the fault injection phase. Short runs find more bugs per CPU second."""
RECOVER_EVERY = 20
_SEEDS_PER_TASK = 20


def run_short(seed: int) -> Result:
    """Run a short simulation of one seed. Raises SafetyError or RaftError, like `run_seed`."""
    return run_seed(seed, ticks=TICKS, recover=seed % RECOVER_EVERY == 0)


def run_all(seeds: range) -> Iterator[Result | str]:
    """Yield the result of each seed in order, or a traceback if the seed failed."""
    with ProcessPoolExecutor(len(os.sched_getaffinity(0))) as pool:
        yield from pool.map(_outcome, seeds, chunksize=_SEEDS_PER_TASK)


def _outcome(seed: int) -> Result | str:
    try:
        return run_short(seed)
    except (SafetyError, RaftError):
        return traceback.format_exc()
