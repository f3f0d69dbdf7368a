"""2000 random histories of 50 steps and 500 random fleets, from a new seed.

To repeat the history that a failure names, run `History(SEED, Counter()).run(50)`.
For a fleet, run `live_through(SEED, Counter())`.
"""

import secrets

import pytest

from services.update_server.policy.testkit_history import RULES, search

pytestmark = pytest.mark.time_limit(1800)


def test_the_rules_hold_in_many_new_histories(capsys):
    seed = secrets.randbelow(10**9)
    with capsys.disabled():
        print(f"\nfirst seed: {seed}")
        counts = search(seed, 2000, fleets=500)
        print(", ".join(f"{name} {count}" for name, count in counts.most_common()))
    assert counts.keys() >= RULES.keys()
