"""The pages Updates and Container services in Chromium, with a mock of Cockpit.

The JSON that they get comes from the code of the real commands, so a renamed field fails here.
"""

import datetime
import json
import mimetypes
import threading
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import asdict, replace
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest

from services.console.containers import inventory
from services.console.containers.quadlets import Quadlet
from services.lib.errors import StrakeError
from services.lib.release.version import parse_version
from services.lib.web import style_sheet
from services.update.agent.reboot_report import Report
from services.update.ctl import deployments, installations, log, show
from services.update.ctl.local import Releases
from services.update.history.catalog import Catalog
from services.update.history.contents import PackageChange
from services.update.history.inventory import LocalRelease, Place
from services.update.locksmith.notices import Notice
from services.update.locksmith.semaphore import Holder
from services.update.machine.status import Operation, Result, State, Status
from services.update.settings import Settings
from tests.harness.browser import Browser, chromium

PAGES = Path("services/console/pages")
MOCK = Path("tests/console/cockpit_mock.js")
MARKUP = '<img src=x onerror="document.title=1"><b>&amp;' + "long" * 40
NOW = datetime.datetime.now(datetime.UTC)
OLD, RUNNING, NEW = map(parse_version, ("360.0.0", "361.0.0", "362.0.0"))
STATE = State(last_check=NOW).after_staging(RUNNING, OLD, "boot", NOW).with_result(Result.GOOD)
IDLE = show.Snapshot(str(RUNNING), Settings(), STATE, Status())
STAGED = replace(IDLE, status=Status(Operation.UPDATED_NEED_REBOOT, version=str(NEW)))
LIST = "/usr/lib/strake/console containers list"
LIMITS = "/usr/lib/strake/console containers limits"
ENABLED = '[aria-disabled="false"]'


class MockMachine(ThreadingHTTPServer):
    """Serves the pages. `answers` has the JSON or the error of each command."""

    def __init__(self, browser: Browser) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.browser = browser
        self.answers: dict[str, object] = {}
        self.commands: list[str] = []
        self.pings: list[int] = []

    def open(self, page: str, suffix: str = "", *, width: int = 1280) -> None:
        url = f"http://127.0.0.1:{self.server_port}/cockpit/@localhost/{page}/index.html{suffix}"
        self.browser.open(url, width=width)
        self.browser.wait_for("document.querySelector('#content')")

    def set_updates(self, snapshot: show.Snapshot) -> None:
        is_staged = bool(snapshot.status.version)
        other = LocalRelease(NEW, Place.STAGED) if is_staged else LocalRelease(OLD, Place.SLOT)
        releases = Releases([LocalRelease(RUNNING, Place.RUNNING, "ab" * 32), other])
        known = Catalog("stable", {NEW: NOW.isoformat()}, {OLD: MARKUP})
        rows = list(log.rows(known, releases, snapshot.state))
        self.answers |= {
            "strakectl status --json": show.as_json(snapshot, NOW),
            "strakectl history --json": installations.as_json(snapshot.state),
            "strakectl log --json": {"channel": "stable", "releases": rows, "notes": []},
            "rpm-ostree status --json": deployments.document(
                releases, "os", known, None, snapshot.status.operation
            ),
        }

    def set_services(self, names: list[str]) -> None:
        services = [Quadlet(f"{name}.service", name, "/etc/x", True, False) for name in names]
        states = {service.unit: ("active", "running") for service in services}
        rows = [asdict(it) | {"usage": None} for it in inventory.combine(services, states, [], [])]
        self.answers[LIST] = {"containers": rows, "seconds": 1, "errors": []}


