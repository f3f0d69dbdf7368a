"""Planning and evaluation of power cuts. tests/updates/update_power_cuts_test.py has real ones."""

from collections import Counter

import pytest

from services.lib.release.version import Version
from tests.harness.scenario import ScenarioError
from tests.updates.power_cuts import booted_new_release, plan_cuts
from tests.updates.progress import Stage

OLD, NEW, THIRD = Version(324, 0, 0), Version(325, 0, 0), Version(323, 0, 0)


def test_a_seed_gives_the_same_cuts() -> None:
    assert plan_cuts(7, 50)[:10] == plan_cuts(7, 10) != plan_cuts(8, 10)
    assert [cut.number for cut in plan_cuts(7, 50)] == list(range(1, 51))


def test_short_stages_are_cut_as_often_as_long_ones() -> None:
    assert Counter(cut.stage for cut in plan_cuts(7, 50)) == dict.fromkeys(Stage, 10)


def test_either_release_may_boot_after_a_cut_during_uki_installation() -> None:
    assert booted_new_release(NEW, OLD, NEW, Stage.FINALIZE)
    assert not booted_new_release(OLD, OLD, NEW, Stage.FINALIZE)


@pytest.mark.parametrize(
    ("booted", "stage"),
    [
        pytest.param(THIRD, Stage.WRITE, id="the release that was being overwritten"),
        pytest.param(OLD, Stage.REBOOT, id="an installed release is lost"),
    ],
)
def test_booting_the_wrong_release_is_an_error(booted: Version, stage: Stage) -> None:
    with pytest.raises(ScenarioError, match=f"{booted} is running, expected"):
        booted_new_release(booted, OLD, NEW, stage)
