"""The rules of `testkit_history` in a few fixed histories. `deep_search_test` runs many more."""

from collections import Counter
from dataclasses import replace

import pytest

from services.update_server.policy import decision, obstacles, pilots, rollouts, succession
from services.update_server.policy.testkit_history import RULES, History, search


def test_the_rules_hold_in_random_histories():
    assert search(0, 80).keys() >= RULES.keys()


@pytest.mark.parametrize(
    ("rule", "module", "name", "fault"),
    [
        ("evidence", rollouts, "confirms", lambda *_: True),
        ("variant", pilots, "wait", lambda *_: None),
        ("canaries", rollouts, "lacks_canaries", lambda _: False),
        ("idle time", obstacles, "restriction", lambda *_: None),
        ("proven", decision, "fallbacks", lambda *_: []),
        ("way back", succession, "choose", lambda _, group, *__: replace(group, halts={})),
    ],
)
def test_the_search_finds_a_fault_that_is_put_back(monkeypatch, rule, module, name, fault):
    def breaks_the_rule(seed):
        try:
            History(seed, Counter()).run(50)
        except AssertionError as error:
            return RULES[rule] in str(error)
        return False

    monkeypatch.setattr(module, name, fault)
    assert any(map(breaks_the_rule, range(1000)))