class Handler(BaseHTTPRequestHandler):
    server: MockMachine

    def do_GET(self) -> None:
        name = self.path.partition("?")[0].removeprefix("/cockpit/@localhost/")
        path = MOCK if name == "base1/cockpit.js" else PAGES / name.lstrip("/")
        if name == "/ping":
            self.reply(b"", "text/plain", self.server.pings.pop(0))
        elif name == "common/base.css":
            self.reply(style_sheet.RULES.encode(), "text/css")
        elif path.is_file():
            self.reply(path.read_bytes(), str(mimetypes.guess_type(path)[0]))
        else:  # Cockpit's own fonts and branding
            self.reply(b"", "text/css")

    def do_POST(self) -> None:
        command = " ".join(json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
        self.server.commands.append(command)
        answer = self.server.answers.get(command, StrakeError(f"unexpected: {command}"))
        failed = isinstance(answer, StrakeError)
        result = {"error": answer.render()} if failed else {"output": json.dumps(answer)}
        self.reply(json.dumps(result).encode(), "application/json")

    def reply(self, body: bytes, kind: str, status: int = 200) -> None:
        with suppress(ConnectionError):
            self.send_response(status)
            self.send_header("Content-Type", kind)
            self.send_header("Content-Security-Policy", "default-src 'self'")
            self.end_headers()
            self.wfile.write(body)

    def log_message(self, *_: object) -> None:
        pass


@pytest.fixture(scope="module")
def browser() -> Iterator[Browser]:
    with chromium() as found:
        yield found


@pytest.fixture
def machine(browser: Browser) -> Iterator[MockMachine]:
    with MockMachine(browser) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        server.set_updates(IDLE)
        yield server
        errors = [error for error in browser.errors if "/ping" not in error]
        browser.call("Page.navigate", url="about:blank")
        server.shutdown()
    assert errors == []


def assert_fits_as_text(browser: Browser) -> None:
    browser.wait_for_text("main", MARKUP)
    assert browser.evaluate("document.querySelectorAll('img, b').length") == 0
    main = "document.querySelector('main')"
    assert browser.evaluate(f"{main}.scrollWidth <= {main}.clientWidth")


def test_an_update_is_reviewed_before_it_is_installed(
    machine: MockMachine, browser: Browser
) -> None:
    change = PackageChange("openssl", "3.5.1", "3.5.2", ("CVE-2026-1",), ())
    preview = {"version": str(NEW), "why": "newest", "bytes": 1 << 20, "packages": [asdict(change)]}
    machine.answers["strakectl update --dry-run --json"] = preview
    machine.answers["strakectl update --json"] = {"staged": str(NEW)}
    machine.open("updates")
    browser.click("#update")
    browser.wait_for_text("dialog", "Fixes CVE-2026-1")
    assert "reboots by itself" in browser.text("dialog")
    assert browser.evaluate("document.activeElement.id") == "dialog-cancel"
    browser.click("#dialog-cancel")
    browser.click(f"#update{ENABLED}")
    browser.wait_for_text("dialog", "Install 362.0.0")
    assert "strakectl update --json" not in machine.commands

    machine.set_updates(STAGED)
    browser.click("#dialog-submit")
    browser.wait_for_text("#status", "Reboot needed to start 362.0.0")
    assert machine.commands.count("strakectl update --json") == 1
    assert browser.evaluate("mock.pageStatus.title") == "Reboot needed to start 362.0.0"


def test_progress_is_live_and_a_failure_is_not_hidden(
    machine: MockMachine, browser: Browser
) -> None:
    machine.open("updates", width=400)
    downloading = asdict(Status(Operation.DOWNLOADING, 0.42, str(NEW)))
    browser.evaluate(f"mock.fileChanged({json.dumps(downloading)})")
    browser.wait_for_text("#progress", "Downloading 362.0.0: 42%")
    assert browser.evaluate(f"document.querySelector('#roll-back{ENABLED}')") is None

    machine.set_updates(replace(IDLE, state=STATE.after_failure(StrakeError(MARKUP), NOW)))
    browser.evaluate(f"mock.fileChanged({json.dumps(asdict(Status()))})")
    browser.wait_for_text("#status", "The last update attempt failed")
    assert_fits_as_text(browser)


def test_the_slots_are_read_again_only_when_the_status_changes(
    machine: MockMachine, browser: Browser
) -> None:
    machine.open("updates")
    browser.evaluate("import('../common/page.js').then(m => m.refresh()).then(() => done = true)")
    browser.wait_for("window.done")
    assert machine.commands.count("strakectl status --json") >= 2
    assert machine.commands.count("rpm-ostree status --json") == 1
    machine.set_updates(STAGED)
    browser.evaluate("mock.refresh()")
    browser.wait_for_text("#slots", "boots next")


def test_the_cause_of_disabled_updates_is_shown_once(
    machine: MockMachine, browser: Browser
) -> None:
    off = Settings(updates_off_reason="masked", notes=("the timer is masked",))
    machine.set_updates(replace(IDLE, settings=off))
    machine.open("updates")
    assert "Automatic updates are off\nthe timer is masked" in browser.text("#status")
    assert browser.text("#status").count("the timer is masked") == 1


def test_a_waiting_reboot_names_the_holder(machine: MockMachine, browser: Browser) -> None:
    holder = Holder("69d2", MARKUP, NOW, "updating to 362.0.0").as_json(NOW)
    notice = Notice("the reboot lock is taken", "wait", (holder,))
    machine.set_updates(replace(STAGED, reboot=Report(True, NOW, postponed=notice)))
    machine.open("updates", width=400)
    assert "The reboot waits: the reboot lock is taken" in browser.text("#status")
    assert_fits_as_text(browser)
    browser.click("#tab-history")
    browser.wait_for_text("#history", "marked good")
    browser.click("#tab-releases")
    browser.wait_for_text("#releases", "withdrawn")
    assert_fits_as_text(browser)


def test_a_refused_rollback_stays_in_its_dialog(machine: MockMachine, browser: Browser) -> None:
    machine.answers["strakectl rollback --etc --json"] = StrakeError("no snapshot", "omit --etc")
    machine.open("updates")
    browser.click("#roll-back")
    browser.click("#field-etc")
    browser.click("#dialog-submit")
    browser.wait_for_text("dialog .errors", "no snapshot\nomit --etc")
    assert browser.evaluate("document.querySelector('#field-etc').checked")


def test_pages_are_read_only_without_administrative_access(
    machine: MockMachine, browser: Browser
) -> None:
    machine.open("updates", "?limited")
    browser.wait_for_text("#read-only", "read-only")
    enabled = f"[...document.querySelectorAll('main {ENABLED}')].map(it => it.innerText)"
    assert browser.evaluate(enabled) == ["Changes"]
    browser.click("#roll-back")
    assert browser.evaluate("document.querySelector('dialog')") is None
    browser.evaluate("mock.setAdmin(true)")
    browser.click(f"#roll-back{ENABLED}")
    browser.wait_for_text("dialog", "Roll back to 360.0.0?")


def test_a_page_outlives_failures_and_a_reboot(machine: MockMachine, browser: Browser) -> None:
    machine.open("updates", "#/history")
    machine.answers["strakectl status --json"] = StrakeError("the machine is shutting down")
    browser.evaluate("mock.refresh()")
    browser.wait_for_text("#stale", "shutting down")
    assert "361.0.0" in browser.text("#history")

    machine.set_updates(IDLE)
    machine.pings = [503, 200]
    browser.evaluate("window.before = true; mock.channel.dispatchEvent(new Event('close'))")
    browser.wait_for("!window.before && document.querySelector('#history')")
    assert machine.pings == []


def test_2000_services_are_paged_and_filtered(machine: MockMachine, browser: Browser) -> None:
    machine.set_services([MARKUP, *(f"app-{number}" for number in range(1999))])
    machine.open("containers", width=400)
    assert browser.evaluate("document.querySelectorAll('tbody').length") == 50
    assert_fits_as_text(browser)
    browser.click('[aria-label="Next page"]')
    browser.wait_for_text(".pager", "100 of 2,000")
    browser.type("[type=search]", "APP-199")
    browser.wait_for("document.querySelectorAll('tbody').length === 10")

    machine.set_services(["app-199", "other"])
    browser.evaluate("mock.refresh()")
    browser.wait_for("document.querySelectorAll('tbody').length === 1")
    assert browser.evaluate("document.activeElement.value") == "APP-199"


def test_only_changed_limits_are_sent(machine: MockMachine, browser: Browser) -> None:
    machine.set_services(["web"])
    machine.answers[f"{LIMITS} -- web.service"] = {"memory": 1 << 30, "cpus": 0.5}
    machine.answers[f"{LIMITS} --memory=256M -- web.service"] = {"warnings": ["a slice is lower"]}
    machine.open("containers")
    browser.click('[aria-label="Limits of web"]')
    browser.wait_for("document.activeElement.value === '1G'")
    browser.evaluate("document.activeElement.select()")
    browser.call("Input.insertText", text="256M")
    browser.call("Input.dispatchKeyEvent", type="keyDown", key="Enter", text="\r")
    browser.wait_for_text("#notices .warning", "a slice is lower")
    assert browser.evaluate("document.activeElement.ariaLabel") == "Limits of web"


def test_the_reboot_window_can_be_changed(machine: MockMachine, browser: Browser) -> None:
    backend = "/usr/lib/strake/console reboots"
    machine.set_updates(IDLE)
    machine.answers[backend] = {"strategy": "reboot", "start": "04:00", "length": ""}
    machine.answers[f"{backend} -- reboot 04:00 2h"] = {}
    machine.open("updates")
    browser.click(f"#reboot-settings{ENABLED}")
    browser.wait_for_text("dialog", "The window opens")
    browser.type("#field-length", "2h")
    browser.click("#dialog-submit")
    browser.wait_for("!document.querySelector('dialog')")
    assert f"{backend} -- reboot 04:00 2h" in machine.commands


def test_a_hidden_page_starts_no_report_while_the_last_one_runs(machine: MockMachine) -> None:
    machine.set_updates(IDLE)
    machine.open("updates")
    machine.browser.evaluate("""
        for (const name of ["setTimeout", "setInterval"]) {
          const real = window[name];
          window[name] = (action) => real(action, 1);
        }
        cockpit.hidden = true;
        Object.assign(mock, { reports: [], ticks: 0 });
        void import("/cockpit/@localhost/common/problems.js").then(({ watchInBackground }) => {
          watchInBackground(() => new Promise((_, fail) => mock.reports.push(fail)));
          setInterval(() => mock.ticks++);
        });
    """)
    machine.browser.wait_for("mock.ticks > 10")
    assert machine.browser.evaluate("mock.reports.length") == 1
    machine.browser.evaluate("mock.reports[0]()")
    machine.browser.wait_for("mock.reports.length === 2")
