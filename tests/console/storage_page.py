"""The steps of `./strake try console` on the Storage page."""

import json
import shlex

from tests.console.session import Console
from tests.harness.scenario import expect

MOUNT_POINT = "/var/mnt/new disk"


def mount_new_disk(console: Console, device: str, *, encrypt: str = "") -> None:
    """Format a blank disk and mount it. `encrypt` is "", "key" or "tpm". Raises ScenarioError."""
    path = console.run(f"realpath {shlex.quote(device)}").strip()
    console.visit("/storage")
    console.wait_for_text("#disks", "System disk")
    buttons = console.evaluate(
        "[...document.querySelectorAll('#disks .actions button')].map(each => each.ariaLabel)"
    )
    disks = json.loads(console.run("strakectl disk list --json"))["disks"]
    system = tuple(disk["path"] for disk in disks if disk["system"])
    offered = [name for name in buttons if name.split()[1].startswith(system)]
    expect(not offered, f"the page offers to change the system disk: {offered}")

    console.click(f'[aria-label="Format {path}"][aria-disabled="false"]')
    console.type("#field-mount", MOUNT_POINT)
    console.type("#field-label", "photos")
    console.evaluate(f"document.querySelector('#field-encrypt').value = {json.dumps(encrypt)}")
    console.type("#field-confirmation", path.rpartition("/")[2])
    console.click("#dialog-submit")
    console.wait_for("document.querySelector('#notices .success, dialog .errors .alert')")
    failure = console.text("dialog .errors")
    expect(not failure, f"formatting {path} failed: {failure}")
    if encrypt:
        console.wait_for_text("#recovery-key", "")
        key = shlex.quote(console.text("#recovery-key").strip())
        console.run(f"echo {key} | cryptsetup open --test-passphrase {path}")
        console.click("#dialog-cancel")
    console.wait_for_text("#disks", MOUNT_POINT)
    console.run(f"echo kept >'{MOUNT_POINT}/file' && sync")
    check_mounted(console)


def check_mounted(console: Console) -> None:
    """Check that the disk is mounted with its file, as it must be after a reboot too."""
    found = console.run(f"mountpoint -q '{MOUNT_POINT}' && cat '{MOUNT_POINT}/file' || true")
    expect(found.strip() == "kept", f"the new disk is not mounted on {MOUNT_POINT}")
