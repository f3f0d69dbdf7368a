from __future__ import annotations

from typing import Any

import pytest

from services.config.apply.plan import Plan, plan
from services.config.apply.steps import MakeLink, Remove, Run, Write
from services.config.desired import (
    DesiredState,
    Directory,
    Disk,
    DropIn,
    EnvFile,
    File,
    Filesystem,
    Group,
    Instance,
    Link,
    Partition,
    Password,
    Unit,
    User,
)
from services.config.machine import Node, Volume


class FakeMachine:
    """An in-memory machine. In `nodes`, a string is a file, a tuple a link, None a directory."""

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

    def readlink(self, path: str) -> str:
        return self.nodes[path][0]

    def listdir(self, directory: str) -> list[str]:
        return [path.rpartition("/")[2] for path in self.nodes if path.startswith(f"{directory}/")]

    def is_read_only(self, path: str) -> bool:
        return path.startswith("/usr/") and not path.startswith("/usr/local/")

    def uid(self, name: str) -> int | None:
        return {"root": 0, "core": 1000}.get(name)

    def gid(self, name: str) -> int | None:
        return {"root": 0, "core": 1000, "docker": 112, "sudo": 27}.get(name)

    def volume(self, device: str) -> Volume | None:
        return self.volumes.get(device)


def _describe(found: Plan) -> list[str]:
    return [str(step) for step in (*found.steps, *found.commands)]


HELLO = "[Service]\nExecStart=/bin/true\n[Install]\nWantedBy=multi-user.target\n"


@pytest.mark.parametrize(
    ("desired", "steps"),
    [
        pytest.param(DesiredState(hostname="web1"), ["set the hostname to web1"], id="a hostname"),
        pytest.param(
            DesiredState(files=(File("/opt/bin/x", b"#!/bin/sh\n", 0o755),)),
            ["write /opt/bin/x (10 bytes)"],
            id="a file",
        ),
        pytest.param(
            DesiredState(units=(Unit("hello.service", HELLO, enabled=True, command="start"),)),
            [
                "write /etc/systemd/system/hello.service (67 bytes)",
                "run systemctl --no-reload --quiet enable hello.service",
                "run systemctl daemon-reload",
                "run systemctl start hello.service",
            ],
            id="a unit that is written, enabled and started",
        ),
        pytest.param(
            DesiredState(
                units=(Unit("docker.service", drop_ins=(DropIn("1-x.conf", "[Service]\n"),)),)
            ),
            [
                "write /etc/systemd/system/docker.service.d/1-x.conf (10 bytes)",
                "run systemctl daemon-reload",
                "run systemctl --no-block try-restart docker.service",
            ],
            id="a drop-in for a unit of the image",
        ),
        pytest.param(
            DesiredState(
                files=(File("/etc/systemd/system/docker.service.d/x.conf", b"[Service]\n"),)
            ),
            [
                "write /etc/systemd/system/docker.service.d/x.conf (10 bytes)",
                "run systemctl daemon-reload",
                "run systemctl --no-block try-restart docker.service",
            ],
            id="a drop-in that came as a file",
        ),
        pytest.param(
            DesiredState(
                units=(Unit("10-static.network", "[Match]\n", runtime=True, command="start"),)
            ),
            [
                "write /run/systemd/network/10-static.network (8 bytes)",
                "run systemctl --no-block try-restart systemd-networkd.service",
            ],
            id="a network",
        ),
        pytest.param(
            DesiredState(units=(Unit("docker.service", masked=True),)),
            [
                "link /etc/systemd/system/docker.service to /dev/null",
                "run systemctl daemon-reload",
                "run systemctl --no-block stop docker.service",
            ],
            id="a masked unit",
        ),
        pytest.param(
            DesiredState(
                users=(User("core", keys=("ssh-ed25519 A",)), User("ann", groups=("dev",)))
            ),
            [
                "run groupadd --system dev",
                "run useradd",
                "write /var/lib/strake/keys/each/core (14 bytes)",
            ],
            id="users",
        ),
        pytest.param(
            DesiredState(users=(User("core", "$6$x", groups=("dev",), shell="/bin/sh"),)),
            ["run usermod"],
            id="only the password of an existing user changes",
        ),
        pytest.param(
            DesiredState(
                env_files=(
                    EnvFile("/etc/coreos/update.conf", (("GROUP", "beta"),), "/usr/share/u.conf"),
                    EnvFile("/etc/coreos/update.conf", (("SERVER", "x"),)),
                )
            ),
            ["write /etc/coreos/update.conf (20 bytes)"],
            id="two updates of one environment file",
        ),
        pytest.param(
            DesiredState(
                first_boot_only=True, files=(File("/etc/containers/systemd/web.container"),)
            ),
            [
                "write /etc/containers/systemd/web.container (0 bytes)",
                "run systemctl daemon-reload",
                "run systemctl --no-block start local-fs.target swap.target sysinit.target"
                " sockets.target timers.target paths.target basic.target remote-fs.target"
                " default.target",
            ],
            id="a Quadlet file starts at the first boot",
        ),
        pytest.param(
            DesiredState(files=(File("/etc/sysctl.d/a.conf"),)),
            [
                "write /etc/sysctl.d/a.conf (0 bytes)",
                "run systemctl restart systemd-sysctl.service",
            ],
            id="a file that was read earlier in the boot",
        ),
        pytest.param(
            DesiredState(
                files=(File("/etc/a", b"A=1"),), env_files=(EnvFile("/etc/a", (("B", "2"),)),)
            ),
            ["write /etc/a (8 bytes)"],
            id="variables in a file that is also written",
        ),
    ],
)
def test_steps(desired: DesiredState, steps: list[str]) -> None:
    found = plan(desired, FakeMachine({}))
    assert _describe(found) == steps
    assert not found.refusals


