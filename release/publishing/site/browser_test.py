"""Test the pages in Chromium, served by a plain static web server."""

import re
import threading
from collections.abc import Iterator
from dataclasses import replace
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer

import pytest

from release.publishing.site import publish
from release.publishing.theme import Theme
from release.repository import Repository
from release.workflows.cut import cut
from release.workflows.cut.testkit import make_tree
from services.lib.web import colours
from tests.harness.browser import Browser, chromium

pytestmark = pytest.mark.costly

MARKUP = "<img src=x onerror=alert(1)>"
THEME = Theme("Acme", MARKUP, "#ffee00", b'<svg xmlns="http://www.w3.org/2000/svg"/>')
PAGES = {
    "front": "index.html",
    "release": "releases/alpha/324.0.1.html",
    "comparison": "changes/alpha/324.0.0..324.0.1.html",
}

_UNFOLD = "document.querySelectorAll('details').forEach(each => each.open = true)"
_COLOURS = """[...document.body.querySelectorAll('*')]
  .filter(each => [...each.childNodes].some(node => node.data?.trim()))
  .map(each => {
    let behind = each;
    while (getComputedStyle(behind).backgroundColor.startsWith('rgba')) behind = behind.parentNode;
    return [getComputedStyle(each).color, getComputedStyle(behind).backgroundColor];
  })"""
"""JavaScript that returns the foreground and background colour of each text element."""
_CONTROLS = "[...document.querySelectorAll('a, summary')].filter(each => each.checkVisibility())"


@pytest.fixture(scope="module")
def browser() -> Iterator[Browser]:
    with chromium() as opened:
        yield opened


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """Serve two releases that differ in many kernel options with long names; yield the URL."""
    tree = make_tree(tmp_path_factory.mktemp("site") / "tree")
    given = tree.request().repository
    pages = partial(publish.write, given.store, theme=THEME, formats={})
    request = replace(
        tree.request(), repository=Repository(given.store.directory, given.keys, pages)
    )
    cut(request, tree.effects())
    tree.overrides["kernel-facts"] = {"symbols": {f"{'LONG' * 20}{n}": MARKUP for n in range(30)}}
    cut(request, tree.effects())
    files = partial(SimpleHTTPRequestHandler, directory=given.store.directory)
    with ThreadingHTTPServer(("127.0.0.1", 0), files) as server:
        threading.Thread(target=server.serve_forever).start()
        yield f"http://127.0.0.1:{server.server_port}/"
        server.shutdown()


def colour(computed: str) -> colours.Colour:
    return colours.parse("#" + bytes(map(int, re.findall(r"\d+", computed))).hex())


@pytest.mark.parametrize("dark", [False, True], ids=["light", "dark"])
@pytest.mark.parametrize("width", [400, 1280])
@pytest.mark.parametrize("page", PAGES.values(), ids=PAGES)
def test_page_fits_the_viewport_and_has_enough_contrast(
    browser: Browser, site: str, page: str, width: int, dark: bool
) -> None:
    browser.open(site + page, width=width, dark=dark)
    browser.evaluate(_UNFOLD)
    assert not browser.scrolls_sideways()
    pairs = {(colour(text), colour(background)) for text, background in browser.evaluate(_COLOURS)}
    assert min(colours.contrast(*pair) for pair in pairs) >= colours.MIN_CONTRAST
    assert browser.evaluate("performance.getEntriesByType('resource').length") == 0
    assert browser.errors == []


def test_a_phone_shows_a_download_without_scrolling(browser: Browser, site: str) -> None:
    browser.open(site, width=400)
    assert browser.evaluate("document.querySelector('.get').getBoundingClientRect().bottom") < 700


@pytest.mark.parametrize("page", PAGES.values(), ids=PAGES)
def test_tab_key_reaches_every_control_with_visible_focus(
    browser: Browser, site: str, page: str
) -> None:
    browser.open(site + page)
    for number in range(browser.evaluate(f"{_CONTROLS}.length")):
        browser.call("Input.dispatchKeyEvent", type="keyDown", key="Tab", windowsVirtualKeyCode=9)
        assert browser.evaluate(f"{_CONTROLS}.indexOf(document.activeElement)") == number
        assert browser.evaluate("getComputedStyle(document.activeElement).outlineStyle") == "solid"


def test_link_expands_its_section_and_markup_is_escaped(browser: Browser, site: str) -> None:
    browser.open(site + PAGES["comparison"])
    assert not browser.evaluate("document.querySelector('#kernel').checkVisibility()")
    browser.click("a[href='#kernel']")
    browser.wait_for_text("#kernel", MARKUP)
