"""The pages Storage and Network in Chromium, with JSON from the code of the real commands."""

import pytest

from services.config.disks import devices
from services.config.disks.__main__ import as_json
from services.config.disks.rules import Layout
from services.console.network import links
from services.lib.errors import StrakeError
from tests.console import pages_test
from tests.console.pages_test import ENABLED, MARKUP, MockMachine, assert_fits_as_text
from tests.harness.browser import Browser

browser, machine = pages_test.browser, pages_test.machine

CONSOLE = "/usr/lib/strake/console"
STATE = {"used": 1, "available": 1, "inodes_used": 1, "inodes_available": 9, "volatile": None}


def disk(name: str, **columns: object) -> dict[str, object]:
    return {"path": f"/dev/{name}", "kname": name, "type": "disk", "size": 1 << 30} | columns


@pytest.mark.costly
def test_only_a_further_disk_is_formatted_and_only_on_request(
    machine: MockMachine, browser: Browser
) -> None:
    rows = [disk("vda", mountpoints=["/state"]), disk("vdb", fstype="xfs", label=MARKUP)]
    layout = Layout(devices.parse(rows))
    listing = {"disks": [as_json(layout, each) for each in layout.disks], "tpm": False}
    command = (
        f"strakectl disk format --json --expect={layout.disks[1].fingerprint} /dev/vdb "
        "--yes --mount=/var/mnt/data --encrypt=key"
    )
    machine.answers |= {
        "strakectl disk list --json": listing,
        "strakectl status --json": {"problems": []},
        f"{CONSOLE} storage state": STATE,
        f"{CONSOLE} storage usage": [],
        command: StrakeError("/dev/vdb has changed"),
    }
    machine.open("storage", width=400)
    assert_fits_as_text(browser)
    offered = "[...document.querySelectorAll('#disks .actions button')].map(b => b.ariaLabel)"
    assert browser.evaluate(offered) == ["Format /dev/vdb"]

    browser.click(f'[aria-label="Format /dev/vdb"]{ENABLED}')
    browser.wait_for_text("dialog", MARKUP)
    browser.evaluate("document.querySelector('#field-encrypt').value = 'key'")
    browser.type("#field-confirmation", "vd")
    browser.click("#dialog-submit")
    browser.wait_for_text("dialog .errors", "Type vdb")
    assert command not in machine.commands
    browser.evaluate("document.querySelector('#field-confirmation').value = 'vdb'")
    browser.click("#dialog-submit")
    browser.wait_for_text("dialog .errors", "has changed")

    machine.answers[command] = {"mount": "/var/mnt/data", "key": "0123abcd"}
    browser.click("#dialog-submit")
    browser.wait_for_text("#recovery-key", "0123abcd")


@pytest.mark.costly
def test_an_unused_image_can_be_left_out(machine: MockMachine, browser: Browser) -> None:
    images = [
        {"id": name, "names": [f"{name}:1"], "bytes": 1 << 20, "is_local": name == "built"}
        for name in ("old", "wanted", "built")
    ]
    machine.answers |= {
        "strakectl disk list --json": {"disks": [], "tpm": False},
        "strakectl status --json": {"problems": []},
        f"{CONSOLE} storage state": STATE,
        f"{CONSOLE} storage usage": [{"kind": "containers", "path": "/var/lib", "bytes": 1 << 20}],
        f"{CONSOLE} storage unused-images": images,
        f"{CONSOLE} storage remove-images old": 1,
    }
    machine.open("storage")
    browser.click(f"#usage button{ENABLED}")
    browser.wait_for_text("dialog", "old:1 (1")
    browser.click("#field-wanted")
    browser.click("#dialog-submit")
    browser.wait_for_text("#notices", "No space was freed")
    assert f"{CONSOLE} storage remove-images old" in machine.commands


@pytest.mark.costly
def test_rates_start_again_after_a_reboot(machine: MockMachine, browser: Browser) -> None:
    def report(seconds: int, received: int) -> None:
        counters = f"\n\neth0: {received}{' 0' * 15}\n"
        found = links.interfaces({"Interfaces": [{"Name": "eth0"}, {"Name": MARKUP}]}, counters)
        routes = links.routes({"IPv4": [{"dst": "default", "gateway": "192.0.2.1"}]})
        state = {"time": seconds, "interfaces": found, "routes": routes, "route_count": 1}
        machine.answers[f"{CONSOLE} network"] = state

    report(100, 0)
    machine.open("network", width=400)
    assert_fits_as_text(browser)
    browser.wait_for_text("#routes", "192.0.2.1")
    for seconds, received, shown in ((102, 500_000, "2\xa0Mbit/s"), (5, 10, "Measuring")):
        report(seconds, received)
        browser.evaluate("mock.refresh()")
        browser.wait_for_text("#received", shown)
