"""Tests of the verdict of the isolation scenario."""

from tests.containers.isolation import ATTEMPTS, AttemptOutcome, compare

EXPECTED = [attempt.expected for attempt in ATTEMPTS]
CONTROL = [attempt.control for attempt in ATTEMPTS]


def test_the_expected_outcomes_pass():
    table, passed = compare(EXPECTED, CONTROL)
    assert passed and "EXPECTED" not in table


def test_a_denial_proves_nothing_if_the_control_fails_too():
    table, passed = compare(EXPECTED, [AttemptOutcome.FAILS, *CONTROL[1:]])
    assert not passed and table.splitlines()[1].endswith("EXPECTED denied and works")
