from __future__ import annotations

from typing import Any

import pytest

from services.config.apply.machine import Node, Volume
from services.config.apply.plan import Plan, plan
from services.config.apply.steps import MakeLink, Remove, Run, Write
from services.config.apply.units import BOOT_TARGETS
from services.config.desired import (
    Desired,
    Directory,
    Disk,
    DropIn,
    File,
    Filesystem,
    Link,
    Partition,
    Settings,
    Unit,
    User,
)


class Pretended:
    """A machine of a few files: a text is a file, a tuple a link, None a directory."""

    def __init__(self, nodes: dict[str, Any], volumes: dict[str, Volume] | None = None) -> None:
        self.nodes = {"/usr/lib/systemd/system/docker.service": "image's", **nodes}
        self.volumes = volumes or {}

    def node(self, path: str) -> Node | None:
        if path not in self.nodes:
            return None
        kinds = {str: "file", tuple: "link", type(None): "directory"}
        return Node(kinds[type(self.nodes[path])], 0o755 if self.nodes[path] is None else 0o644)

    def content(self, path: str) -> bytes:
        return self.nodes[path].encode()

    def target(self, path: str) -> str:
        return self.nodes[path][0]

    def names(self, directory: str) -> list[str]:
        return [path.rpartition("/")[2] for path in self.nodes if path.startswith(f"{directory}/")]

    def fixed(self, path: str) -> bool:
        return path.startswith("/usr/") and not path.startswith("/usr/local/")

    def user(self, name: str) -> int | None:
        return {"root": 0, "core": 1000}.get(name)

    def group(self, name: str) -> int | None:
        return {"root": 0, "core": 1000, "docker": 112, "sudo": 27}.get(name)

    def volume(self, device: str) -> Volume | None:
        return self.volumes.get(device)


def _told(found: Plan) -> list[str]:
    return [str(step) for step in (*found.steps, *found.commands)]


HELLO = "[Service]\nExecStart=/bin/true\n[Install]\nWantedBy=multi-user.target\n"


@pytest.mark.parametrize(
    ("desired", "steps"),
    [
        pytest.param(Desired(hostname="web1"), ["call this machine web1"], id="a name"),
        pytest.param(
            Desired(files=(File("/opt/bin/x", b"#!/bin/sh\n", 0o755),)),
            ["write /opt/bin/x (10 bytes)"],
            id="a file",
        ),
        pytest.param(
            Desired(units=(Unit("hello.service", HELLO, enabled=True, command="start"),)),
            [
                "write /etc/systemd/system/hello.service (67 bytes)",
                "run systemctl --no-reload --quiet enable hello.service",
                "run systemctl daemon-reload",
                "run systemctl start hello.service",
            ],
            id="a unit that is written, enabled and started",
        ),
        pytest.param(
            Desired(units=(Unit("docker.service", drop_ins=(DropIn("1-x.conf", "[Service]\n"),)),)),
            [
                "write /etc/systemd/system/docker.service.d/1-x.conf (10 bytes)",
                "run systemctl daemon-reload",
                "run systemctl --no-block try-restart docker.service",
            ],
            id="a drop-in for a unit of the image",
        ),
        pytest.param(
            Desired(files=(File("/etc/systemd/system/docker.service.d/x.conf", b"[Service]\n"),)),
            [
                "write /etc/systemd/system/docker.service.d/x.conf (10 bytes)",
                "run systemctl daemon-reload",
                "run systemctl --no-block try-restart docker.service",
            ],
            id="a drop-in that came as a file",
        ),
        pytest.param(
            Desired(units=(Unit("10-static.network", "[Match]\n", runtime=True, command="start"),)),
            [
                "write /run/systemd/network/10-static.network (8 bytes)",
                "run systemctl --no-block try-restart systemd-networkd.service",
            ],
            id="a network",
        ),
        pytest.param(
            Desired(units=(Unit("docker.service", masked=True),)),
            [
                "link /etc/systemd/system/docker.service to /dev/null",
                "run systemctl daemon-reload",
                "run systemctl --no-block stop docker.service",
            ],
            id="a masked unit",
        ),
        pytest.param(
            Desired(users=(User("core", keys=("ssh-ed25519 A",)), User("ann", groups=("dev",)))),
            [
                "run groupadd --system dev",
                "run useradd",
                "write /var/lib/strake/keys/each/core (14 bytes)",
            ],
            id="users",
        ),
        pytest.param(
            Desired(users=(User("core", "$6$x", groups=("dev",), shell="/bin/sh"),)),
            ["run usermod"],
            id="of a user who is there only the password changes",
        ),
        pytest.param(
            Desired(
                settings=(
                    Settings("/etc/coreos/update.conf", (("GROUP", "beta"),), "/usr/share/u.conf"),
                    Settings("/etc/coreos/update.conf", (("SERVER", "x"),)),
                )
            ),
            ["write /etc/coreos/update.conf (20 bytes)"],
            id="settings from two places",
        ),
        pytest.param(
            Desired(once=True, files=(File("/etc/containers/systemd/web.container"),)),
            [
                "write /etc/containers/systemd/web.container (0 bytes)",
                "run systemctl daemon-reload",
                f"run systemctl --no-block start {' '.join(BOOT_TARGETS)}",
            ],
            id="a Quadlet file starts at the first boot",
        ),
        pytest.param(
            Desired(files=(File("/etc/sysctl.d/a.conf"),)),
            [
                "write /etc/sysctl.d/a.conf (0 bytes)",
                "run systemctl restart systemd-sysctl.service",
            ],
            id="a file that was read earlier in the boot",
        ),
        pytest.param(
            Desired(files=(File("/etc/a", b"A=1"),), settings=(Settings("/etc/a", (("B", "2"),)),)),
            ["write /etc/a (8 bytes)"],
            id="settings in a file that is written",
        ),
    ],
)
def test_steps(desired: Desired, steps: list[str]) -> None:
    found = plan(desired, Pretended({}))
    assert _told(found) == steps
    assert not found.refusals


