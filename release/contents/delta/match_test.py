"""Tests of the match search, with windows so small that content moves out of them."""

from __future__ import annotations

import random

import pytest

from release.contents.delta import match

WINDOW = 8192


@pytest.mark.parametrize("grown", [True, False], ids=["grown", "shrunk"])
def test_content_that_moved_by_a_window(grown: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(match, "WINDOW", WINDOW)
    monkeypatch.setattr(match, "REACH", WINDOW // 2)
    long = random.Random(1).randbytes(6 * WINDOW)
    short = long[WINDOW:]
    old, new = (short, long) if grown else (long, short)
    found = match.find_matches(old, new, growth=len(new) - len(old))
    assert sum(one.end - one.start for one in found) >= len(short)
