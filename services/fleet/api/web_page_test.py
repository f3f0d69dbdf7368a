"""Browser tests of the dashboard in Chromium, against a cluster with the real engine."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from services.fleet.api import access
from services.fleet.api.inprocess import serving
from services.fleet.api.testkit import CRASH_MARKER, FAILURE_MARKER, ClusterApi
from services.fleet.ctl.program import main as fleetctl
from services.fleet.model import FleetMachine, Resources
from tests.harness.browser import Browser, chromium

pytestmark = pytest.mark.costly

MACHINES = (
    FleetMachine("a" * 32, "192.0.2.1", {"disk": "ssd"}, Resources(4, 8 << 30), hostname="one"),
    FleetMachine("b" * 32, "192.0.2.2", disk_full=True),
)
MARKUP = "<img src=x onerror=alert(1)>"
ANY_PORT = "http://127.0.0.1:0"

Start = Callable[[str, str], None]


@pytest.fixture(scope="module")
def browser() -> Iterator[Browser]:
    with chromium() as opened:
        yield opened


@pytest.fixture
def url() -> Iterator[str]:
    api = ClusterApi(*MACHINES)
    api.journal += ["listening on port 80", MARKUP]
    with serving(api, ANY_PORT) as found:
        yield found


@pytest.fixture
def start(url: str, tmp_path: Path) -> Start:
    def start(name: str, more: str) -> None:
        (tmp_path / name).write_text(f"[Service]\nExecStart=/bin/true\n{more}\n")
        assert fleetctl([f"--endpoint={url}", "start", "--no-block", str(tmp_path / name)]) == 0

    return start


def test_page_updates_live(browser: Browser, url: str, start: Start) -> None:
    browser.open(url)
    browser.wait_for_text("#machines", "aaaaaaaa\tone\t192.0.2.1\tdisk=ssd")
    start("web.service", "[X-Fleet]\nMachineMetadata=disk=ssd")
    start("broken.service", f"User={FAILURE_MARKER}")
    browser.wait_for_text("#units", "web.service\tlaunched\tactive\trunning\t")
    browser.wait_for_text("#units", " s\taaaaaaaa one")
    browser.wait_for_text("#summary", "2 machines, 2 units, 1 failed, 0 pending")
    browser.type("#filter", "WEB")
    browser.wait_for("document.querySelectorAll('#units tr').length === 1")
    assert fleetctl([f"--endpoint={url}", "destroy", "web", "broken"]) == 0
    browser.wait_for_text("#summary", "0 units, 0 failed")
    assert browser.errors == []


def test_page_shows_what_needs_attention(browser: Browser, url: str, start: Start) -> None:
    start("loop.service", f"User={CRASH_MARKER}")
    start("none.service", "[X-Fleet]\nGlobal=true\nMachineMetadata=disk=tape")
    assert fleetctl([f"--endpoint={url}", "cordon", "aaaa"]) == 0
    browser.open(url)
    browser.wait_for_text("#summary", "1 failed, 1 pending")
    for text in ("crash loop", "it crashes", "it is on 0 of 2 machines", "without disk=tape"):
        browser.wait_for_text("#units", text)
    for text in ("0 of 8G", "cordoned: gets no new units", "disk full"):
        browser.wait_for_text("#machines", text)
    browser.wait_for_text("#etcd", "1 of 2 healthy")
    browser.wait_for_text("#members", "unhealthy: NOSPACE")
    assert browser.errors == []


def test_requests_do_not_pile_up_on_a_slow_cluster(browser, url, start):
    start("db.service", "[X-Fleet]\nMachineMetadata=disk=tape")
    source = """
        Object.assign(window, { asked: [], ticks: 0 });
        for (const name of ["setTimeout", "setInterval"]) {
          const real = window[name];
          window[name] = (action, delay) => real(action, delay === 5000 ? 1 : delay);
        }
        const fetchNow = fetch;
        window.fetch = (address, options) => String(address).endsWith("/reasons")
          ? new Promise((_, fail) => asked.push(fail))
          : fetchNow(address, options);
        setInterval(() => asked.length && ticks++, 1);
    """
    browser.call("Page.enable")
    script = browser.call("Page.addScriptToEvaluateOnNewDocument", source=source)
    browser.open(url)
    browser.call("Page.removeScriptToEvaluateOnNewDocument", **script)
    browser.wait_for("ticks > 50")
    waiting = browser.evaluate("asked.length")
    assert waiting <= 2, "one request when the page connects, and one periodic request"
    browser.evaluate("asked.forEach((fail) => fail())")
    browser.wait_for(f"asked.length > {waiting}")


def test_deep_link_explains_a_pending_unit(browser: Browser, url: str, start: Start) -> None:
    start("db@1.service", "[X-Fleet]\nMachineMetadata=disk=tape")
    browser.open(f"{url}/#db%401.service")
    browser.wait_for_text("#reasons", "without disk=tape")
    browser.wait_for_text("#summary", "1 pending")
    assert browser.errors == []


@pytest.mark.parametrize("width", [400, 1280])
def test_logs_are_shown_as_text(browser: Browser, url: str, start: Start, width: int) -> None:
    start(f"{'long' * 40}.service", f"Environment={MARKUP}")
    browser.open(url, width=width)
    browser.wait_for_text("#units", "\tactive")
    browser.click("#units button")
    browser.wait_for_text("#journal", f"listening on port 80\n{MARKUP}")
    assert MARKUP in browser.text("#contents")
    assert not browser.scrolls_sideways()
    assert browser.errors == []


def test_page_prompts_for_a_token(browser: Browser, tmp_path: Path) -> None:
    roles = tmp_path / "roles"
    roles.write_text("viewer token sesame\n")
    with serving(ClusterApi(*MACHINES, access=lambda: access.read(roles)), ANY_PORT) as url:
        browser.open(url)
        browser.wait_for_text("#error", "viewer role is required")
        assert browser.text("#machines") == ""
        browser.type("#token", "sesame")
        browser.click("#login button")
        browser.wait_for_text("#summary", "2 machines")
