"""The pages Health, Storage and SELinux in Chromium, with JSON from the real commands' code."""

import pytest

from services.health import report
from services.lib.machine.problems import Problem
from services.selinux import __main__ as denials
from services.selinux.audit import Denial, Group
from tests.console import pages_test
from tests.console.pages_test import MARKUP, assert_fits_as_text
from tests.console.storage_test import CONSOLE, STATE

browser, machine = pages_test.browser, pages_test.machine


@pytest.mark.costly
def test_each_problem_reaches_the_health_card_once(machine, browser):
    found = [
        Problem("disk-full", "STATE is full", "", "critical"),
        Problem("certificate-expiry", MARKUP, "replace it"),
    ]
    machine.answers |= {
        "strakectl status --json": {"problems": report.as_json(found)},
        "strakectl disk list --json": {"disks": [], "tpm": False},
        f"{CONSOLE} storage state": STATE,
        f"{CONSOLE} storage usage": [],
    }
    machine.open("storage")
    assert browser.evaluate("mock.pageStatus") == {"type": "error", "title": "STATE is full"}
    browser.wait_for_text("main", "STATE is full")
    machine.open("health", width=400)
    assert_fits_as_text(browser)
    assert browser.evaluate("mock.pageStatus") == {"type": "warning", "title": MARKUP}
    machine.answers["strakectl status --json"] = {"problems": []}
    browser.evaluate("mock.refresh()")
    browser.wait_for_text("#problems", "Nothing needs your attention")
    assert browser.evaluate("mock.pageStatus") is None


@pytest.mark.costly
def test_denials_are_shown_as_text(machine, browser):
    denial = Denial("sh", ("write",), MARKUP, "u:r:container_t:s0", "u:r:etc_t:s0", "file")
    machine.answers["strakectl denials --json"] = [denials.report(Group(denial, 1, 0, 0), {})]
    machine.open("selinux", width=400)
    assert_fits_as_text(browser)
    browser.click("#denials .toggle button")
    browser.wait_for_text("#denials", "read-only for containers")