def test_what_is_so_already_makes_no_step() -> None:
    there = {
        "/etc/hostname": "web1\n",
        "/etc/x": "1",
        "/var/srv": None,
        "/etc/l": ("/etc/x",),
        "/etc/systemd/system/hello.service": HELLO,
        "/etc/systemd/system/multi-user.target.wants/hello.service": ("../hello.service",),
        "/var/lib/strake/keys/each/core": "k\n",
        "/etc/conf": "A=1\nB=2\n",
    }
    desired = Desired(
        hostname="web1",
        users=(User("core", keys=("k", "k")),),
        files=(File("/etc/x", b"1", 0o644, "root", "0"),),
        directories=(Directory("/srv", 0o755),),
        links=(Link("/etc/l", "/etc/x"),),
        settings=(Settings("/etc/conf", (("B", "2"),)),),
        units=(Unit("hello.service", HELLO, enabled=True),),
    )
    assert plan(desired, Pretended(there)) == Plan()


def test_settings_keep_the_lines_of_others() -> None:
    there = {"/etc/conf": "# mine\nA=1\nGROUP = old\nGROUP=older\n"}
    desired = Desired(settings=(Settings("/etc/conf", (("GROUP", "beta"), ("NEW", "x"))),))
    (step,) = plan(desired, Pretended(there)).steps
    assert isinstance(step, Write)
    assert step.content == b"# mine\nA=1\nGROUP=beta\nNEW=x\n"


def test_a_link_is_replaced_and_not_written_through() -> None:
    there = {"/etc/resolv.conf": ("/run/x",), "/run/x": "theirs"}
    (step,) = plan(Desired(files=(File("/etc/resolv.conf", b"mine"),)), Pretended(there)).steps
    assert step == Write("/etc/resolv.conf", b"mine")


DISK = "/dev/vdb"
DATA = Disk(DISK, partitions=(Partition(label="data"),))


@pytest.mark.parametrize(
    ("desired", "refusal"),
    [
        pytest.param(
            Desired(files=(File("/usr/bin/x", b""),)),
            "/usr/bin/x is on the read-only system: use /etc, /opt, /usr/local or /var",
            id="the system itself",
        ),
        pytest.param(Desired(files=(File("/srv", b""),)), "/srv is a directory", id="a directory"),
        pytest.param(
            Desired(files=(File("/etc/x", b"2", overwrite=False),)),
            "/etc/x exists, and its configuration has no `overwrite`",
            id="a file that is there",
        ),
        pytest.param(
            Desired(disks=(Disk("/dev/vdz"),)), "/dev/vdz is no disk of this machine", id="no disk"
        ),
        pytest.param(
            Desired(disks=(Disk("/dev/vda", wipe=True),)),
            "/dev/vda holds this system: its partitions are the image's",
            id="the system's disk",
        ),
        pytest.param(
            Desired(filesystems=(Filesystem("/dev/vdc", "ext4"),)),
            "/dev/vdc holds vfat 'PHOTOS'; `wipe_filesystem` replaces it",
            id="somebody's data",
        ),
        pytest.param(
            Desired(units=(Unit("../x.service", ""),)),
            "'../x.service' is no name of a unit",
            id="a path as a unit's name",
        ),
    ],
)
def test_refusals(desired: Desired, refusal: str) -> None:
    volumes = {"/dev/vda": Volume(system=True), "/dev/vdc": Volume("vfat", "PHOTOS")}
    found = plan(desired, Pretended({"/srv": None, "/etc/x": "1"}, volumes))
    assert found.refusals == (refusal,)


