"""2000 random histories of maintenance, or ten minutes of them, from a new seed.

To repeat the history that a failure names, run `History(SEED).play(8)`.
"""

import secrets
import time
from collections import Counter

import pytest

from tests.simulators.fleet.maintenance import EFFECTS, History

pytestmark = pytest.mark.time_limit(1800)


def test_the_rules_hold_in_many_new_histories(capsys):
    first, effects, end = secrets.randbelow(10**9), Counter(), time.monotonic() + 600
    with capsys.disabled():
        print(f"\nfirst seed: {first}")
        for seed in range(first, first + 2000):
            history = History(seed)
            assert history.play(8) == [], f"seed {seed}"
            effects += history.effects
            if time.monotonic() > end:
                break
        print(", ".join(f"{name} {count}" for name, count in effects.most_common()))
    assert effects.keys() == EFFECTS
