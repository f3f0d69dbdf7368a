"""Colour conversion, and contrast as WCAG 2 defines it."""

from __future__ import annotations

import math
import re

Colour = tuple[int, int, int]

MIN_CONTRAST = 4.5
"""The minimum contrast ratio between text and its background (WCAG 2, level AA)."""

_BASIC = (0, 205)
_CUBE = (0, 95, 135, 175, 215, 255)
_FIRST_IN_CUBE = 16
_FIRST_GREY = 232
_BLACK = (0, 0, 0)
_WHITE = (255, 255, 255)


def parse(text: str) -> Colour:
    """Parse a colour in `#rrggbb` notation."""
    return int(text[1:3], 16), int(text[3:5], 16), int(text[5:7], 16)


def to_hex(colour: Colour) -> str:
    """Format a colour as `#rrggbb`."""
    return "#{:02x}{:02x}{:02x}".format(*colour)


def from_ansi(ansi: str) -> Colour | None:
    """Return the foreground colour of an ANSI_COLOR value (os-release(5)), or None if unset."""
    if match := re.search(r"\b38;2;(\d+);(\d+);(\d+)", ansi):  # Red, green and blue.
        return min(int(match[1]), 255), min(int(match[2]), 255), min(int(match[3]), 255)
    if match := re.search(r"\b38;5;(\d+)", ansi):  # One of 256 colours.
        return _indexed(min(int(match[1]), 255))
    if match := re.search(r"\b[39]([0-7])\b", ansi):  # One of 8 colours, normal or bright.
        return _indexed(int(match[1]))
    return None


def _indexed(number: int) -> Colour:
    """Return a colour of xterm's palette: 16 basic ones, a cube of 6 x 6 x 6, and 24 greys."""
    if number < _FIRST_IN_CUBE:  # The lowest three bits switch on red, green and blue.
        return _BASIC[number & 1], _BASIC[(number >> 1) & 1], _BASIC[(number >> 2) & 1]
    if number < _FIRST_GREY:
        red, rest = divmod(number - _FIRST_IN_CUBE, 36)
        green, blue = divmod(rest, 6)
        return _CUBE[red], _CUBE[green], _CUBE[blue]
    grey = 8 + 10 * (number - _FIRST_GREY)
    return grey, grey, grey


def contrast(one: Colour, other: Colour) -> float:
    """Return the contrast ratio of two colours, from 1 to 21."""
    low, high = sorted((_luminance(one), _luminance(other)))
    return (high + 0.05) / (low + 0.05)


def _luminance(colour: Colour) -> float:
    """Return the relative luminance, by the formula of WCAG 2."""
    parts = (part / 255 for part in colour)
    red, green, blue = (
        part / 12.92 if part <= 0.04045 else math.pow((part + 0.055) / 1.055, 2.4) for part in parts
    )
    return 0.2126 * red + 0.7152 * green + 0.0722 * blue


def with_contrast(colour: Colour, *backgrounds: Colour) -> Colour:
    """Darken or lighten a colour until it has enough contrast with all of the backgrounds."""
    extreme = max(
        _BLACK,
        _WHITE,
        key=lambda candidate: min(contrast(candidate, background) for background in backgrounds),
    )
    for percent in range(101):
        moved = _mixed(colour, extreme, percent / 100)
        if all(contrast(moved, background) >= MIN_CONTRAST for background in backgrounds):
            return moved
    return extreme


def _mixed(one: Colour, other: Colour, share: float) -> Colour:
    red, green, blue = (round(a + (b - a) * share) for a, b in zip(one, other, strict=True))
    return red, green, blue
