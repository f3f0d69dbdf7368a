"""The web interface in Chromium, against the real server. Each test has a group of its own."""

import itertools
import json
import re
from contextlib import ExitStack
from types import SimpleNamespace
from urllib.parse import quote

import httpx
import pytest
from oidc_provider_mock import User, run_server_in_thread

from release.assurance.advisories.testkit import advise, finding
from release.manifest import Policy
from release.repository import add, withdraw
from release.testkit import make_release
from services.lib import omaha
from services.lib.machine.zincati import node_id
from services.lib.omaha import OS_APP_ID, Event, EventKind
from services.lib.release.version import parse_version
from services.update import settings
from services.update.agent.engine import Engine, Environment
from services.update.agent.omaha_client import exchange
from services.update.agent.server_link import ServerAccess
from services.update.agent.testkit import FakeMachine
from services.update.locksmith.fleet_lock import FleetLock
from services.update_server.testkit import now, running, signed_repository
from tests.harness.browser import chromium

MARKUP = "<img src=x onerror=alert(1)>"
CVE = "CVE-2026-1000"
KEYS = {"Enter": 13, "Tab": 9, "Escape": 27, "Home": 36, "/": 191}


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    directory = tmp_path_factory.mktemp("site")
    signed = signed_repository(directory, "1.0.0", "2.0.0")
    advise(signed, {"1.0.0": [finding(CVE, summary=MARKUP)], "2.0.0": []}, now())
    repository = signed.store.directory
    users = [User(sub="ops", claims={"email": "ops@example.com", "groups": ["ops"]})]
    with ExitStack() as stack:
        provider = stack.enter_context(run_server_in_thread(user_claims=users))
        flags = (
            f"--oidc-issuer-url=http://127.0.0.1:{provider.server_port}",
            "--oidc-client-id=updates",
            f"--oidc-client-secret-file={directory / 'secret'}",
            "--oidc-role=ops=operator",
            "--brand-name=Acme <OS>",
            "--brand-colour=#8a2be2",
        )
        (directory / "secret").write_text("secret")
        browser = stack.enter_context(chromium())
        server = stack.enter_context(running(directory, *flags, repository=repository))
        headers = {"Authorization": f"Bearer {server.token}"}
        http = stack.enter_context(httpx.Client(base_url=server.url, timeout=60, trust_env=False))

        def api(method, path, **body):
            response = http.request(method, f"/api/v1{path}", json=body or None, headers=headers)
            assert response.is_success, response.text
            return response.json() if response.content else None

        yield SimpleNamespace(
            browser=browser, server=server, api=api, http=http, token=None, signed=signed
        )


class Page:
    """The browser and a group, with the steps that the tests share."""

    def __init__(self, site, group):
        self.site, self.api, self.group = site, site.api, group
        self.url = f"/apps/os/groups/{group}"
        self.path = f"groups/{OS_APP_ID}/{group}"
        self.api("POST", "/apps/os/groups", id=group, channel="alpha", policy={"follow": False})

    def __getattr__(self, name):
        return getattr(self.site.browser, name)

    def log_out(self, path=""):
        self.site.token = None
        self.call("Network.clearBrowserCookies")
        self.open(f"{self.site.server.url}/#/{path}")
        self.wait_for_text("h1", "Log in")

    def log_in(self, token):
        if self.site.token != token:
            self.log_out()
            self.call("Input.insertText", text=token)
            self.key("Enter")
            self.wait_for_text("h1", "Overview")
            self.site.token = token
        self.errors.clear()

    def go(self, path, heading):
        self.evaluate(f"location.hash = {json.dumps(f'#/{path}')}")
        self.refresh()
        self.wait_for_text("main", heading)

    def refresh(self):
        self.evaluate("dispatchEvent(new Event('refresh'))")

    def press(self, label):
        self.click(f'button[data-key="{label}"]')

    def fill(self, **values):
        self.wait_for("document.querySelector('dialog')")
        for name, value in values.items():
            field = f"document.querySelector('dialog [name={name}]')"
            self.evaluate(
                f"{field}.{'checked' if value is True else 'value'} = {json.dumps(value)}"
            )
            for event in ("input", "change"):
                self.evaluate(f"{field}.dispatchEvent(new Event('{event}', {{bubbles: true}}))")

    def submit(self, toast, **values):
        self.fill(**values)
        self.click("dialog [type=submit]")
        self.wait_for_text("#toast", toast)

    def key(self, key):
        event = {"key": key, "windowsVirtualKeyCode": KEYS[key]}
        text = {"Enter": "\r", "/": "/"}.get(key, "")
        self.call("Input.dispatchKeyEvent", type="keyDown", text=text, **event)
        self.call("Input.dispatchKeyEvent", type="keyUp", **event)

    def count(self, selector):
        return self.evaluate(f"document.querySelectorAll({json.dumps(selector)}).length")

    def machine(self, name, *events, version="1.0.0", **more):
        """Send a machine's events or else its update check, and return the answer."""
        more = {"alias": name, "update_check": not events, "events": events, **more}
        app = omaha.AppRequest(OS_APP_ID, version, self.group, f"{self.group}-{name}", **more)
        body = omaha.render_request(omaha.Request((app,)))
        response = self.site.http.post("/v1/update/", content=body)
        return omaha.parse_response(response.content).apps[0].update_check


