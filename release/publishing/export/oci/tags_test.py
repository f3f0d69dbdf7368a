"""The rules of `tags` hold for any sequence of exports, of which any may be interrupted."""

import random

import pytest

from release.publishing.export.oci import tags


@pytest.mark.parametrize("seed", range(20))
def test_the_current_manifests_always_have_tags(seed):
    chance, held, current = random.Random(seed), {}, []
    for _ in range(60):
        new = chance.sample("abcdefghijkl", chance.randint(1, 5))
        plan = tags.plan(held, current, new)
        steps = [*plan.before.items(), None, *plan.after.items()]
        done = steps[: chance.choice([len(steps), chance.randrange(len(steps))])]
        for step in done:
            if step is None:
                current = new
            else:
                held[step[0]] = step[1]
            assert set(current) <= set(held.values())
        if done == steps:
            assert set(held.values()) == set(new)
            assert tags.plan(held, new, new) == tags.Plan({}, {})
        assert sorted(held) == list(range(len(held))) and len(held) <= 10
