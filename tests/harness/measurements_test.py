import pytest

from tests.harness.measurements import Display, Row, table


@pytest.mark.parametrize(
    ("row", "met"),
    [
        pytest.param(Row("a", 1.0, "s", 2.0), True, id="below"),
        pytest.param(Row("a", 2.0, "s", 2.0), True, id="equal"),
        pytest.param(Row("a", 2.1, "s", 2.0), False, id="above"),
        pytest.param(Row("a", 2.1, "s"), None, id="no-limit"),
    ],
)
def test_met(row: Row, met: bool | None) -> None:
    assert row.met is met
    assert row.as_dict()["met"] is met


def test_table_is_aligned_and_marks_exceeded_limits() -> None:
    text = table([Row("boot", 12.34, "s", 13.0), Row("memory", 90, "MB", 80, "idle")])
    first, second, third = text.splitlines()
    assert first.startswith("name") and "limit" in first
    assert "12.3 s" in second and "ok" in second
    assert "FAILED" in third and third.endswith("idle")
    assert second.index("13 s") + len("13 s") == third.index("80 MB") + len("80 MB")


def test_table_shows_the_requested_decimals() -> None:
    assert "1.54 times" in table([Row("ratio", 1.541, "times", 1.5, decimals=2)])


def test_limits_and_targets_have_their_own_columns_and_verdicts() -> None:
    rows = [Row("memory", value, "MiB", 95, target=80) for value in (80, 85, 96)]
    assert table(rows).splitlines() == [
        "name    measured   limit          target",
        "memory  80.0 MiB  95 MiB  ok      80 MiB  met",
        "memory  85.0 MiB  95 MiB  ok      80 MiB  missed",
        "memory  96.0 MiB  95 MiB  FAILED  80 MiB  missed",
    ]


def test_a_cost_is_shown_as_a_rate_and_stays_a_cost_in_json() -> None:
    rate = Display("/s", 1000, inverse=True, name="checks")
    row = Row("time per check", 0.5, "ms", decimals=0, target=0.25, display=rate, repeats=(0.4, 1))
    assert table([row]).splitlines() == [
        "name    measured           range  target",
        "checks    2000/s  1000 to 2500/s  4000/s  missed",
    ]
    assert row.as_dict() == {
        "name": "time per check",
        "value": 0.5,
        "unit": "ms",
        "limit": None,
        "met": None,
        "note": "",
        "target": 0.25,
        "target_met": False,
        "repeats": [0.4, 1],
    }
