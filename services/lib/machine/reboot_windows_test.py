from __future__ import annotations

import datetime
from zoneinfo import ZoneInfo

import pytest

from services.lib.machine.reboot_windows import WindowError, Windows, parse_window

BERLIN = ZoneInfo("Europe/Berlin")


def at(text: str, zone: datetime.tzinfo = BERLIN) -> datetime.datetime:
    return datetime.datetime.fromisoformat(text).replace(tzinfo=zone)


# 2026-12-21 is a Monday.
@pytest.mark.parametrize(
    ("start", "length", "now", "next_open"),
    [
        pytest.param("14:00", "1h", "2026-12-21 12:00", "2026-12-21 14:00", id="later today"),
        pytest.param("14:00", "1h", "2026-12-21 14:00", "2026-12-21 14:00", id="on the dot"),
        pytest.param("14:00", "1h", "2026-12-21 14:59", "2026-12-21 14:59", id="inside"),
        pytest.param("14:00", "1h", "2026-12-21 15:00", "2026-12-22 14:00", id="just over"),
        pytest.param("23:00", "2h30m", "2026-12-22 01:29", "2026-12-22 01:29", id="after midnight"),
        pytest.param("Thu 23:00", "2h", "2026-12-21 12:00", "2026-12-24 23:00", id="this week"),
        pytest.param("Thu 23:00", "2h", "2026-12-25 00:30", "2026-12-25 00:30", id="into Friday"),
        pytest.param("thu 23:00", "2h", "2026-12-25 01:00", "2026-12-31 23:00", id="next week"),
        pytest.param("Monday 9:05", "1h", "2026-12-22 12:00", "2026-12-28 09:05", id="by its name"),
        pytest.param("Mon 00:00", "9999h", "2026-12-27 12:00", "2026-12-27 12:00", id="always"),
        pytest.param("14:00", "0", "2026-12-21 14:00:30", "2026-12-21 14:00:30", id="a moment"),
        pytest.param(
            "02:30", "1h", "2026-03-29 01:59", "2026-03-29 03:30", id="in the skipped hour"
        ),
        pytest.param("01:30", "1h", "2026-03-29 03:29", "2026-03-29 03:29", id="over the change"),
        pytest.param("01:30", "1h", "2026-03-29 03:30", "2026-03-30 01:30", id="elapsed time"),
        pytest.param("02:30", "30m", "2026-10-25 01:00", "2026-10-25 02:30", id="the first 2:30"),
    ],
)
def test_next_open(start: str, length: str, now: str, next_open: str) -> None:
    found = parse_window(start, length, BERLIN).next_open(at(now))
    assert found.timestamp() == at(next_open).timestamp()


def test_an_hour_that_comes_twice_has_one_window() -> None:
    window = parse_window("02:30", "30m", BERLIN)
    second = at("2026-10-25 02:30").replace(fold=1)
    assert window.next_open(second).timestamp() == at("2026-10-26 02:30").timestamp()


def test_window_uses_its_time_zone() -> None:
    window = parse_window("Sun 23:30", "1h", ZoneInfo("Asia/Tokyo"))
    assert window.next_open(at("2026-12-21 00:00")) == at("2026-12-27 15:30")
    assert str(window) == "Sunday 23:30 (Asia/Tokyo), for 1:00 h"


@pytest.mark.parametrize(
    ("start", "length", "expected"),
    [
        ("", "1h", "start ''"),
        ("14", "1h", "start '14'"),
        ("24:00", "1h", "start '24:00'"),
        ("12:60", "1h", "start '12:60'"),
        ("Foo 12:00", "1h", "start 'Foo 12:00'"),
        ("T 12:00", "1h", "start 'T 12:00'"),
        ("Mon Tue 12:00", "1h", "start 'Mon Tue 12:00'"),
        ("14:00", "60", "missing unit"),
        ("14:00", "-1h", "negative duration"),
        ("14:00", "an hour", "invalid duration"),
    ],
)
def test_invalid_window_is_rejected(start: str, length: str, expected: str) -> None:
    with pytest.raises(WindowError, match=expected) as caught:
        parse_window(start, length, BERLIN)
    assert caught.value.hint


def test_windows_that_touch_form_one_period() -> None:
    starts = ("Sun 23:00", "Mon 00:00", "Wed 04:00")
    windows = Windows(tuple(parse_window(start, "1h", BERLIN) for start in starts))
    assert windows.period(at("2026-12-21 00:30")) == (
        at("2026-12-20 23:00"),
        at("2026-12-21 01:00"),
    )
    assert windows.next_open(at("2026-12-21 01:00")) == at("2026-12-23 04:00")
