import pytest

from release.rules.testkit_history import search

FAULTS = {
    "admission.stricter": (lambda published, own: own, "passed|rebuilt|time counts"),
    "admission.standing_failures": (lambda *_: [], "a failure blocks"),
    "admission.inherited_rollout": (lambda *_: (100, ""), "a hotfix reaches no more"),
    "admission.inherited_cohort": (lambda *_: None, "the same machines"),
    "blockers.with_safe_fallback": (lambda state, new, *_: (new, []), "no fallback"),
    "blockers._is_due": (lambda *_: False, "has expired"),
    "decide.stranded_versions": (lambda channel: set(), "path"),
    "barriers.overruled_rollouts": (lambda channel: set(), "side effect|paused release|outside"),
    "barriers.barrier_for": (lambda channel, version: None, "skips a barrier|lacks the barrier"),
}


def test_the_rules_hold_for_five_years():
    counts = search(seed=1, histories=80)
    assert [name for name, count in counts.items() if not count] == []


@pytest.mark.costly
@pytest.mark.parametrize("function", FAULTS)
def test_the_search_finds_a_known_fault(function, monkeypatch):
    fault, rule = FAULTS[function]
    monkeypatch.setattr(f"release.rules.{function}", fault)
    with pytest.raises(AssertionError, match=rule):
        search(seed=1, histories=200)
