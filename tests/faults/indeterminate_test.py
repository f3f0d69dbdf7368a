from tests.faults.history import Kind, Operation, Outcome
from tests.faults.indeterminate import resolve
from tests.faults.linearizability import check

PUT = Operation(0, "k", Kind.WRITE, 0, 1, Outcome.OK, "a", revision=2)
LOST_DELETIONS = [Operation(n, "k", Kind.WRITE, 2, 3, Outcome.UNKNOWN, "") for n in range(100)]
EVENTS = {2: ("k", "a"), 3: ("k", "")}


def read(start, value, revision):
    return Operation(0, "k", Kind.READ, start, start + 1, Outcome.OK, value, revision=revision)


def test_one_of_many_indeterminate_deletions_explains_an_event():
    history, unexplained = resolve([PUT, *LOST_DELETIONS, read(4, "a", 2), read(6, "", 3)], EVENTS)
    assert (len(history), unexplained, check(history)) == (4, [], [])


def test_a_stale_read_is_still_a_violation():
    history, _ = resolve([PUT, *LOST_DELETIONS, read(4, "", 3), read(6, "a", 2)], EVENTS)
    assert check(history)


def test_an_event_without_a_matching_request_is_reported():
    wrong_condition = Operation(1, "k", Kind.SWAP, 2, 3, Outcome.UNKNOWN, "", "other")
    too_late = Operation(2, "k", Kind.WRITE, 9, 10, Outcome.UNKNOWN, "")
    assert resolve([PUT, wrong_condition, read(4, "", 3), too_late], EVENTS)[1] == [3]
