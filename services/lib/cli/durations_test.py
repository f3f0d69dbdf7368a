import math
import random

import pytest

from services.lib.cli.durations import format_age, format_duration, parse_duration
from services.lib.text.gotext import GoError


@pytest.mark.parametrize(
    ("text", "seconds"),
    [
        ("0", 0),
        ("-0s", 0),
        ("100ms", 0.1),
        ("+1m.5s", 60.5),
        ("1.5h", 5400),
        ("1d12h", 129600),
        ("1.5d", 129600),
        ("12H", 43200),
        ("2 Weeks", 1209600),
    ],
)
def test_parse(text, seconds):
    assert parse_duration(text) == seconds


def test_options():
    assert parse_duration("-2s", negative=True) == -2
    assert [parse_duration(text, bare_seconds=True) for text in ("5.", "1m30")] == [5, 90]
    assert parse_duration("999999d", maximum=math.inf) == 999999 * 86400
    with pytest.raises(GoError):
        parse_duration("9" * 400 + "s", maximum=math.inf)
    with pytest.raises(GoError):
        parse_duration("1.2.3", bare_seconds=True)


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("5", 'time: missing unit in duration "5"'),
        ("", 'time: invalid duration ""'),
        ("2562048h", 'time: invalid duration "2562048h"'),
        ("x", 'time: invalid duration "x"'),
        ("1s.", 'time: invalid duration "1s."'),
        ("5M", 'time: unknown unit "M" in duration "5M"'),
        ("-1s", "negative duration -1s"),
    ],
)
def test_parse_rejects(text, message):
    with pytest.raises(GoError) as caught:
        parse_duration(text)
    assert str(caught.value) == message


@pytest.mark.parametrize(
    ("seconds", "text"),
    [
        (0.0, "0s"),
        (1.1e-7, "110ns"),
        (1.5e-6, "1.5µs"),
        (0.001997309, "1.997309ms"),
        (1.0, "1s"),
        (123.4, "2m3.4s"),
        (-3600, "-1h0m0s"),
    ],
)
def test_format(seconds, text):
    assert format_duration(seconds) == text


def test_what_is_formatted_can_be_parsed():
    rng = random.Random(1)
    for _ in range(500):
        seconds = rng.randrange(-(10**6), 10**6) * 10.0 ** rng.randrange(-9, 3)
        assert parse_duration(format_duration(seconds), negative=True) == pytest.approx(seconds)


@pytest.mark.parametrize(
    ("seconds", "short", "prose"),
    [(0, "0s", "0 s"), (200, "3m20s", "3 min 20 s"), (172860, "2d0h", "2 d 1 min")],
)
def test_format_age(seconds, short, prose):
    assert (format_age(seconds), format_age(seconds, prose=True)) == (short, prose)
