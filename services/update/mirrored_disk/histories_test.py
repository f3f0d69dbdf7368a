import pytest

from services.update.mirrored_disk import members, steps
from services.update.mirrored_disk.testkit import live, search


@pytest.mark.costly
def test_nothing_goes_backwards_and_the_mirror_becomes_whole():
    assert search([*range(100), 1204, 1590, 1947, 2995675895])


@pytest.mark.parametrize(
    ("module", "name", "fault"),
    [
        (members, "survivor_after", lambda *_, **__: None),
        (steps, "with_tries_counted", lambda source, _: source),
    ],
)
def test_the_search_finds_a_known_fault(monkeypatch, module, name, fault):
    monkeypatch.setattr(module, name, fault)
    with pytest.raises((AssertionError, StopIteration)):
        list(map(live, range(100)))
