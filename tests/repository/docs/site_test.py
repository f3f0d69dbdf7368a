"""The built site in a browser: its search and its layout."""

import re
import threading
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import urlencode

import pytest

from release.manual import pages
from release.manual.step import ARCHIVE, unpack
from tests.harness.browser import chromium
from tests.plugins.machines import built
from tests.repository.docs.manual import PAGES

pytestmark = pytest.mark.costly

QUESTIONS = {
    "how do I stop automatic reboots": "operate/update-settings",
    "set a static IP address": "configure/network",
    "trust a private CA": "configure/certificates",
    "update offline": "operate/offline",
    "restore etcd from a backup": "cluster/etcd-backup",
    "use a proxy for the whole machine": "configure/proxy",
    "set the time zone and NTP": "configure/time",
    "install by PXE": "install/pxe",
    "I lost my SSH key": "operate/troubleshooting",
    "monitor a machine and ship its logs": "operate/monitoring",
    "pull containers from a private registry": "containers/registries",
    "enrol the Secure Boot key": "install/secure-boot",
    "hotfix": "release/hotfix",
    "respond to a vulnerability": "release/hotfix",
    "release from GitHub Actions": "release/ci",
    "rotate signing keys": "release/keys",
    "canary rollout": "update-server/rollouts",
    "add a package to my image": "release/brand",
    "DOWNLOAD_RATE_LIMIT": "reference/update-conf",
    "factory reset": "operate/state",
    "decommission wipe disk": "operate/state",
    "can I use Ansible": "start/questions",
    "restrict updates to paying customers": "release/questions",
    "several products one brand": "release/questions",
    "remove etcd and fleet from the image": "release/appliance",
    "database migration rollback": "release/appliance",
    "machine switched off for a year": "operate/update",
    "keyboard layout": "start/questions",
    "enable kdump": "start/questions",
    "virtual IP": "configure/network",
    "btrfs for /var/lib/docker": "configure/disks",
    "VLAN kernel argument": "configure/network",
    "firewal": "configure/network",
    "hotf": "release/hotfix",
}


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    directory = tmp_path_factory.mktemp("site") / "docs"
    unpack(built("release/manual:site", ARCHIVE) / ARCHIVE, directory)
    return directory


@pytest.fixture(scope="module")
def url(site):
    handler = partial(SimpleHTTPRequestHandler, directory=site.parent)
    with ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}/docs"
        server.shutdown()


@pytest.fixture(scope="module")
def browser():
    with chromium() as started:
        yield started


def found(browser, query):
    browser.evaluate("document.querySelector('.query input').value = ''")
    browser.type(".query input", query)
    links = "[...document.querySelectorAll('#results a')].map((a) => a.getAttribute('href'))"
    return [link.partition(".html")[0] for link in browser.evaluate(links)]


def test_a_question_finds_its_page_among_the_first_three(browser, url):
    browser.open(f"{url}/search.html")
    results = {question: found(browser, question)[:3] for question in QUESTIONS}
    assert {each: first for each, first in results.items() if QUESTIONS[each] not in first} == {}
    assert browser.errors == []


def test_a_query_without_results_says_so_and_is_not_markup(browser, url):
    browser.open(f"{url}/search.html?{urlencode({'q': '<xyzzy>'})}")
    assert "No page has" in browser.text("#summary")
    assert browser.evaluate("document.querySelector('xyzzy')") is None


@pytest.mark.parametrize("width", [400, 1280])
@pytest.mark.parametrize(
    "path", ["index", "start/quick-start", "reference/brand-toml", "reference/commands/strake"]
)
def test_a_page_fits_and_loads(browser, url, path, width):
    browser.open(f"{url}/{path}.html", width=width)
    assert not browser.scrolls_sideways()
    assert browser.errors == []


@pytest.mark.parametrize("path", ["update-server/rollouts", "release/keys"])
def test_tables_wrap_on_a_phone(browser, url, path):
    browser.open(f"{url}/{path}.html", width=400)
    tables = "[...document.querySelectorAll('.content, .table-wrapper')]"
    assert set(browser.evaluate(f"{tables}.map((t) => t.scrollWidth - t.clientWidth)")) == {0}


def test_the_copy_button_covers_no_code(browser, url):
    browser.open(f"{url}/release/keys.html", width=400)
    browser.wait_for("document.querySelector('.copybtn')")
    box = "document.querySelector('.highlight {}').getBoundingClientRect()".format
    assert browser.evaluate(f"{box('pre')}.right <= {box('.copybtn')}.left")


def test_code_has_copy_buttons_and_there_is_a_dark_theme(browser, url):
    browser.open(f"{url}/start/quick-start.html", dark=True)
    browser.wait_for("document.querySelector('.copybtn')")
    colour = browser.evaluate("getComputedStyle(document.body).backgroundColor")
    assert max(map(int, re.findall(r"\d+", colour))) < 64


def test_every_page_is_built_and_loads_nothing_from_other_hosts(site):
    for path in PAGES:
        html = (site / path.replace(pages.INDEX, "index.md")).with_suffix(".html").read_text()
        assert re.findall(r"<(?:script|link|img)[^>]*(?:src|href)=\"(?:\w+:)?//[^>]*", html) == []