def test_matching_state_produces_no_steps() -> None:
    existing = {
        "/etc/hostname": "web1\n",
        "/etc/x": "1",
        "/var/srv": None,
        "/etc/l": ("/etc/x",),
        "/etc/systemd/system/hello.service": HELLO,
        "/etc/systemd/system/multi-user.target.wants/hello.service": ("../hello.service",),
        "/var/lib/strake/keys/each/core": "k\n",
        "/etc/conf": "A=1\nB=2\n",
    }
    desired = DesiredState(
        hostname="web1",
        users=(User("core", keys=("k", "k")),),
        files=(File("/etc/x", b"1", 0o644, "root", "0"),),
        directories=(Directory("/srv", 0o755),),
        links=(Link("/etc/l", "/etc/x"),),
        env_files=(EnvFile("/etc/conf", (("B", "2"),)),),
        units=(Unit("hello.service", HELLO, enabled=True),),
    )
    assert plan(desired, FakeMachine(existing)) == Plan()


def test_env_file_keeps_other_lines() -> None:
    existing = {"/etc/conf": "# mine\nA=1\nGROUP = old\nGROUP=older\n"}
    desired = DesiredState(env_files=(EnvFile("/etc/conf", (("GROUP", "beta"), ("NEW", "x"))),))
    (step,) = plan(desired, FakeMachine(existing)).steps
    assert isinstance(step, Write)
    assert step.content == b"# mine\nA=1\nGROUP=beta\nNEW=x\n"


def test_a_link_is_replaced_and_not_written_through() -> None:
    existing = {"/etc/resolv.conf": ("/run/x",), "/run/x": "theirs"}
    (step,) = plan(
        DesiredState(files=(File("/etc/resolv.conf", b"mine"),)), FakeMachine(existing)
    ).steps
    assert step == Write("/etc/resolv.conf", b"mine")


DISK = "/dev/vdb"
DATA = Disk(DISK, partitions=(Partition(label="data"),))


@pytest.mark.parametrize(
    ("desired", "refusal"),
    [
        pytest.param(
            DesiredState(files=(File("/usr/bin/x", b""),)),
            "/usr/bin/x is on the read-only system: use /etc, /opt, /usr/local or /var",
            id="the system itself",
        ),
        pytest.param(
            DesiredState(files=(File("/srv", b""),)), "/srv is a directory", id="a directory"
        ),
        pytest.param(
            DesiredState(files=(File("/etc/x", b"2", overwrite=False),)),
            "/etc/x exists and `overwrite` is not set",
            id="an existing file",
        ),
        pytest.param(
            DesiredState(disks=(Disk("/dev/vdz"),)),
            "/dev/vdz does not exist on this machine",
            id="no disk",
        ),
        pytest.param(
            DesiredState(disks=(Disk("/dev/vda", wipe=True),)),
            "/dev/vda is the system disk and cannot be repartitioned",
            id="the system's disk",
        ),
        pytest.param(
            DesiredState(filesystems=(Filesystem("/dev/vdc", "ext4"),)),
            "/dev/vdc contains vfat 'PHOTOS'; set `wipe_filesystem` to replace it",
            id="an existing filesystem",
        ),
        pytest.param(
            DesiredState(units=(Unit("../x.service", ""),)),
            "'../x.service' is not a valid unit name",
            id="a path as a unit's name",
        ),
    ],
)
def test_refusals(desired: DesiredState, refusal: str) -> None:
    volumes = {"/dev/vda": Volume(system=True), "/dev/vdc": Volume("vfat", "PHOTOS")}
    found = plan(desired, FakeMachine({"/srv": None, "/etc/x": "1"}, volumes))
    assert found.refusals == (refusal,)


