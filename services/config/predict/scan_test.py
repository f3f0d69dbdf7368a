import io
import tarfile

import pytest

from services.config.errors import ConfigError
from services.config.predict import scan
from services.config.predict.inventory import UNKNOWN, Inventory
from services.config.predict.simulation import Simulation

TREE = {
    "etc": None,
    "etc/passwd": "# users\ncore:x:1000:1000::/home/core:/bin/bash\n",
    "etc/group": "core:x:1000:\n",
    "etc/motd": "hello\n",
    "usr": None,
    "usr/bin": None,
    "usr/bin/cat": "ELF",
    "usr/lib": None,
    "usr/lib/python3": None,
    "usr/lib/python3/a.py": "",
    "usr/lib/systemd/system/a.service": "[Service]\nExecStart=a\n[Install]\nWantedBy=b.target\n",
    "usr/lib/tmpfiles.d/a.conf": "# a comment\n\nd /var/home/core 0700 core core -\n",
}


@pytest.fixture
def inventory(tmp_path):
    with tarfile.open(tmp_path / "root.tar", "w") as archive:
        for name, text in TREE.items():
            member = tarfile.TarInfo(name)
            member.type, member.size = (
                tarfile.DIRTYPE if text is None else tarfile.REGTYPE,
                len(text or ""),
            )
            archive.addfile(member, io.BytesIO((text or "").encode()))
    return Inventory.loads(scan.scan(tmp_path / "root.tar").dumps())


def test_only_what_checks_read_is_recorded(inventory):
    machine = Simulation(inventory)
    assert machine.content("/etc/motd") == UNKNOWN
    assert machine.text("/usr/lib/systemd/system/a.service") == "[Install]\nWantedBy=b.target\n"
    assert machine.node("/var/home/core").uid == machine.uid("core") == 1000
    assert machine.is_missing("/usr/bin/dog") and not machine.is_missing("/usr/bin/cat")
    assert not machine.is_missing("/usr/lib/python3/b.py")


def test_a_brand_adds_files_accounts_and_file_systems(inventory, tmp_path):
    before = Inventory.loads(inventory.dumps())
    sysusers = tmp_path / "overlay/usr/lib/sysusers.d/acme.conf"
    sysusers.parent.mkdir(parents=True)
    sysusers.write_text("u acme 200\n")
    scan.add_overlay(inventory, tmp_path / "overlay")
    scan.add_kernel_features(inventory, "CONFIG_NFS_FS=n\nCONFIG_XFS_FS=y\n")
    scan.add_kernel_features(inventory, "CONFIG_NFS_FS=y  # shares\nCONFIG_XFS_FS=n\n")
    difference = inventory.without(before)
    assert "/usr/bin/cat" not in difference.nodes
    before.update(difference)
    machine = Simulation(before)
    assert (machine.uid("acme"), machine.text("/proc/filesystems")) == (200, "nfs\n")


def test_a_damaged_inventory():
    with pytest.raises(ConfigError, match="is damaged"):
        Inventory.loads('{"paths": {"/a": "?"}}')
