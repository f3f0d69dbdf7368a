import re

import pytest

from services.lib.web import colours, style_sheet


@pytest.mark.parametrize("colour", ["#ffff00", "#000000", "#ffffff", "#0a6ebd"])
def test_all_text_is_readable_in_both_schemes(colour):
    def values(name):
        found = re.findall(rf"--{name}: (#\w+)", style_sheet.stylesheet(colour))
        assert len(found) == 2
        return map(colours.parse, found)

    texts = ("text", "soft", "good", "bad", "warn", "accent")
    pairs = [(text, background) for text in texts for background in ("page", "card")]
    for text, background in [*pairs, ("on-accent", "accent")]:
        assert min(map(colours.contrast, values(text), values(background))) >= 4.5, text


def test_a_brand_without_a_colour_gets_the_neutral_one():
    assert [style_sheet.brand_colour(ansi) for ansi in ("38;2;1;2;3", "1", "")] == [
        "#010203",
        style_sheet.COLOUR,
        style_sheet.COLOUR,
    ]