def test_a_new_disk() -> None:
    desired = DesiredState(
        first_boot_only=True,
        disks=(DATA,),
        filesystems=(Filesystem("/dev/disk/by-partlabel/data", "ext4", "/var/data", "data"),),
        files=(File("/var/data/x", b"1"),),
    )
    steps = _describe(plan(desired, FakeMachine({}, {DISK: Volume()})))
    assert steps == [
        "run sfdisk --quiet --lock --wipe-partitions never --wipe always /dev/vdb",
        "run udevadm settle",
        "create ext4 on /dev/disk/by-partlabel/data",
        "create directory /var/data",
        "run mount /dev/disk/by-partlabel/data /var/data",
        "write /var/data/x (1 bytes)",
        "run umount /var/data",
    ]


def test_matching_disk_is_unchanged() -> None:
    existing = Volume(table="gpt", partitions=({"node": "/dev/vdb1", "name": "data"},))
    assert plan(DesiredState(disks=(DATA,)), FakeMachine({}, {DISK: existing})) == Plan()


def test_missing_units_are_reported() -> None:
    desired = DesiredState(units=(Unit("etcd2.service", command="start"),))
    found = plan(desired, FakeMachine({}))
    assert found == Plan(notes=("etcd2.service does not exist on this system",))


def test_stale_keys_are_pruned() -> None:
    existing = {"/var/lib/strake/keys/each/ann": "k\n", "/var/lib/strake/keys/first/bob": "k\n"}
    steps = plan(DesiredState(), FakeMachine(existing)).steps
    assert steps == (Remove("/var/lib/strake/keys/each/ann"),)
    assert plan(DesiredState(first_boot_only=True), FakeMachine(existing)).steps == ()


def test_password_hashes_are_not_logged() -> None:
    steps = plan(DesiredState(users=(User("core", "$6$secret"),)), FakeMachine({})).steps
    assert steps == (Run(("usermod", "--password", "$6$secret", "core"), secret=True),)
    assert "secret" not in str(steps[0])
    assert not isinstance(steps[0], MakeLink)


def test_a_script_runs_as_a_unit_whose_failure_stays_visible() -> None:
    found = plan(DesiredState(script="#!/bin/sh\n"), FakeMachine({}))
    argv = found.commands[-1].argv
    assert found.steps[-1] == Write(argv[-1], b"#!/bin/sh\n", 0o700)
    assert argv[0] == "systemd-run"
    assert "--collect" not in argv


def test_an_alias_runs_although_its_unit_is_masked() -> None:
    image = "/usr/lib/systemd/system"
    existing = {f"{image}/etcd.service": HELLO, f"{image}/etcd2.service": ("etcd.service",)}
    units = (Unit("etcd.service", masked=True), Unit("etcd2.service", command="start"))
    steps = plan(DesiredState(units=units), FakeMachine(existing)).steps
    assert Write("/etc/systemd/system/etcd2.service", HELLO.encode(), 0o644) in steps


def test_a_partition_is_resized() -> None:
    existing = Volume(table="gpt", partitions=({"node": "/dev/vdb1", "size": 2048},))
    disk = Disk(DISK, partitions=(Partition(1, size=8, resize=True),))
    step = plan(DesiredState(disks=(disk,)), FakeMachine({}, {DISK: existing})).steps[0]
    assert isinstance(step, Run)
    assert (step.argv[-3:], step.stdin) == (("-N", "1", DISK), ",8MiB\n")


def test_masking_sshd_closes_the_port() -> None:
    steps = plan(DesiredState(units=(Unit("sshd.socket", masked=True),)), FakeMachine({})).steps
    assert MakeLink("/etc/systemd/system/ssh.socket", "/dev/null") in steps


def _commands(desired: DesiredState, nodes: dict[str, Any] | None = None) -> list[str]:
    steps = plan(desired, FakeMachine(nodes or {}, {DISK: Volume("ext4")})).steps
    return [" ".join(step.argv) for step in steps if isinstance(step, Run)]


