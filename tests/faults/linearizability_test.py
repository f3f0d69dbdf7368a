import json
from itertools import permutations
from math import inf
from pathlib import Path
from random import Random

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from tests.faults.history import Kind, Operation, Outcome, save
from tests.faults.linearizability import check, check_key, step

OK, REFUSED, UNKNOWN = Outcome.OK, Outcome.REFUSED, Outcome.UNKNOWN


def op(
    kind: Kind,
    start: float,
    end: float,
    value: str = "",
    outcome: Outcome = OK,
    expected: str = "",
    key: str = "k",
) -> Operation:
    return Operation(0, key, kind, start, end, outcome, value, expected)


def read(start: float, end: float, value: str) -> Operation:
    return op(Kind.READ, start, end, value)


def write(start: float, end: float, value: str, outcome: Outcome = OK) -> Operation:
    return op(Kind.WRITE, start, end, value, outcome)


def swap(start: float, end: float, old: str, new: str, outcome: Outcome = OK) -> Operation:
    return op(Kind.SWAP, start, end, new, outcome, old)


GOOD = {
    "nothing": [],
    "missing-key": [read(0, 1, "")],
    "read-what-was-written": [write(0, 1, "a"), read(2, 3, "a")],
    "overlapping-read-before": [write(0, 5, "a"), read(1, 2, "")],
    "overlapping-read-after": [write(0, 5, "a"), read(1, 2, "a")],
    "unknown-write-happened": [write(0, 1, "a", UNKNOWN), read(5, 6, "a")],
    "unknown-write-happens-late": [
        write(0, 1, "a", UNKNOWN),
        read(2, 3, ""),
        read(5, 6, "a"),
    ],
    "unknown-write-never": [write(0, 1, "a", UNKNOWN), read(5, 6, "")],
    "swap": [write(0, 1, "a"), swap(2, 3, "a", "b"), read(4, 5, "b")],
    "swap-refused": [write(0, 1, "a"), swap(2, 3, "x", "b", REFUSED), read(4, 5, "a")],
    "two-writers": [write(0, 9, "a"), write(0, 9, "b"), read(2, 3, "b"), read(4, 5, "a")],
}

BAD = {
    "lost-write": [write(0, 1, "a"), read(2, 3, "")],
    "stale-read": [write(0, 1, "a"), write(2, 3, "b"), read(4, 5, "a")],
    "back-in-time": [write(0, 9, "a"), read(1, 2, "a"), read(3, 4, "")],
    "out-of-nowhere": [read(0, 1, "a")],
    "refused-write-seen": [write(0, 1, "a", REFUSED), read(2, 3, "a")],
    "unknown-write-undone": [
        write(0, 1, "a"),
        write(2, 3, "b", UNKNOWN),
        read(4, 5, "b"),
        read(6, 7, "a"),
    ],
    "swap-that-cannot-be": [write(0, 1, "a"), swap(2, 3, "x", "b")],
    "swap-wrongly-refused": [write(0, 1, "a"), swap(2, 3, "a", "b", REFUSED)],
    "two-swaps-win": [write(0, 1, "a"), swap(2, 5, "a", "b"), swap(2, 5, "a", "c")],
}


@pytest.mark.parametrize("history", GOOD.values(), ids=GOOD)
def test_linearizable_histories_pass(history: list[Operation]) -> None:
    assert check(history) == []


@pytest.mark.parametrize("history", BAD.values(), ids=BAD)
def test_non_linearizable_histories_fail(history: list[Operation]) -> None:
    (violation,) = check(history)
    assert violation.key == "k" and violation.operations


def test_keys_are_checked_independently() -> None:
    history = [op(Kind.WRITE, 0, 1, "a", key="good"), op(Kind.READ, 2, 3, "z", key="bad")]
    assert [violation.key for violation in check(history)] == ["bad"]


def brute_force(operations: list[Operation]) -> bool:
    """Check linearizability by its definition, trying every order of every valid subset."""
    optional = [o for o in operations if o.outcome is UNKNOWN and o.kind is not Kind.READ]
    certain = [
        o
        for o in operations
        if o.outcome is not UNKNOWN and not (o.kind is Kind.WRITE and o.outcome is REFUSED)
    ]
    for chosen in range(1 << len(optional)):
        done = certain + [o for i, o in enumerate(optional) if chosen >> i & 1]
        if any(_explains(order) for order in permutations(done)):
            return True
    return False


def _explains(order: tuple[Operation, ...]) -> bool:
    value, latest = "", -inf
    for operation in order:
        latest = max(latest, operation.start)
        if operation.deadline < latest:
            return False
        after = step(operation, value)
        if after is None:
            return False
        value = after
    return True


times = st.tuples(st.integers(0, 6), st.integers(1, 4))
values = st.sampled_from(["", "a", "b"])


@st.composite
def operations(draw: st.DrawFn) -> Operation:
    kind = draw(st.sampled_from(Kind))
    start, length = draw(times)
    outcome = draw(st.sampled_from([OK, OK, OK, UNKNOWN, REFUSED]))
    if kind is Kind.READ:
        outcome = OK
    return op(kind, start, start + length, draw(values), outcome, draw(values))


@pytest.mark.costly
@settings(max_examples=1500)
@given(st.lists(operations(), max_size=5))
def test_the_search_agrees_with_the_definition(history: list[Operation]) -> None:
    assert (check_key("k", history) is None) == brute_force(history)


def simulated(seed: int, count: int) -> list[Operation]:
    """Generate a linearizable history of eight clients on an atomic register."""
    random = Random(seed)
    register, now = "", 0.0
    free = [0.0] * 8
    history: list[Operation] = []
    for index in range(count):
        client = random.randrange(8)
        now = max(now, free[client]) + random.random() * 0.1
        start, end = now - random.random() * 0.3, now + random.random() * 0.3
        start = max(start, free[client])
        free[client] = end + 0.001
        if random.random() < 0.5:
            history.append(Operation(client, "k", Kind.READ, start, end, OK, register))
        else:
            outcome = UNKNOWN if random.random() < 0.1 else OK
            value = str(index)
            history.append(Operation(client, "k", Kind.WRITE, start, end, outcome, value))
            if outcome is OK or random.random() < 0.5:
                register = value
    return history


@pytest.mark.parametrize("seed", range(5))
def test_long_histories_can_be_checked(seed: int) -> None:
    history = simulated(seed, 2000)
    assert check(history) == []
    reads = [i for i, o in enumerate(history) if o.kind is Kind.READ and i > 1000]
    at = Random(seed).choice(reads)
    wrong = history[at]
    history[at] = Operation(0, "k", Kind.READ, wrong.start, wrong.end, OK, "never written")
    assert len(check(history)) == 1


def test_a_saved_history_has_a_line_for_each_operation(tmp_path: Path) -> None:
    history = simulated(1, 20)
    save(tmp_path / "h", history)
    rows = map(json.loads, (tmp_path / "h").read_text().splitlines())
    assert history == [
        Operation(**row | {"kind": Kind(row["kind"]), "outcome": Outcome(row["outcome"])})
        for row in rows
    ]