@pytest.fixture
def page(site, request):
    opened = Page(site, request.node.name.replace("_", "-")[5:35])
    opened.log_in(site.server.token)
    yield opened
    # Tests provoke refusals, and a refresh can ask for an object that has just been deleted.
    # The mock provider's page links to files that the browser cannot load.
    expected = r"/api/v1/.* status of 40[0134]|cdn\.jsdelivr\.net|favicon"
    assert [error for error in opened.errors if not re.search(expected, error)] == []


def test_start_pause_and_resume_a_rollout(page):
    page.machine("one")
    page.go(page.path, "This group has had no rollout")
    page.press("Start a rollout")
    page.fill(share="50")
    page.click("dialog [type=submit]")
    page.wait_for_text("dialog [role=alert]", "Each stage must have a higher percentage")
    page.submit("Started the rollout of 2.0.0", share="1", soak="1 h 30 min")
    page.wait_for_text("#rollout", "Stage 3 · 100")
    assert "until about" in page.text("#rollout")
    stages = page.api("GET", f"{page.url}/rollout")["plan"]["stages"]
    assert [(s["percent"], s["soak"]) for s in stages] == [(1, 5400), (10, 3600), (100, 3600)]
    page.press("Pause")
    page.wait_for_text("#rollout h2", "Paused")
    reason = page.machine("one").reason
    page.refresh()
    page.wait_for_text("#waiting", reason.text[1:])
    page.press("Resume")
    page.wait_for_text("#rollout h2", "Running")
    page.press("Next stage")
    page.submit("Advanced")
    page.wait_for_text("[aria-current=step]", "Stage 2")
    page.press("Cancel")
    page.submit("Cancelled")
    page.wait_for_text("#rollout h2", "Cancelled")


def test_failures_are_grouped_and_the_stop_is_reset(page):
    page.api("POST", f"{page.url}/rollouts", version="2.0.0")
    assert [page.machine(name).version for name in "abc"] == ["2.0.0"] * 3
    for name in "ab":
        page.machine(name, Event.of(EventKind.ERROR, "2.0.0", error_code=1001, message="full"))
    page.machine("c", Event.of(EventKind.ROLLED_BACK, "2.0.0"))
    page.go("", f"to {page.group} has stopped: 1 machine rolled back")
    page.go(page.path, "Failures by cause")
    assert page.count("#failures tbody tr") == 2
    assert "Not enough space · code\u00a01001" in page.text("#failures tbody tr")
    page.click("#failures .number a")
    page.wait_for_text("main", "2 matching machines")
    page.evaluate("history.back()")
    page.press("Reset")
    page.submit("Reset the rollout", retry=True)
    assert page.machine("a").version == "2.0.0"
    page.click("#rollouts a")
    page.wait_for_text("h1", "Rollout ")
    assert "Rolled back" in page.text("#failures")


