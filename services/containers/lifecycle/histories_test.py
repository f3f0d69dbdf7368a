import pytest

from services.containers.lifecycle import addressing, testkit_histories
from services.containers.units import quadlet


def test_no_history_of_a_host_breaks_a_rule(host):
    assert set(testkit_histories.search(host, range(3, 6), 30)) == testkit_histories.EVENTS


@pytest.mark.parametrize(
    ("module", "function", "problem"),
    [
        (quadlet, "_writer_check", "starts beside another writer"),
        (quadlet, "_dependencies", "starts too early"),
        (addressing, "_owners", "an address is used twice"),
    ],
)
def test_the_histories_find_a_fault_that_is_put_back(host, monkeypatch, module, function, problem):
    monkeypatch.setattr(module, function, lambda *_: {})
    with pytest.raises(AssertionError, match=problem):
        testkit_histories.search(host, range(9), 40)
