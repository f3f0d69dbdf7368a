from tests.clusters.life import plan, run


def test_every_step_has_an_action():
    assert plan.STEPS.keys() == run.ACTIONS.keys()


def test_seeds_give_possible_steps_and_together_all_of_them():
    drawn = [plan.draw(seed, 3, 8) for seed in range(1, 21)]
    assert drawn[0] == plan.draw(1, 3, 8)
    assert not any(plan.impossible(3, names) for names in drawn)
    assert {name for names in drawn for name in names} == plan.STEPS.keys()


def test_impossible_steps_are_named():
    assert plan.impossible(1, ["add-member", "evict-member"]) == "evict-member"
    assert plan.impossible(3, ["dance"]) == "dance"
