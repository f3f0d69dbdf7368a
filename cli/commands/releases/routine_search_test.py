"""The quick search of the release routine. `tests/release/rules_search_test.py` is the deep one."""

import pytest

from cli.commands.releases.testkit_routine import search
from cli.publication import CommandRepository
from release.workflows.comparison import changes

SEED = 1123
"""Its history has every operation and meets every rule."""
_deliver, _previous = CommandRepository.deliver, changes._previous


def _deliver_no_pause(repository, options, *needs):
    if options.get("percent") != 0:
        _deliver(repository, options, *needs)


FAULTS = {
    "cli.publication.CommandRepository.deliver": (_deliver_no_pause, "machines see|is behind"),
    "release.workflows.comparison.changes._previous": (
        lambda guard, state, _, version: _previous(guard, state, "alpha", version),
        "the notes (name every|claim no other) change",
    ),
    "release.repository.edit.is_aging": (lambda *_: False, "the timer keeps the repository valid"),
    "release.rules.losses._known_reason": (
        lambda state, version, loss: loss.reason,
        "ordinary work is not refused",
    ),
}


@pytest.mark.costly
def test_the_routine_holds(tmp_path):
    counts = search(tmp_path, SEED, histories=1)
    assert [name for name, count in counts.items() if not count] == []


@pytest.mark.costly
@pytest.mark.parametrize("function", FAULTS)
def test_the_search_finds_a_known_fault(function, tmp_path, monkeypatch):
    fault, rule = FAULTS[function]
    monkeypatch.setattr(function, fault)
    with pytest.raises(AssertionError, match=rule):
        search(tmp_path, SEED, histories=1)
