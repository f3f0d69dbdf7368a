"""The rules of `testkit_history` in a few fixed histories. `deep_search_test` runs many more."""

from collections import Counter
from dataclasses import replace

import pytest

from services.update_server.policy import (
    decision,
    obstacles,
    replacement,
    rollouts,
    stage_parts,
    stages,
    stalls,
    thresholds,
)
from services.update_server.policy.testkit_fleet import live_through
from services.update_server.policy.testkit_history import RULES, History, search


@pytest.mark.parametrize("seed", range(1000, 1006))
def test_the_rules_hold_in_a_short_random_history(seed):
    History(seed, Counter()).run(50)


@pytest.mark.costly
def test_the_rules_hold_in_random_histories():
    assert search(0, 80, fleets=30).keys() >= RULES.keys()


@pytest.mark.parametrize("seed", [104444237, 104445515])
def test_a_change_of_version_that_a_restored_backup_has_missed_is_no_rollback(seed):
    History(seed, Counter()).run(50)


def test_no_machine_tries_a_barrier_if_a_later_one_is_halted():
    History(783419053, Counter()).run(50)


def test_no_machine_tries_a_barrier_if_a_later_one_lacks_its_architecture():
    History(104444510, Counter()).run(50)


def test_a_canary_with_a_full_disk_does_not_hold_up_daily_releases():
    live_through(104443894, Counter())


def test_a_machine_that_failed_before_the_rollout_finished_updates_in_its_next_window():
    live_through(310000471, Counter())


@pytest.mark.costly
@pytest.mark.parametrize(
    ("rule", "module", "name", "fault"),
    [
        ("evidence", stage_parts, "part_of", lambda *_, **__: stage_parts.Part.SOAKED),
        ("variant", stages, "take_place", lambda rollout, *_: rollout),
        ("canaries", rollouts, "lacks_canaries", lambda _: False),
        ("idle time", obstacles, "restriction", lambda *_: None),
        ("proven", decision, "fallbacks", lambda *_: []),
        ("way back", replacement, "choose", lambda _, group, *__: replace(group, halts={})),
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


@pytest.mark.costly
@pytest.mark.parametrize(
    ("rule", "module", "name", "fault"),
    [
        ("arrives", replacement, "_still_useful", lambda *_: ()),
        ("arrives", stage_parts, "_part_before_update", lambda *_: stage_parts.Part.EXPECTED),
        ("no stop", thresholds, "excess", lambda rollout: "failed" if rollout.failed else ""),
        ("says so", stalls, "watch", lambda _, rollout, *__: rollout),
    ],
    ids=["each release starts again", "fixed members", "errors stop", "no alarm"],
)
def test_the_fleets_find_a_fault_that_is_put_back(monkeypatch, rule, module, name, fault):
    def breaks_the_rule(seed):
        try:
            live_through(seed, Counter())
        except AssertionError as error:
            return RULES[rule] in str(error)
        return False

    monkeypatch.setattr(module, name, fault)
    assert any(map(breaks_the_rule, range(200)))