def test_a_new_disk() -> None:
    desired = Desired(
        once=True,
        disks=(DATA,),
        filesystems=(Filesystem("/dev/disk/by-partlabel/data", "ext4", "/var/data", "data"),),
        files=(File("/var/data/x", b"1"),),
    )
    steps = _told(plan(desired, Pretended({}, {DISK: Volume()})))
    assert steps == [
        "run sfdisk --quiet --lock --wipe-partitions never --wipe always /dev/vdb",
        "run udevadm settle",
        "have ext4 on /dev/disk/by-partlabel/data",
        "make the directory /var/data",
        "run mount /dev/disk/by-partlabel/data /var/data",
        "write /var/data/x (1 bytes)",
        "run umount /var/data",
    ]


def test_a_disk_that_is_as_wanted_stays() -> None:
    there = Volume(table="gpt", partitions=({"node": "/dev/vdb1", "name": "data"},))
    assert plan(Desired(disks=(DATA,)), Pretended({}, {DISK: there})) == Plan()


def test_units_that_are_not_here_are_named() -> None:
    desired = Desired(units=(Unit("etcd2.service", command="start"),))
    found = plan(desired, Pretended({}))
    assert found == Plan(notes=("etcd2.service is no unit of this system",))


def test_keys_that_nobody_names_any_more_go() -> None:
    there = {"/var/lib/strake/keys/each/ann": "k\n", "/var/lib/strake/keys/first/bob": "k\n"}
    steps = plan(Desired(), Pretended(there)).steps
    assert steps == (Remove("/var/lib/strake/keys/each/ann"),)
    assert plan(Desired(once=True), Pretended(there)).steps == ()


def test_hashes_of_passwords_are_shown_to_nobody() -> None:
    steps = plan(Desired(users=(User("core", "$6$secret"),)), Pretended({})).steps
    assert steps == (Run(("usermod", "--password", "$6$secret", "core"), secret=True),)
    assert "secret" not in str(steps[0])
    assert not isinstance(steps[0], MakeLink)


def test_a_script_runs_as_a_unit_whose_failure_stays_visible() -> None:
    found = plan(Desired(script="#!/bin/sh\n"), Pretended({}))
    argv = found.commands[-1].argv
    assert found.steps == (Write(argv[-1], b"#!/bin/sh\n", 0o700),)
    assert argv[0] == "systemd-run"
    assert "--collect" not in argv


def test_an_alias_runs_although_its_unit_is_masked() -> None:
    image = "/usr/lib/systemd/system"
    there = {f"{image}/etcd.service": HELLO, f"{image}/etcd2.service": ("etcd.service",)}
    units = (Unit("etcd.service", masked=True), Unit("etcd2.service", command="start"))
    steps = plan(Desired(units=units), Pretended(there)).steps
    assert Write("/etc/systemd/system/etcd2.service", HELLO.encode(), 0o644) in steps


def test_a_partition_is_resized() -> None:
    there = Volume(table="gpt", partitions=({"node": "/dev/vdb1", "size": 2048},))
    disk = Disk(DISK, partitions=(Partition(1, size=8, resize=True),))
    step = plan(Desired(disks=(disk,)), Pretended({}, {DISK: there})).steps[0]
    assert isinstance(step, Run)
    assert (step.argv[-3:], step.text) == (("-N", "1", DISK), ",8MiB\n")


def test_masking_sshd_closes_the_port() -> None:
    steps = plan(Desired(units=(Unit("sshd.socket", masked=True),)), Pretended({})).steps
    assert MakeLink("/etc/systemd/system/ssh.socket", "/dev/null") in steps
