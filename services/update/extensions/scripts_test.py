"""The shell scripts of the boot path, with their paths moved below a temporary directory."""

import os
import re
import subprocess
from pathlib import Path

import pytest

SCRIPTS = Path(__file__).resolve().parents[3] / "os/rootfs/overlay/usr/lib/strake"
NAMES = "select-extensions check-extensions apply-extensions await-docker start-docker".split()
RELEASE = "var/lib/strake/extensions/325.0.0"
TRIAL = "sys/firmware/efi/efivars/LoaderBootCountPath-4a67"


class Root:
    """A root directory with fakes of Python and systemctl, which log their arguments."""

    def __init__(self, top):
        self.top = top
        for name in NAMES:
            text = (SCRIPTS / name).read_text()
            moved = re.sub(r"(?<![\w}*/])/(?=(etc|proc|run|sys|usr|var)/)", f"{top}/", text)
            self.write(f"usr/lib/strake/{name}", moved)
        self.write("usr/lib/os-release", "VERSION_ID=1.0.0\n")
        self.write("proc/cmdline", "ro strake.version=325.0.0 quiet\n")
        self.write(
            "usr/lib/strake/update-engine", f"#!/bin/sh\necho python >>{top}/log; cat {top}/names"
        )
        self.write("bin/systemctl", f'#!/bin/sh\n[ "$1" != start ] || echo "$@" >>{top}/log')
        self.write("names", "docker\n")
        self.write(f"{RELEASE}/selects")

    def write(self, path, text=""):
        (self.top / path).parent.mkdir(parents=True, exist_ok=True)
        (self.top / path).write_text(text)
        (self.top / path).chmod(0o755)

    def run(self, name):
        """Run a script, and return its exit status and the log."""
        self.write("log")
        env = {"PATH": f"{self.top}/bin:{os.defpath}"}
        done = subprocess.run([self.top / "usr/lib/strake" / name], env=env, check=False)
        return done.returncode, (self.top / "log").read_text().splitlines()


@pytest.fixture
def root(tmp_path):
    return Root(tmp_path)


def test_an_ordinary_boot_selects_without_python(root):
    root.write(f"{RELEASE}/docker.raw")
    assert root.run("select-extensions") == (0, ["python"])
    link = root.top / "run/extensions/docker.raw"
    link.unlink()
    assert root.run("select-extensions") == (0, [])
    assert link.readlink() == root.top / RELEASE / "docker.raw"


@pytest.mark.parametrize(
    "changed",
    [
        "etc/strake/extensions.conf",
        "etc/flatcar/enabled-sysext.conf",
        "var/lib/extensions/a.raw",
        TRIAL,
    ],
)
def test_a_change_is_noticed(root, changed):
    root.write(f"{RELEASE}/docker.raw")
    root.run("select-extensions")
    root.write(changed, "-docker")
    root.write("names", "\n")
    assert root.run("select-extensions") == (0, ["python"])
    assert not [
        *root.top.glob("run/extensions/*"),
        *root.top.glob("run/strake/extensions/enabled/*"),
    ]


def test_downloaded_builds_are_selected_if_python_fails(root):
    root.write(f"{RELEASE}/docker.raw")
    (root.top / "names").unlink()
    root.run("select-extensions")
    assert (root.top / "run/extensions/docker.raw").exists()


def test_podman_does_not_stand_in_for_a_missing_engine(root):
    socket = root.top / "run/docker.sock"
    root.write("run/podman/podman.sock")
    socket.symlink_to("podman/podman.sock")
    assert root.run("select-extensions") == (
        0,
        ["python", "start --no-block strake-extensions.service"],
    )
    assert socket.is_symlink() and not socket.exists()
    assert root.run("await-docker")[0] == 1
    assert root.run("check-extensions")[0] == 1
    motd = root.top / "run/motd.d/55-extensions"
    assert "docker is enabled, but not loaded" in motd.read_text()
    root.write("usr/.systemd-sysext/extensions", "docker\n")
    assert (root.run("check-extensions")[0], motd.exists()) == (0, False)


def test_an_unpublished_name_is_shown_at_login_but_does_not_roll_back(root):
    root.write("names", "zfs\n")
    root.write(f"{RELEASE}/zfs.absent")
    assert root.run("select-extensions") == (0, ["python"])
    assert root.run("check-extensions")[0] == 0
    assert "zfs" in (root.top / "run/motd.d/55-extensions").read_text()


def test_a_lost_own_extension_fails_the_check(root):
    root.write("run/strake/extensions/lost", "Extension tools does not load\n")
    assert root.run("check-extensions")[0] == 1


def test_the_engine_starts_at_boot_only_if_it_has_containers(root):
    assert root.run("start-docker") == (0, [])
    root.write("var/lib/docker/containers/3f9a/config.v2.json")
    assert root.run("start-docker") == (0, ["start --no-block docker.service"])


def test_only_new_files_of_extensions_are_applied(root):
    for program in ("bin/systemctl", "bin/udevadm", "usr/lib/systemd/systemd-modules-load"):
        root.write(program, f'#!/bin/sh\necho "${{0##*/}}" $1 >>{root.top}/log')
    root.write("proc/modules")
    root.write("usr/lib/udev/rules.d/60-image.rules", "a")
    root.write("bin/unshare", f"#!/bin/sh\ncksum {root.top}/usr/lib/$5/*-image.*")
    assert root.run("apply-extensions") == (0, [])
    udev = ["udevadm control", "udevadm trigger", "udevadm settle"]
    for path, text, calls in (
        ("udev/rules.d/90-pool.rules", "a", udev),
        ("udev/rules.d/90-pool.rules", "a", []),
        ("udev/rules.d/90-pool.rules", "b", udev),
        ("sysctl.d/90-pool.conf", "a", ["systemctl try-restart"]),
        ("modules-load.d/pool.conf", "a", ["systemd-modules-load"]),
    ):
        root.write(f"usr/lib/{path}", text)
        assert root.run("apply-extensions") == (0, calls)
    (root.top / "usr/lib/udev/rules.d/90-pool.rules").unlink()
    assert root.run("apply-extensions") == (0, [])


def test_files_that_were_not_applied_are_tried_again(root):
    root.write("bin/unshare", "#!/bin/sh")
    root.write("usr/lib/sysctl.d/90-pool.conf", "a")
    for status in (1, 0):
        root.write("bin/systemctl", f"#!/bin/sh\necho $1 >>{root.top}/log; exit {status}")
        assert root.run("apply-extensions") == (status, ["try-restart"])
