import tomllib
from pathlib import Path

import pytest

from services.config import writable_paths

TREE = Path(__file__).parents[2] / "os/rootfs/tree.toml"


@pytest.mark.parametrize(
    "path",
    [
        "/etc/hosts",
        "/var/lib/x",
        "/opt/bin/tool",
        "/home/core/.profile",
        "/usr/local/bin/x",
        "/run/x",
    ],
)
def test_the_owners_places_are_writable(path):
    assert writable_paths.obstacle(path) == ""


@pytest.mark.parametrize(
    ("path", "cure"),
    [
        ("/usr/bin/tool", "programs go to /opt/bin"),
        ("/usr/lib/systemd/system/x.service", "use /etc/systemd"),
        ("/usr/localhost", "read-only"),
        ("/bin/tool", "/opt/bin"),
        ("/boot/loader.conf", "signed"),
        ("/data", "below /var"),
        ("/proc/sys/vm/swappiness", "/etc/sysctl.d"),
        ("/etc", "belongs to the image"),
        ("/", "read-only"),
    ],
)
def test_what_cannot_be_written_is_told_with_a_way_out(path, cure):
    assert cure in writable_paths.obstacle(path)


def test_the_links_are_those_of_the_image():
    links = {
        entry["path"]: str(Path("/", entry["target"].removeprefix("../")))
        for entry in tomllib.loads(TREE.read_text())["alternative"]
        if "var/" in entry["target"]
    }
    assert links == writable_paths.LINKS


def test_a_real_path_has_no_link_in_it():
    assert writable_paths.real("/home/core/x") == "/var/home/core/x"
    assert writable_paths.real("/homes") == "/homes"
    assert writable_paths.real("/var/lib") == "/var/lib"


def test_files_of_other_systems_are_told():
    assert "networkd" in writable_paths.idle("/etc/netplan/50.yaml")
    assert (
        writable_paths.idle("/etc/networks") == writable_paths.idle("/etc/coreos/update.conf") == ""
    )
