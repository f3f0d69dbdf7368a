"""The brand's name, logo and colours in the web console."""

import html
import re
from dataclasses import replace
from pathlib import Path

import pytest

from services.lib.web import colours
from tools.brand import load_brand
from tools.image.console_step import branded, stylesheet
from tools.image.tree.nodes import content, file

ROOT = Path(__file__).resolve().parents[2]
BRAND = load_brand(ROOT / "os/brands/strake")
TEMPLATE = (ROOT / "os/image/cockpit/branding.css").read_text()


def test_another_brand_leaves_no_trace_of_the_base() -> None:
    acme = replace(
        BRAND, id="acme", name="Acme", urls=replace(BRAND.urls, home="https://a.example")
    )
    unit, page = "usr/lib/systemd/system/cockpit.socket", "usr/share/cockpit/users/index.html"
    tree = {
        unit: file(unit, (ROOT / "os/image/cockpit/overlay" / unit).read_bytes(), "overlay"),
        page: file(page, b"<head></head>", "cockpit-system"),
    }
    for _ in range(2):
        tree |= {node.path: node for node in branded(tree, acme, TEMPLATE)}
    assert b"strake" not in content(tree, unit)
    assert b'"Acme"' in content(tree, "usr/share/cockpit/branding/acme/branding.css")
    assert content(tree, page).count(b"static/branding.css") == 1


def test_a_name_stays_text() -> None:
    name = 'Ö "<b>" \\ ${ID} & Co'
    (literal,) = re.findall(r'content: "(.*)";', stylesheet(TEMPLATE, replace(BRAND, name=name)))
    assert not set(literal) & set('"<\\$')
    assert html.unescape(literal) == name


@pytest.mark.parametrize("ansi", ["38;5;75", "1;33", "30", "38;2;255;255;255", "1"])
def test_every_colour_is_readable_in_both_themes(ansi: str) -> None:
    text = stylesheet(TEMPLATE, replace(BRAND, colour=ansi))
    light, dark = map(colours.parse, re.findall(r"--brand-accent: (#\w+)", text))
    assert colours.contrast(light, colours.parse("#f2f2f2")) >= colours.MIN_CONTRAST
    assert colours.contrast(dark, colours.parse("#292929")) >= colours.MIN_CONTRAST