def test_a_stopped_rollout_offers_the_way_back_and_not_the_bad_release(page):
    page.api("POST", f"{page.url}/rollouts", version="2.0.0")
    assert [page.machine(name).version for name in "ab"] == ["2.0.0"] * 2
    page.machine("a", version="2.0.0")
    page.machine("b", Event.of(EventKind.ROLLED_BACK, "2.0.0"))
    page.machine("late", version="0.9.0")
    page.go("", f"Group {page.group}: 2.0.0 is halted, and still runs on 1 machine: a")
    page.go(f"machines/{OS_APP_ID}/{page.group}-a", "2.0.0 is halted, and still runs")
    page.go(page.path, "choose Reset")
    page.press("Start a rollout")
    page.wait_for_text("dialog select", "2.0.0 (rolled back)")
    assert page.evaluate("document.querySelector('dialog [name=version]').value") == ""
    page.key("Escape")
    page.click('#rollout button[data-key="Go back"]')
    page.wait_for_text("#newer", "These go back: 2.0.0 (1 machine)")
    assert "0.9.0 (1 machine)" in page.text("#older")
    page.submit("Started the rollout of 1.0.0")
    assert page.machine("a", version="2.0.0").version == "1.0.0"
    # The downgrade outlasts the next rollout, so there is nothing left to choose.
    page.api("POST", f"{page.url}/rollouts", version="1.0.0")
    page.go(page.path, "Superseded")
    page.wait_for("!document.querySelector('#rollout').innerText.includes('downgrades')")
    assert "2.0.0 is halted" in page.text("main") and "Go back" not in page.text("main")


def test_a_rollback_during_a_pause_offers_the_reset_that_it_asks_for(page):
    page.api("POST", f"{page.url}/rollouts", version="2.0.0")
    page.machine("a")
    page.go(page.path, "Rollout of 2.0.0")
    page.press("Pause")
    page.wait_for_text("#rollout h2", "Paused")
    page.machine("a", Event.of(EventKind.ROLLED_BACK, "2.0.0"))
    page.go("", f"to {page.group} is paused, and 1 machine rolled back")
    page.go(page.path, "Choose Reset, and then Resume")
    assert page.count("#rollout [data-key=Resume]") == 0
    page.press("Reset")
    page.submit("It is paused")
    page.press("Resume")
    page.wait_for_text("#rollout h2", "Waiting")


def test_a_rollout_whose_only_canary_fails_is_shown_as_waiting(page):
    page.machine("a")
    page.machine("b")
    plan = {"stages": [{"percent": 0}, {"percent": 100}], "canaries": ["a"]}
    page.api("POST", f"{page.url}/rollouts", version="2.0.0", plan=plan)
    assert page.machine("a").version == "2.0.0"
    page.machine("a", Event.of(EventKind.ERROR, "2.0.0", error_code=1001))
    page.go("", f"to {page.group} is waiting")
    page.go(page.path, "Rollout of 2.0.0")
    page.wait_for_text("#rollout h2", "Waiting, last moved")
    assert "by itself" not in page.text("#rollout")


def test_a_real_agents_pin_order_downgrade_and_lock(page, tmp_path):
    old, new, machine_id = parse_version("1.0.0"), parse_version("2.0.0"), "cd" * 16
    url, machine, boots = page.site.server.url, FakeMachine(old, old), itertools.count()
    keys = {"GROUP": "alpha", "UPDATE_GROUP": page.group, "MACHINE_ALIAS": "real"}
    config = settings.from_values(keys | {"SERVER": f"{url}/v1/update/", "FLEET_LOCK_URL": url})
    access = ServerAccess(lambda _: None, lambda: "", lambda: machine_id, exchange, lambda *_: "")

    def boot():
        machine.reboot()
        parts = lambda: machine, lambda: config, lambda: None, lambda _: None
        return Engine(
            Environment(*parts, f"boot-{next(boots)}", now, tmp_path / "state.json", access)
        )

    agent, own_page = boot(), f"machines/{OS_APP_ID}/{machine_id}"
    agent.pin(old)
    agent.check()
    page.go(own_page, "Pinned to")
    page.press("Update now")
    page.wait_for_text("dialog", "wins over an order")
    page.submit("strakectl unpin", version="2.0.0")
    agent.check()
    assert machine.next_boot_version is None
    agent.pin(None)
    agent.check()
    assert machine.next_boot_version == new

    lock = FleetLock(config.fleet_lock_url, node_id(machine_id), "real")
    lock.pre_reboot()
    page.go(own_page, "It took a slot of the reboot lock real")
    boot().check()
    lock.steady_state()
    page.go(own_page, "Updated to 2.0.0")

    page.go(page.path, "Start a rollout")
    page.press("Start a rollout")
    page.fill(version="1.0.0")
    page.wait_for_text("#newer", "These go back: 2.0.0 (1 machine)")
    page.submit("Started the rollout of 1.0.0", kind="all")
    boot().check()
    boot().check()
    page.go(own_page, "Runs 1.0.0")
    assert (machine.running, page.api("GET", page.url)["states"]) == (old, {"complete": 1})


