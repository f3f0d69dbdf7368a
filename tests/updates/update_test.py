"""One update from a repository."""

from services.lib.release.version import Version
from tests.harness.scenario.shell import denials
from tests.plugins import updates
from tests.plugins.machines import root
from tools.vm import VirtualMachine

newer, situation, updated = updates.newer, updates.situation, updates.updated
pytestmark = updates.TIME_LIMIT

COMPILES = """
import json.decoder
from pathlib import Path
from services.update.delta import bytecode

work, modules = Path("/var/lib/strake/update"), (bytecode, json.decoder)
texts = [(one.__file__[1:], Path(one.__file__).read_bytes()) for one in modules]
with bytecode.prepared(texts, Path("/run/strake/root"), work) as made:
    codes = made.content(1), made.content(3)
same = [code == Path(one.__cached__).read_bytes() for code, one in zip(codes, modules)]
(work / "compiles").write_text(" ".join(map(str, same)))
"""


def test_newest_release_is_installed_and_marked_good(
    updated: VirtualMachine, newer: Version
) -> None:
    entries = sorted(root(updated, "ls /boot/EFI/Linux").split())
    assert entries[-1] == f"strake_{newer}.efi"
    assert len(entries) == 2
    assert "is the newest" in root(updated, "strakectl update")


def test_agent_runs_with_a_short_time_slice(updated: VirtualMachine) -> None:
    pid = "$(sudo systemctl start update-engine && systemctl show -P MainPID update-engine)"
    fields = [line.split()[-1] for line in root(updated, f"chrt -p {pid}").splitlines()]
    assert fields == ["SCHED_BATCH", "0", "200000"]


def test_agent_reproduces_the_bytecode_of_the_image(updated: VirtualMachine) -> None:
    """Compilation must work inside the unit's sandbox.

    Otherwise machines would silently fall back from deltas to downloading blocks.
    """
    script, drop_in = "/run/compiles.py", "/run/systemd/system/update-engine.service.d"
    start = f"[Service]\nExecStartPre=env PYTHONPATH=/usr/lib/strake/python python3 {script}\n"
    updated.ssh(f"sudo tee {script}", stdin=COMPILES.encode())
    updated.ssh(f"sudo mkdir {drop_in} && sudo tee {drop_in}/test.conf", stdin=start.encode())
    try:
        root(updated, "systemctl daemon-reload")
        root(updated, "systemctl restart update-engine")
    finally:
        root(updated, f"rm -r {drop_in}")
        root(updated, "systemctl daemon-reload")
    assert root(updated, "cat /var/lib/strake/update/compiles").split() == ["True", "True"]


def test_udev_watches_nothing_that_an_update_writes(updated: VirtualMachine) -> None:
    watched = root(updated, "ls /run/udev/watch").split()
    lines = root(updated, "lsblk --raw --noheadings -o MAJ:MIN,PARTLABEL /dev/vda").splitlines()
    labels = dict(line.partition(" ")[::2] for line in lines)
    found = sorted(label for device, label in labels.items() if f"b{device}" in watched)
    assert found == ["ESP", "OEM", "STATE"]


def test_selinux_has_denied_the_agent_nothing(updated: VirtualMachine) -> None:
    pid = "$(sudo systemctl start update-engine && systemctl show -P MainPID update-engine)"
    assert ":update_t:" in root(updated, f"cat /proc/{pid}/attr/current")
    assert denials(updated) == []
