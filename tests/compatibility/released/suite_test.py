from pathlib import Path
from threading import Barrier

import pytest

from tests.compatibility.released.suite import (
    data_checks,
    run_checks,
    run_side_by_side,
)
from tests.harness.scenario import ScenarioError


def test_a_missing_sample_is_an_error_and_not_a_pass(tmp_path):
    with pytest.raises(ScenarioError, match="has no sample etcd-data.tar.xz"):
        data_checks(tmp_path)


@pytest.mark.parametrize("jobs", [1, 2])
def test_a_failed_check_does_not_stop_the_others(jobs):
    error = ScenarioError("differs")

    def fail(work):
        raise error

    checks = [(Path("a"), fail), (Path("b"), lambda work: f"{len(list(work.iterdir()))} files")]
    assert list(run_checks(checks, jobs)) == [(Path("a"), error), (Path("b"), "0 files")]


def test_parallel_checks_overlap_and_have_their_own_directories():
    both = Barrier(2, timeout=60)

    def meet(work):
        both.wait()
        return str(work)

    results = dict(run_checks([(Path("a"), meet), (Path("b"), meet)], jobs=2))
    assert len(set(results.values())) == 2


def test_two_lists_overlap_and_all_their_results_are_reported():
    both, error = Barrier(2, timeout=60), ScenarioError("differs")

    def meet(work):
        both.wait()
        return "met"

    def fail(work):
        raise error

    results = run_side_by_side([("a", fail), ("b", meet)], [("c", meet), ("d", fail)])
    assert list(results) == [("a", error), ("b", "met"), ("c", "met"), ("d", error)]