def test_the_policy_form_sends_only_what_was_edited(page):
    page.go(page.path, "Edit the policy")
    page.press("Edit the policy")
    page.fill(max_concurrent="5", windows="Sat 02:00 for 4h", timezone="Nowhere", retry_after="")
    before = page.api("PATCH", page.url, policy={"max_zones": 2})["policy"]
    page.click("dialog [type=submit]")
    page.wait_for_text("dialog [role=alert]", "not a time zone")
    page.submit("Saved", timezone="UTC", own_plan=True, kind="ramp", duration="2d")
    page.wait_for_text("#policy", "5 at once, 2 zones at once")
    policy = page.api("GET", page.url)["policy"]
    assert policy["plan"]["ramp"] == {"duration": 172800, "frame": 60}
    windows = [{"start": "Sat 02:00", "length": "4h"}]
    edited = {"max_concurrent": 5, "windows": windows, "retry_after": None, "plan": policy["plan"]}
    assert policy == before | edited


def test_create_and_delete_a_group_and_pin_a_channel(page):
    page.go("", "Recent activity")
    page.press("New group")
    page.submit("Created", group="tills", channel="alpha")
    page.press("Pause the group")
    page.submit("Paused updates in tills")
    page.press("Resume the group")
    page.wait_for_text("#toast", "Resumed")
    page.press("Delete the group")
    page.submit("Deleted")
    page.wait_for_text("h1", "Overview")
    assert page.count("[data-key=tills]") == 0
    page.go("releases", "Packages")
    page.press("Change")
    page.submit("Saved the channel alpha", version="2.0.0")
    page.wait_for_text("#channels", "2.0.0 (pinned)")


def test_search_and_order_with_the_keyboard(page):
    for number in range(52):
        page.machine(f"n{number:02}")
    page.go(f"machines?app_id={OS_APP_ID}&group_id={page.group}", "1\u201350 of 52")
    page.click(".pager a[href]")
    page.wait_for_text(".pager", "51\u201352 of 52")
    page.key("/")
    page.call("Input.insertText", text="N07")
    page.wait_for_text("main", "1 matching machine")
    assert page.evaluate("document.activeElement.value") == "N07"
    assert page.machine("n07").reason.text[1:] in page.text("tbody")
    for _ in range(7):
        page.key("Tab")
    page.key("Enter")
    page.wait_for_text("h1", "n07")
    page.press("Update now")
    page.fill()
    page.key("Escape")
    page.wait_for("!document.querySelector('dialog')")
    page.key("Enter")
    page.submit("Ordered the update to 2.0.0", version="2.0.0")
    assert page.machine("n07").version == "2.0.0"
    page.refresh()
    page.wait_for_text("#timeline", "Update to 2.0.0 granted")
    page.press("Settings")
    page.submit("Saved", interval="30s", zone="east")
    page.wait_for_text("#facts", "east (assigned)")
    page.press("Forget")
    page.submit("forgotten")
    page.wait_for_text("main", "51 matching machines")


def test_a_stalled_rollout_is_on_the_overview_with_links_to_its_machines(page):
    page.api("POST", f"{page.url}/rollouts", version="2.0.0", plan={"stop_after_failures": 1})
    assert page.machine("a").version == "2.0.0"
    page.machine("a", Event.of(EventKind.ERROR, "2.0.0", error_code=1001, message=MARKUP))
    page.go("", f"to {page.group} has stalled")
    assert page.count(f'#attention a[href$="{page.group}-a"]') == 1
    page.go(page.path, "Its update failed")
    assert "Stalled" in page.text("#rollout h2")
    assert (page.count("#awaited a"), page.count("#awaited img")) == (1, 0)
    page.press("Reset")
    page.submit("Reset the rollout")
    page.wait_for_text("#rollout h2", "Waiting")


