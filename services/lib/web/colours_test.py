from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from services.lib.web import colours
from services.lib.web.colours import Colour

PART = st.integers(0, 255)
COLOUR = st.tuples(PART, PART, PART)


@pytest.mark.parametrize(
    ("one", "other", "ratio"),
    [
        ("#000000", "#ffffff", 21.0),
        ("#777777", "#ffffff", 4.48),
        ("#0a6ebd", "#ffffff", 5.3),
        ("#1a7f37", "#121212", 3.69),
    ],
)
def test_contrast_is_that_of_wcag(one: str, other: str, ratio: float) -> None:
    found = colours.contrast(colours.parse(one), colours.parse(other))
    assert found == pytest.approx(ratio, abs=0.05)


@pytest.mark.parametrize(
    ("ansi", "colour"),
    [
        ("38;5;75", "#5fafff"),
        ("1;38;5;208", "#ff8700"),
        ("38;5;244", "#808080"),
        ("38;2;1;2;300", "#0102ff"),
        ("0;34", "#0000cd"),
        ("1", None),
    ],
)
def test_ansi_colours(ansi: str, colour: str | None) -> None:
    found = colours.from_ansi(ansi)
    assert (found and colours.to_hex(found)) == colour


@given(COLOUR, COLOUR)
def test_every_colour_can_be_made_readable(colour: Colour, background: Colour) -> None:
    moved = colours.with_contrast(colour, background)
    assert colours.contrast(moved, background) >= colours.MIN_CONTRAST
    if colours.contrast(colour, background) >= colours.MIN_CONTRAST:
        assert moved == colour