@pytest.mark.parametrize(
    ("user", "command"),
    [
        (User("core", exists=False), "userdel --remove core"),
        (User("core", groups=("docker",)), "usermod --groups docker core"),
        (User("core", home="/var/core"), "usermod --home /var/core --move-home core"),
        (User("core", home="/var/there"), "usermod --home /var/there core"),
    ],
)
def test_ignition_changes_an_existing_user(user: User, command: str) -> None:
    desired = DesiredState(first_boot_only=True, users=(user,))
    assert _commands(desired, {"/var/there": None}) == [command]


def test_a_home_on_an_additional_disk_is_created_while_the_disk_is_mounted() -> None:
    filesystems = (Filesystem(DISK, "ext4", "/var/home/ann"),)
    desired = DesiredState(first_boot_only=True, users=(User("ann"),), filesystems=filesystems)
    assert [line.split()[0] for line in _commands(desired)] == ["mount", "useradd", "umount"]


def test_users_and_groups_that_share_names() -> None:
    users = (User("a", groups=("b",)), User("b"), User("c"), User("b", shell="/bin/sh"))
    commands = _commands(DesiredState(users=users, groups=(Group("c", members=("a",)),)))
    assert [line.split()[0] for line in commands] == [
        *["groupadd"] * 2,
        *["useradd"] * 3,
        "usermod",
    ]
    assert "--gid b --shell /bin/sh" in commands[3] and "--gid c" in commands[4]


def test_a_skipped_user_is_not_created_but_an_existing_one_keeps_its_keys() -> None:
    users = tuple(User(name, keys=("k",), keys_only=True) for name in ("ann", "core"))
    assert _describe(plan(DesiredState(users=users), FakeMachine({}))) == [
        "write /var/lib/strake/keys/each/core (2 bytes)"
    ]


def test_sudo_rules_are_validated_and_revoked() -> None:
    old = "/etc/sudoers.d/90-config-each-bob"
    user = User("a.b", groups=("sudo",), sudo_rules=("ALL=(ALL) ALL",))
    _, rule, removal = plan(DesiredState(users=(user,)), FakeMachine({old: ""})).steps
    assert (rule.path, rule.content) == (
        "/etc/sudoers.d/90-config-each-a+b",
        b"a.b ALL=(ALL) ALL\n",
    )
    assert rule.validate[0] == "visudo" and removal == Remove(old)


def test_a_password_is_set_once_and_is_in_no_argument() -> None:
    desired = DesiredState(passwords=(Password("core", "secret", expired=True),))
    change, expiry = plan(desired, FakeMachine({})).steps
    assert (change.stdin, expiry.argv[0]) == ("core:secret\n", "passwd")
    assert "core:secret" not in f"{change} {change!r}"
    assert _commands(desired, {change.marker.path: change.marker.content.decode()}) == []


@pytest.mark.parametrize("password", [Password("core", "secret"), Password("core", locked=True)])
def test_an_update_keeps_the_password_of_a_machine_in_use(password: Password) -> None:
    found = plan(
        DesiredState(passwords=(password,), instance=Instance(adopted=True)), FakeMachine({})
    )
    (step,) = found.steps
    assert not isinstance(step, Run) and "was not changed" in found.notes[0]
    later = DesiredState(passwords=(password,))
    assert _commands(later, {step.marker.path: step.marker.content.decode()}) == []


@pytest.mark.parametrize(("target", "content"), [("/usr/share/a", b"ab"), ("/run/a", None)])
def test_appending_to_a_link_loses_nothing(target: str, content: bytes | None) -> None:
    desired = DesiredState(files=(File("/etc/a", append=(b"b",), keep_existing=True),))
    found = plan(desired, FakeMachine({"/etc/a": (target,), target: "a"}))
    assert [step.content for step in found.steps] == ([content] if content else [])
    assert bool(found.refusals) == (content is None)


def test_partitions_do_not_replace_a_filesystem_on_the_whole_disk() -> None:
    found = plan(DesiredState(disks=(DATA,)), FakeMachine({}, {DISK: Volume("ext4")}))
    assert not found.steps and "set `wipe_table`" in found.refusals[0]


def test_nothing_is_written_to_the_read_only_selinux_directory() -> None:
    desired = DesiredState(
        files=(File("/etc/selinux/config", b"SELINUX=permissive\n"),),
        directories=(Directory("/etc/selinux/mcs"),),
        links=(Link("/etc/selinux/policy", "/usr/lib/policy"),),
    )
    assert plan(desired, FakeMachine({})) == plan(DesiredState(), FakeMachine({}))
