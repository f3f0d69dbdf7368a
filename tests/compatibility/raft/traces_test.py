"""Replay our own traces, and any third-party traces in the STRAKE_RAFT_TRACES directory."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from tests.compatibility.raft.record import TRACES_DIR, WALKS, Walk, record
from tests.compatibility.raft.runner import find_traces, run_file

EXTERNAL_DIR = os.environ.get("STRAKE_RAFT_TRACES", "")
DIRECTORIES = (TRACES_DIR, *((Path(EXTERNAL_DIR),) if EXTERNAL_DIR else ()))


def cases() -> list[object]:
    return [
        pytest.param(path, id=str(path.relative_to(directory)))
        for directory in DIRECTORIES
        for path in find_traces(directory)
    ]


@pytest.mark.parametrize("path", cases())
def test_trace(path: Path) -> None:
    assert "\n".join(map(str, run_file(path))) == ""


def test_traces_are_found() -> None:
    assert all(map(find_traces, DIRECTORIES))


@pytest.mark.parametrize("walk", WALKS, ids=lambda walk: walk.name)
def test_checked_in_traces_are_reproducible(walk: Walk) -> None:
    """The checked-in traces match the output of `python -m tests.compatibility.raft.record`."""
    assert record(walk) == (TRACES_DIR / f"{walk.name}.txt").read_text()