def test_a_machine_that_falls_silent_during_its_download_has_not_failed(page):
    page.api("PATCH", page.url, policy={"silence_timeout": 1})
    page.api("POST", f"{page.url}/rollouts", version="2.0.0")
    assert page.machine("a").version == "2.0.0"
    page.machine("a", Event.of(EventKind.DOWNLOADING, "2.0.0"))
    page.go("", "Overview")
    card = f'article[data-key="{page.group}"]'
    page.wait_for_text(card, "1 machine stopped reporting during an update")
    assert "failed" not in page.text(card)


def test_canaries_labels_strays_and_release_notes(page):
    page.machine("a")
    page.go(f"machines/{OS_APP_ID}/{page.group}-a", f"{page.group}-a")
    page.press("Settings")
    page.submit("Saved", labels="role=canary")
    page.go(page.path, "Start a rollout")
    page.press("Start a rollout")
    page.submit("Started", canaries="role=canary")
    page.wait_for_text(".stages", "canaries")
    assert (page.machine("a").version, page.machine("b").version) == ("2.0.0", "")
    page.press("Next stage")
    page.submit("Advanced")
    page.wait_for_text(".stages", "Skipped")

    for boot in "123":
        page.machine("clone", alias=f"{MARKUP}{boot}", boot_id=boot)
    page.go("machines", "3 aliases within an hour")
    assert page.count("#strays img") == 0

    page.api("POST", "/apps", id="shop")
    package = {"version": "1.0", "url": "http://127.0.0.1/shop", "release_notes": MARKUP}
    page.api("POST", "/apps/shop/packages", **package)
    page.go("releases?app_id=shop", "Release notes")
    page.click("#packages button")
    page.wait_for_text("dialog", MARKUP)
    page.key("Escape")
    page.api("DELETE", "/apps/shop")


def test_release_a_lock(page):
    machine_id, url = "ab" * 16, page.site.server.url
    app = omaha.AppRequest(OS_APP_ID, "1.0.0", page.group, machine_id, alias="db1", ping=True)
    page.site.http.post("/v1/update/", content=omaha.render_request(omaha.Request((app,))))
    FleetLock(url, node_id(machine_id), "db").pre_reboot()
    page.go("locks", "1 of 1 slot in use")
    assert "db1" in page.text("[data-key=db] tbody")
    page.press("Release")
    page.submit("Released")
    FleetLock(url, f"a/b?{MARKUP}", "db").pre_reboot()
    page.refresh()
    page.wait_for_text("[data-key=db] tbody", MARKUP)
    page.press("Release")
    page.submit("Released")
    page.wait_for_text("[data-key=db]", "0 of 1 slot in use")
    page.press("Set slots")
    page.submit("Saved", slots="3")
    page.go("audit?action=lock.*", "slots: 3")


def test_every_page_fits_a_phone_and_shows_text_as_text(page):
    name = f"{MARKUP}/?#%{'w' * 150}"
    rollout = page.api("POST", f"{page.url}/rollouts", version="2.0.0")["id"]
    page.machine(name, oem=MARKUP, zone=MARKUP)
    page.machine(name, Event.of(EventKind.ERROR, "2.0.0", error_code=9, message=name))
    page.machine("odd", version=name)
    page.machine("proto", version="__proto__")
    page.open(page.site.server.url, width=400, dark=True)
    page.wait_for_text("h1", "Overview")
    assert page.evaluate("document.title") == "Overview · Acme <OS> updates"
    assert page.evaluate("getComputedStyle(document.body).backgroundColor") == "rgb(17, 20, 24)"
    for path, text in [
        ("", MARKUP),
        (page.path, "Failures by cause"),
        (f"machines?search={quote(f'{MARKUP}/?')}", "1 matching machine"),
        (f"machines/{OS_APP_ID}/{quote(f'{page.group}-{name}', safe='')}", "Timeline"),
        (f"rollouts/{rollout}", "Failures by cause"),
        ("releases", "Packages"),
        ("vulnerabilities", MARKUP),
        ("vulnerabilities?search=cve-2026-9", "Look up CVE-2026-9"),
        (f"vulnerabilities/{CVE}?group_id={page.group}", "Its update to 2.0.0 ended as failed"),
        ("audit", "Audit log"),
        ("tokens", "New token"),
        ("locks", "Reboot locks"),
        ("%", "There is no such page"),
    ]:
        page.go(path, text)
        assert not page.scrolls_sideways(), path
        assert page.count("main img") == 0
    page.go(page.path, "Versions over time")
    page.click(".plot")
    page.key("Home")
    assert not page.text("figcaption").startswith("Now")
    page.click(".tabs a")
    page.wait_for_text(".tabs [aria-current]", "1 h")
    assert page.errors == []
    page.open(page.site.server.url)
    page.wait_for_text("h1", "Overview")
    link = "document.querySelector('h3 a')"
    assert page.evaluate(f"getComputedStyle({link}).color") == "rgb(138, 43, 226)"


