import pytest

from services.containers.host import disks
from services.containers.lifecycle import addressing, testkit_directories, testkit_histories
from services.containers.lifecycle.testkit_directories import DirectoryHistory
from services.containers.model import data_rules
from services.containers.model.container import Container
from services.containers.units import definition, service


def test_no_history_of_a_host_breaks_a_rule(host):
    assert set(testkit_histories.search(host, range(3, 7), 30)) == testkit_histories.EVENTS


@pytest.mark.costly
@pytest.mark.parametrize(
    ("module", "function", "problem"),
    [
        (definition, "_data_check", "starts beside another writer"),
        (service, "_dependencies", "starts too early"),
        (addressing, "_owners", "an address is used twice"),
    ],
)
def test_the_histories_find_a_fault_that_is_put_back(host, monkeypatch, module, function, problem):
    monkeypatch.setattr(module, function, lambda *_: {})
    with pytest.raises(AssertionError, match=problem):
        testkit_histories.search(host, range(9), 40)


def test_the_histories_find_a_safeguard_that_guesses(host, monkeypatch):
    monkeypatch.setattr(data_rules, "servers_of", lambda *_: {"every writer is a rival"})
    with pytest.raises(AssertionError, match=r"is not back|is refused"):
        testkit_histories.search(host, range(9), 40)


@pytest.mark.costly
def test_no_history_starts_a_service_without_its_directory(host):
    counts = testkit_histories.search(host, range(3), 40, DirectoryHistory)
    assert set(counts) == testkit_directories.EVENTS


@pytest.mark.parametrize(
    "fault",
    [(disks, "is_unmounted", lambda _: False), (Container, "place_of", lambda _, source: source)],
)
def test_the_histories_need_both_guards_of_directories(host, monkeypatch, fault):
    monkeypatch.setattr(*fault)
    with pytest.raises(AssertionError, match="starts without its data"):
        testkit_histories.search(host, range(9), 40, DirectoryHistory)
