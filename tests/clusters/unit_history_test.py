"""Parsing of journals, and detection of gaps and overlaps between runs."""

import json
import math

import pytest

from tests.clusters.unit_history import (
    COMMAND,
    Run,
    duplicated,
    running,
    runs,
    stopped,
    time_to_start,
)

STARTED, ENDED, FAILED = (word.partition("=")[2] for word in COMMAND.split()[-3:])


def journal(*lines):
    return "\n".join(
        json.dumps(
            {"UNIT": unit, "MESSAGE_ID": message, "__REALTIME_TIMESTAMP": f"{timestamp}000000"}
        )
        for timestamp, unit, message in lines
    )


def test_runs() -> None:
    text = journal((1, "a", STARTED), (2, "b", STARTED), (3, "a", ENDED), (4, "a", ENDED))
    assert list(runs("m", text)) == [Run("a", "m", 1.0, 3.0), Run("b", "m", 2.0)]
    assert list(runs("m", journal((5, "a", FAILED)))) == []
    assert running([Run("a", "m", 1.0, 3.0), Run("b", "m", 2.0)]) == {"b": {"m"}}


MOVES = {
    "moved after it had ended": ([Run("u", "a", 0, 5), Run("u", "b", 6)], False, True),
    "moved before it ended": ([Run("u", "a", 0, 5), Run("u", "b", 4)], True, False),
    "restarted on the same machine": ([Run("u", "a", 0, 5), Run("u", "a", 5)], False, True),
    "still running": ([Run("u", "a", 0)], False, False),
    "stopped permanently": ([Run("u", "a", 0, 5)], False, True),
    "another unit ran": ([Run("u", "a", 0, 5), Run("v", "b", 0)], False, True),
}


@pytest.mark.parametrize(("history", "overlap", "gap"), MOVES.values(), ids=MOVES)
def test_overlaps_and_gaps_are_detected(history, overlap, gap) -> None:
    assert duplicated(history) == ({"u"} if overlap else set())
    assert stopped(history, 1) == ({("u", "a")} if gap else set())
    assert stopped(history, 5.5) == set()


def test_failover_time() -> None:
    history = [Run("u", "a", 0), Run("u", "b", 12), Run("v", "b", 14, 15), Run("v", "c", 20)]
    assert time_to_start(history, {"u", "v"}, "a", 10) == 4
    assert time_to_start(history, {"u", "w"}, "a", 10) == math.inf
    assert time_to_start(history, (), "a", 10) == 0