def test_the_page_says_when_it_is_out_of_date(page):
    page.go("locks", "Reboot locks")
    conditions = {"latency": 0, "downloadThroughput": -1, "uploadThroughput": -1}
    page.call("Network.enable")
    page.call("Network.emulateNetworkConditions", offline=True, **conditions)
    page.refresh()
    page.wait_for_text("#stale", "The server does not respond. This is the state of")
    page.call("Network.emulateNetworkConditions", offline=False, **conditions)
    page.refresh()
    page.wait_for("document.querySelector('#stale').hidden")
    page.call("Network.disable")
    page.errors.clear()


def test_a_new_token_sees_only_its_group_until_it_is_revoked(page):
    page.go("tokens", "New token")
    page.press("New token")
    page.submit("Created", user="reader", scope=f":{OS_APP_ID}/{page.group}")
    page.wait_for("document.querySelector('[name=secret]')")
    page.log_in(page.evaluate("document.querySelector('[name=secret]').value"))
    assert (page.count("#groups article"), page.count("header nav a")) == (1, 6)
    assert page.evaluate("document.cookie + sessionStorage.length + localStorage.length") == "00"
    page.go(f"groups/{OS_APP_ID}/alpha", "does not have the role viewer")
    page.go(page.path, "Policy")
    assert page.count("main button") == 0
    page.api("DELETE", "/users/reader")
    page.refresh()
    page.wait_for_text("main", "Your session has ended")
    page.call("Input.insertText", text="wrong")
    page.key("Enter")
    page.wait_for_text("main [role=alert]", "token")


def test_the_rollout_of_a_channels_only_release_is_marked_when_that_is_withdrawn(page, tmp_path):
    signed, only = page.site.signed, parse_version("3.0.0")
    add(signed, make_release(tmp_path, only, signed.keys), "beta", Policy(), now())
    page.api("PATCH", page.url, channel="beta", policy={"follow": True})
    page.go(page.path, "Rollout of 3.0.0")
    withdraw(signed, only, "Corrupts XFS", now())
    page.wait_for_text("#rollout h2", "Withdrawn")
    assert page.text("#rollout .actions").strip() == "Cancel"


def test_a_second_person_logs_in_with_oidc_and_approves(page):
    page.api("PATCH", page.url, policy={"require_approval": True})
    page.api("POST", f"{page.url}/rollouts", version="2.0.0")
    page.go(page.path, "Needs approval")
    assert page.count("[data-key=Approve]") == 0
    page.log_out(page.path)
    page.click("a[href='auth/login']")
    page.click("button[value=ops]")
    page.press("Approve")
    page.submit("Approved")
    page.wait_for_text("#rollout", "approved by ops@example.com")
    page.press("Log out")
    page.wait_for_text("h1", "Log in")


def test_headers(site):
    response = site.http.get("/")
    policy = response.headers["content-security-policy"]
    assert policy.startswith("default-src 'none'; script-src 'self';")
    assert "unsafe" not in policy
    assert (
        site.http.get("/", headers={"If-None-Match": response.headers["etag"]}).status_code == 304
    )
    assert "sandbox" in site.http.get("/ui/logo").headers["content-security-policy"]
