"""The slow tier: three thousand seeds, each short. `./strake torture raft` runs more of them."""

from __future__ import annotations

import pytest

from services.etcd.raft.sim.parallel_runs import run_short

SEEDS = 3000
"""Each fault of `broken_rules.SABOTAGES` shows in the first six hundred."""
GROUPS = 100


@pytest.mark.parametrize("group", range(GROUPS))
def test_seeds(group: int) -> None:
    for seed in range(group, SEEDS, GROUPS):
        run_short(seed)
