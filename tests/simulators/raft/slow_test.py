"""The slow simulation tests: 3000 short runs. `./strake torture raft` runs more seeds."""

from __future__ import annotations

import pytest

from tests.simulators.raft.parallel_runs import run_short

SEEDS = 3000
"""Every mutation in `broken_rules.MUTATIONS` is detected within the first 600 seeds."""
GROUPS = 100


@pytest.mark.parametrize("group", range(GROUPS))
def test_seeds(group: int) -> None:
    for seed in range(group, SEEDS, GROUPS):
        run_short(seed)
