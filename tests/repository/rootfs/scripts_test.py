"""Tests for the overlay's shell scripts, run against a fake system in a temporary directory."""

import gzip
import shutil
import subprocess
import tomllib
from pathlib import Path

import pytest

from services.lib.proc import Completed, run
from tools.image.disk import layout

SCRIPTS = Path("os/rootfs/overlay/usr/lib/strake")


def write_script(path: Path, body: str) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(f"#!/bin/sh\n{body}\n")
    path.chmod(0o755)


def health(root: Path) -> Completed:
    text = (SCRIPTS / "health").read_text()
    for directory in ("/usr/lib/strake", "/etc/strake"):
        text = text.replace(f"{directory}/health.d", f"{root}{directory}/health.d")
    script = root / "health"
    script.write_text(text)
    path = f"{root}/bin:/usr/bin:/bin"
    return run(["sh", script], env={"PATH": path}, check=False)


@pytest.fixture
def root(tmp_path: Path) -> Path:
    write_script(tmp_path / "usr/lib/strake/health.d/10-fine", "exit 0")
    (tmp_path / "etc/strake/health.d").mkdir(parents=True)
    return tmp_path


def test_all_healthy(root: Path) -> None:
    result = health(root)
    assert result.returncode == 0
    assert result.text.endswith("healthy: " + str(root / "usr/lib/strake/health.d/10-fine") + "\n")


def test_one_failure_fails_and_the_others_still_run(root: Path) -> None:
    write_script(root / "etc/strake/health.d/05-bad", "echo why; exit 3")
    result = health(root)
    assert result.returncode == 1
    assert "why\n<3>UNHEALTHY: " in result.text
    assert "05-bad exited with status 3" in result.text
    assert "10-fine" in result.text.splitlines()[-1]


def test_local_check_overrides_shipped_check(root: Path) -> None:
    write_script(root / "etc/strake/health.d/10-fine", "exit 1")
    assert health(root).returncode == 1


def test_symlink_to_dev_null_disables_check(root: Path) -> None:
    write_script(root / "usr/lib/strake/health.d/20-bad", "exit 1")
    (root / "etc/strake/health.d/20-bad").symlink_to("/dev/null")
    assert health(root).returncode == 0


@pytest.mark.parametrize(
    ("comment", "seconds"),
    [
        pytest.param("# timeout: 7", 7, id="custom"),
        pytest.param("# slow", 60, id="default"),
        pytest.param("# timeout: soon", 60, id="invalid"),
    ],
)
def test_hanging_check_times_out(root: Path, comment: str, seconds: int) -> None:
    write_script(root / "etc/strake/health.d/10-fine", comment)
    write_script(root / "bin/timeout", 'echo "$@"; exit 124')
    result = health(root)
    assert result.returncode == 1
    assert f"-k 5 {seconds} " in result.text
    assert f"timed out after {seconds} s" in result.text


def test_check_that_cannot_be_run_is_named(root: Path) -> None:
    (root / "etc/strake/health.d/50-plain").write_text("#!/bin/sh\nexit 1\n")
    (root / "etc/strake/health.d/60-gone").symlink_to("missing")
    result = health(root)
    assert result.returncode == 0
    assert "50-plain is not executable" in result.text
    assert "60-gone links to a file that does not exist" in result.text


def test_check_with_a_space_in_its_name_runs(root: Path) -> None:
    write_script(root / "etc/strake/health.d/50 my check", "exit 1")
    assert health(root).returncode == 1


@pytest.mark.parametrize(
    ("space", "files", "expected"),
    [
        pytest.param(9, 9, "", id="free-space"),
        pytest.param(0, 9, "no space left", id="no-space"),
        pytest.param(9, 0, "no files left", id="no-inodes"),
    ],
)
def test_full_state_is_reported_on_the_console(
    root: Path, space: int, files: int, expected: str
) -> None:
    state = root / "state"
    state.mkdir()
    write_script(
        root / "bin/stat", f'case "$*" in *%a*) echo {space} ;; *%d*) echo {files} ;; esac'
    )
    write_script(root / "bin/sync", f'[ -f "$1" ] && echo "$1" >{root}/synced')
    script = (SCRIPTS / "health.d/10-state").read_text()
    for place in ("/run/strake", "/state", "/dev/kmsg"):
        script = script.replace(f" {place}", f" {root}{place}").replace(
            f">{place}", f">{root}{place}"
        )
    (root / "dev").mkdir()
    result = run(["sh", "-c", script], env={"PATH": f"{root}/bin:/usr/bin:/bin"}, check=False)
    kmsg = root / "dev/kmsg"
    assert result.returncode == 0
    assert (expected in kmsg.read_text()) if expected else not kmsg.exists()
    assert (root / "synced").exists() != bool(expected)
    assert not list(state.iterdir())


def preinit(root: Path, call: str) -> Completed:
    """Run the shell code `call` with preinit's functions defined and its paths moved
    under `root`.
    """
    functions = (SCRIPTS / "preinit").read_text().split("\nmount -aT", 1)[0]
    script = functions.replace("/sys/", f"{root}/sys/").replace("sleep 0.2", ":")
    script = script.replace("/run/strake", f"{root}/run/strake")
    script = script.replace('>"/dev/', f'>"{root}/dev/')
    script = script.replace("/boot/", f"{root}/boot/").replace("/state/", f"{root}/state/")
    script = script.replace("/dev/kmsg", f"{root}/log").replace("/proc/cmdline", f"{root}/cmdline")
    script = script.replace(" /dev/console", f" {root}/console")
    (root / "run/strake").mkdir(parents=True, exist_ok=True)
    return run(["sh", "-c", f"{script}\n{call}"], check=False)


def partition(root: Path, disk: str, number: int, label: str, start: int, size: int) -> None:
    """Create a partition in a fake sysfs. `start` and `size` are in 512-byte sectors."""
    node = root / f"sys/devices/{disk}/{disk}{number}"
    node.mkdir(parents=True)
    (node / "uevent").write_text(f"DEVNAME={disk}{number}\nDEVTYPE=partition\nPARTNAME={label}\n")
    (node / "start").write_text(f"{start}\n")
    (node / "size").write_text(f"{size}\n")
    (node.parent / "uevent").write_text(f"DEVNAME={disk}\nDEVTYPE=disk\n")
    (node.parent / "size").write_text("1000000\n")
    links = root / "sys/class/block"
    links.mkdir(parents=True, exist_ok=True)
    (links / f"{disk}{number}").symlink_to(node)


def root_on(root: Path, disk: str, number: int) -> None:
    slaves = root / "sys/block/dm-0/slaves"
    slaves.mkdir(parents=True)
    (slaves / f"{disk}{number}").symlink_to(root / f"sys/devices/{disk}/{disk}{number}")


FIND = 'find_partition STATE && echo "$device"'


def test_state_is_found_on_any_disk(tmp_path: Path) -> None:
    partition(tmp_path, "vda", 1, "ESP", 0, 1)
    partition(tmp_path, "vdb", 2, "STATE", 0, 1)
    assert preinit(tmp_path, FIND).text == "vdb2\n"


def test_state_on_the_boot_disk_is_preferred(tmp_path: Path) -> None:
    partition(tmp_path, "vda", 5, "STATE", 0, 1)
    partition(tmp_path, "vdb", 2, "ROOT-A", 0, 1)
    partition(tmp_path, "vdb", 5, "STATE", 0, 1)
    root_on(tmp_path, "vdb", 2)
    assert preinit(tmp_path, FIND).text == "vdb5\n"


def test_installed_system_does_not_take_the_state_of_another_disk(tmp_path: Path) -> None:
    partition(tmp_path, "vda", 5, "STATE", 0, 1)
    partition(tmp_path, "vdb", 2, "ROOT-A", 0, 1)
    partition(tmp_path, "vdb", 3, "ROOT-B", 0, 1)
    root_on(tmp_path, "vdb", 2)
    assert preinit(tmp_path, FIND).returncode == 1


def test_no_state(tmp_path: Path) -> None:
    partition(tmp_path, "vda", 1, "STATEFUL", 0, 1)
    assert preinit(tmp_path, FIND).returncode == 1


@pytest.mark.parametrize(
    ("size", "grows"),
    [
        pytest.param(1000000 - 2048 - 33, False, id="full-disk"),
        pytest.param(500000, True, id="half-a-disk"),
    ],
)
def test_free_space_after_state_is_flagged(tmp_path: Path, size: int, grows: bool) -> None:
    partition(tmp_path, "vda", 5, "STATE", 2048, size)
    preinit(tmp_path, f"{FIND} && flag_free_space")
    flag = tmp_path / "run/strake/grow"
    assert flag.exists() == grows
    assert not grows or flag.read_text() == "/dev/vda\n"


@pytest.mark.parametrize(
    ("magic", "blank"),
    [
        pytest.param(b"\0\0", True, id="wiped"),
        pytest.param(b"\x53\xef", False, id="ext4"),
        pytest.param(b"\x12\x34", False, id="noise"),
    ],
)
def test_only_a_wiped_state_is_blank(tmp_path: Path, magic: bytes, blank: bool) -> None:
    device = tmp_path / "device"
    device.write_bytes(bytes(1080) + magic + bytes(4096))
    call = "blkid() { :; }\n" + f"is_blank {device} && echo blank"
    assert (preinit(tmp_path, call).text == "blank\n") == blank


def test_only_the_software_watchdog_is_stopped(tmp_path: Path) -> None:
    for place in ("devices/virtual/watchdog/watchdog1", "devices/pci0/watchdog/watchdog0"):
        (tmp_path / "sys" / place).mkdir(parents=True)
    (tmp_path / "dev").mkdir()
    assert preinit(tmp_path, "stop_watchdog").stderr == b""
    assert [(node.name, node.read_text()) for node in (tmp_path / "dev").iterdir()] == [
        ("watchdog1", "V")
    ]


@pytest.mark.parametrize(
    ("port", "consoles", "switched", "on_screen"),
    [
        pytest.param("4", "tty0 ttyS0", False, False, id="serial-port"),
        pytest.param("0", "tty0", True, True, id="no-serial-port"),
        pytest.param("4", "ttyS0 tty0", False, True, id="display-selected-explicitly"),
    ],
)
def test_without_a_serial_port_the_screen_is_the_console(
    tmp_path: Path, port: str, consoles: str, switched: bool, on_screen: bool
) -> None:
    line = tmp_path / "sys/class/tty/ttyS0"
    for path, text in {
        line / "type": port,
        line / "console": "Y",
        line.parent / "console/active": consoles,
        tmp_path / "cmdline": "console=tty0 console=ttyS0,115200n8 quiet",
    }.items():
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(f"{text}\n")
    assert preinit(tmp_path, "select_console").stderr == b""
    assert (line / "console").read_text() == ("N\n" if switched else "Y\n")
    assert (tmp_path / "run/strake/screen").exists() == on_screen


@pytest.mark.parametrize(
    ("added", "settings"),
    [
        ("console=ttyS1,57600n8", "-F /dev/ttyS1 clocal 57600"),
        ("console=ttyS1 console=tty0 nosmt", "-F /dev/ttyS1 clocal 115200"),
        ("console=ttyS1 console=ttyS0", ""),
        ("netconsole=ttyS1", ""),
        ("console=ttyS2", ""),
        ("console=ttyS9", ""),
    ],
)
def test_an_added_argument_moves_the_console(tmp_path: Path, added: str, settings: str) -> None:
    for port, kind in (("ttyS1", "4"), ("ttyS2", "0")):
        (tmp_path / f"sys/class/tty/{port}").mkdir(parents=True)
        (tmp_path / f"sys/class/tty/{port}/type").write_text(f"{kind}\n")
    (tmp_path / "cmdline").write_text(f"console=tty0 console=ttyS0,115200n8 quiet {added}\n")
    done = preinit(tmp_path, 'stty() { echo "$*"; }; use_other_port')
    assert (done.text.strip(), done.returncode == 0) == (settings, bool(settings))
    assert (tmp_path / "console").is_symlink() == bool(settings)
    assert (tmp_path / "log").exists() == added.endswith(("S2", "S9"))


DISK = {
    "mount": "[ -d fs ]",
    "umount": ":",
    "dd": """case $* in *seek=*) cat >second ;; *skip=*) cat second ;; *) cat >marker ;; esac""",
    "wipefs": "rm -r fs",
    "sync": ":",
    "blkdiscard": "[ ! -e broken ] && { [ -e no-discard -a $# = 3 ] || rm -f secret second; }",
    "mkfs.ext4": "rm marker; mkdir fs",
    "head": "if [ $# = 2 ]; then cat; elif [ -e marker ]; then cat marker; fi",
    "od": "if [ -d fs ]; then echo 53 ef; else echo 00 00; fi",
    "blkid": ":",
    "e2fsck": "exit 1",
}
"""Mocks of the programs that preinit runs on STATE.

The fake disk is a directory: `fs` is the file system, `marker` and `second` are the two copies of
the erase marker, and `secret` is data in the disk's blocks. The file `off` simulates a power
failure: while it exists, every mock fails without effect.
"""


def boot_fake_disk(root: Path, power_fails_at: str = "") -> None:
    """Run preinit's `open_state` on the fake disk, cutting the power at the given program."""
    disk = root / "disk"
    for name, body in DISK.items():
        fails = "\ntouch off" if name == power_fails_at else ""
        write_script(root / "bin" / name, f"cd {disk}{fails}\n[ ! -e off ] || exit 1\n{body}")
    script = (SCRIPTS / "preinit").read_text().split("\nmount -aT", 1)[0]
    for name in ("give-up", "erase"):
        text = (SCRIPTS / name).read_text().replace("/dev/kmsg", "/dev/null")
        write_script(root / name, f"PATH={root}/bin:$PATH\n{text}")
        script = script.replace(f"/usr/lib/strake/{name}", f"{root}/{name}")
    script = script.replace("/state/start-over", f"{disk}/fs/start-over")
    script = script.replace("/dev/kmsg", "/dev/null").replace("/dev/console", "/dev/null")
    script = script.replace("/sys/", f"{root}/sys/")
    path = f"PATH={root}/bin:$PATH\nfind_partition() {{ device=disk; }}\nopen_state"
    run(["sh", "-c", f"{script}\n{path}"], check=False)
    (disk / "off").unlink(missing_ok=True)


@pytest.mark.parametrize(
    "power_fails_at", ["", "umount", "dd", "wipefs", "blkdiscard", "mkfs.ext4"]
)
def test_factory_reset_survives_power_failure(tmp_path: Path, power_fails_at: str) -> None:
    """After a power failure at any step, the next boot completes the reset and no data is left."""
    disk = tmp_path / "disk"
    (disk / "fs").mkdir(parents=True)
    for name in ("secret", "fs/start-over"):
        (disk / name).touch()
    boot_fake_disk(tmp_path, power_fails_at)
    boot_fake_disk(tmp_path)
    assert [path.name for path in disk.rglob("*")] == ["fs"]


def test_disk_that_ignores_discard_is_overwritten(tmp_path: Path) -> None:
    disk = tmp_path / "disk"
    (disk / "fs").mkdir(parents=True)
    for name in ("secret", "no-discard", "fs/start-over"):
        (disk / name).touch()
    boot_fake_disk(tmp_path)
    assert sorted(path.name for path in disk.rglob("*")) == ["fs", "no-discard"]


def test_state_is_not_formatted_until_it_was_erased(tmp_path: Path) -> None:
    disk = tmp_path / "disk"
    (disk / "fs").mkdir(parents=True)
    for name in ("secret", "broken", "fs/start-over"):
        (disk / name).touch()
    boot_fake_disk(tmp_path)
    assert not (disk / "fs").exists()
    (disk / "broken").unlink()
    boot_fake_disk(tmp_path)
    assert [path.name for path in disk.rglob("*")] == ["fs"]


def test_state_is_kept_without_a_reset_request(tmp_path: Path) -> None:
    (tmp_path / "disk/fs").mkdir(parents=True)
    (tmp_path / "disk/secret").touch()
    boot_fake_disk(tmp_path)
    assert sorted(path.name for path in (tmp_path / "disk").iterdir()) == ["fs", "secret"]


@pytest.mark.parametrize(
    ("flag", "writable", "applied", "erased"),
    [
        pytest.param("flatcar/first_boot", True, False, False, id="first-boot"),
        pytest.param("start-over", True, True, True, id="factory-reset"),
        pytest.param("start-over", False, True, False, id="read-only-esp"),
        pytest.param("other", True, True, False, id="none"),
    ],
)
def test_esp_flag_file_takes_effect_once(
    tmp_path: Path, flag: str, writable: bool, applied: bool, erased: bool
) -> None:
    record = tmp_path / "state/var/lib/strake/config/applied.json"
    for path in (record, tmp_path / "boot" / flag):
        path.parent.mkdir(parents=True)
        path.touch()
    preinit(tmp_path, f"mount() {{ {'true' if writable else 'false'}; }}\nhandle_esp_flags")
    assert (tmp_path / "boot" / flag).exists() == (not writable or flag == "other")
    assert record.exists() == applied
    assert (tmp_path / "state/start-over").exists() == erased


@pytest.mark.parametrize(
    ("args", "user", "typed", "status", "reset"),
    [
        pytest.param("reset", 0, "yes\n", 0, True, id="confirmed"),
        pytest.param("reset --yes", 0, "", 0, True, id="in-a-script"),
        pytest.param("reset", 0, "\n", 1, False, id="cancelled"),
        pytest.param("reset --yes", 1000, "", 1, False, id="not-root"),
        pytest.param("reset --now", 0, "yes\n", 2, False, id="unknown-option"),
        pytest.param("", 0, "yes\n", 2, False, id="no-command"),
    ],
)
def test_strakectl_reset_requires_confirmation(
    root: Path, args: str, user: int, typed: str, status: int, reset: bool
) -> None:
    write_script(root / "bin/id", f"echo {user}")
    write_script(root / "bin/systemctl", f'echo "$*" >{root}/rebooted')
    (root / "state").mkdir()
    script = (SCRIPTS.parents[1] / "bin/strakectl").read_text()
    script = script.replace("/run/strake", f"{root}/run").replace("/state", f"{root}/state")
    argv = ["sh", "-c", script, "strakectl", *args.split()]
    path = {"PATH": f"{root}/bin:/usr/bin:/bin"}
    result = run(argv, env=path, stdin=typed.encode(), check=False)
    assert result.returncode == status
    assert (root / "state/start-over").exists() == (root / "rebooted").exists() == reset


@pytest.mark.parametrize("args", ["history --json", "update --to 324.0.0", "pin 324.0.0"])
def test_strakectl_delegates_update_commands(root: Path, args: str) -> None:
    write_script(root / "bin/run-command", 'echo "$*"')
    script = (SCRIPTS.parents[1] / "bin/strakectl").read_text()
    script = script.replace("/usr/lib/strake/run-command", f"{root}/bin/run-command")
    result = run(["sh", "-c", script, "strakectl", *args.split()])
    assert result.text == f"services.update.ctl {args}\n"


def mock_console(
    root: Path, credential: str = "", routed: bool = True
) -> tuple[str, dict[str, str]]:
    """Return the ask-login script and its environment, set up with mocks.

    The mock agetty and login print their arguments. The network comes up during the sleep after the
    first prompt. Output written to the real tty device goes to `dev/ttyS0`.
    """
    terminal = '[ "$(readlink /proc/$$/fd/0)" != /dev/null ] || exit 1'
    output = f'echo "agetty $* on tty1"; echo "Address: $(cat {root}/address)"'
    write_script(root / "bin/agetty", f"{terminal}\n{output}")
    write_script(root / "bin/sleep", f"echo a route >>{root}/route; echo 10.0.2.15 >{root}/address")
    write_script(root / "bin/login", "printf '%s\\n' \"login $*\"")
    (root / "hostname").write_text("box\n")
    (root / "active").write_text("tty0 ttyS0\n")
    (root / "dev").mkdir()
    (root / "terminal").touch()
    (root / "route").write_text("header\n" + ("a route\n" if routed else ""))
    (root / "address").write_text("10.0.2.15" if routed else "127.0.0.1")
    (root / "credentials").mkdir()
    if credential:
        (root / "credentials" / credential).write_text("core")
    script = (SCRIPTS / "ask-login").read_text().replace("/usr/sbin/agetty", f"{root}/bin/agetty")
    script = script.replace("/proc/sys/kernel/hostname", f"{root}/hostname")
    script = script.replace("/proc/net/route", f"{root}/route")
    script = script.replace("/run/strake/serial", f"{root}/serial")
    script = script.replace("/sys/class/tty/console/active", f"{root}/active")
    script = script.replace("/dev/console", f"{root}/terminal").replace("/dev/$", f"{root}/dev/$")
    return script, {
        "PATH": f"{root}/bin:/usr/bin:/bin",
        "TERM": "vt220",
        "CREDENTIALS_DIRECTORY": f"{root}/credentials",
    }


def ask_login(root: Path, typed: str, credential: str = "") -> Completed:
    """Run ask-login on a machine with a network, with `typed` as its entire input."""
    script, environment = mock_console(root, credential)
    return run(["sh", "-c", script], env=environment, stdin=typed.encode(), check=False)


def tty_output(root: Path, tty: str = "ttyS0") -> list[str]:
    """Return the lines written by the program that ask-login ran on the tty device."""
    return (root / "dev" / tty).read_text().splitlines()


@pytest.mark.parametrize(
    ("typed", "last"),
    [
        pytest.param("core\n", "login -- core", id="a-name"),
        pytest.param("\n\ncore\n", "login -- core", id="empty"),
        pytest.param("-f root\n", "login -- -f root", id="not-a-login-option"),
        pytest.param("a b\\c\n", "login -- a b\\c", id="verbatim"),
    ],
)
def test_console_prompts_for_a_user_name(root: Path, typed: str, last: str) -> None:
    issue = ["agetty --show-issue on ttyS0", "Address: 10.0.2.15"]
    prompts = "box login: " * typed.count("\n")
    assert ask_login(root, typed).text.splitlines() == [*issue, prompts]
    assert tty_output(root) == [last]


def test_the_login_is_on_the_port_that_preinit_has_chosen(root: Path) -> None:
    (root / "serial").write_text("ttyS1\n")
    assert "on ttyS1" in ask_login(root, "core\n").text
    assert tty_output(root, "ttyS1") == ["login -- core"]


def test_login_prompt_exits_on_eof(root: Path) -> None:
    result = ask_login(root, "")
    assert result.returncode == 0
    assert not (root / "dev/ttyS0").exists()


@pytest.mark.parametrize("loopback", ["127.0.0.1", "127.0.0.2"])
@pytest.mark.parametrize("when", ["soon", "after minutes", "while the issue is printed"])
def test_ip_address_is_shown_when_the_network_is_up(root: Path, loopback: str, when: str) -> None:
    script, environment = mock_console(root, routed=False)
    (root / "address").write_text(loopback)
    connect = shutil.copy(root / "bin/sleep", root / "connect")
    if when == "after minutes":
        count = f"echo >>{root}/sleeps; [ $(wc -l <{root}/sleeps) -lt 40 ]"
        write_script(root / "bin/sleep", f"{count} || {connect}")
    elif when == "while the issue is printed":
        write_script(root / "bin/agetty", f"{(root / 'bin/agetty').read_text()}\n{connect}")
    argv = ["sh", "-c", script]
    pipe = subprocess.PIPE
    with subprocess.Popen(argv, env=environment, stdin=pipe, stdout=pipe, text=True) as process:
        assert process.stdin and process.stdout
        shown = [process.stdout.readline() for _ in range(4)]
        shown.append(process.stdout.read(len("box login: ")))
        process.communicate("core\n", timeout=60)
    assert shown == [
        "agetty --show-issue on ttyS0\n",
        "box login: \n",
        "agetty --show-issue on ttyS0\n",
        "Address: 10.0.2.15\n",
        "box login: ",
    ]
    assert tty_output(root) == ["login -- core"]


def test_autologin_credential(root: Path) -> None:
    assert ask_login(root, "\n", "agetty.autologin").text == ""
    options = "-o -- \\u --noreset --noclear --keep-baud 115200,57600,38400,9600 - vt220"
    assert tty_output(root)[0] == f"agetty {options} on tty1"


QUADLET = SCRIPTS.parent / "systemd/system-generators/strake-quadlet"


@pytest.mark.parametrize(
    ("files", "called"),
    [
        pytest.param([], False, id="nothing"),
        pytest.param(
            ["etc/containers/systemd/users/a.container"], False, id="users-have-their-own"
        ),
        pytest.param(["etc/containers/systemd/a.container"], True, id="a-unit"),
        pytest.param(["run/containers/systemd/group/a.container"], True, id="in-a-directory"),
    ],
)
def test_quadlet_generator_runs_only_for_quadlet_files(
    root: Path, files: list[str], called: bool
) -> None:
    script = QUADLET.read_text().replace("/usr/libexec/podman", f"{root}/bin")
    for top in ("run", "etc", "usr/share"):
        script = script.replace(f" /{top}/containers", f" {root}/{top}/containers")
    write_script(root / "bin/quadlet", 'echo "called $*"')
    for name in files:
        write_script(root / name, "")
    result = run(["sh", "-c", script, "generator", "a", "b"], check=False)
    assert result.returncode == 0
    assert result.text == ("called a b\n" if called else "")


def run_script(root: Path, name: str, args: str = "", **env: str) -> Completed:
    """Run a script from /usr/bin or /usr/lib/strake, with its absolute paths moved under `root`."""
    text = next(
        path for path in (SCRIPTS / name, SCRIPTS.parents[1] / "bin" / name) if path.exists()
    ).read_text()
    text = text.replace("/usr/sbin/podman", "/usr/bin/podman")
    for place in (
        "/usr/bin/podman",
        "/run/",
        "/state/",
        "/usr/lib/systemd/",
        "/etc/containers",
        "/etc/docker",
    ):
        text = text.replace(place, f"{root}{place}")
    script = root / "script"
    script.write_text(text)
    path = f"{root}/bin:/usr/bin:/bin"
    return run(
        ["sh", script, *args.split()], env={"PATH": path, "HOME": str(root), **env}, check=False
    )


@pytest.mark.parametrize(
    ("args", "env", "run"),
    [
        ("ps -a", {}, "ps -a"),
        ("run nginx", {}, "run nginx"),
        ("run --rm nginx", {"JOURNAL_STREAM": "8:1"}, "run {log} --rm nginx"),
        ("container run nginx", {"JOURNAL_STREAM": "8:1"}, "run {log} nginx"),
        (
            "run -p 80:80 --dns ::1 nginx",
            {"JOURNAL_STREAM": "8:1"},
            "run {log} -p 80:80 --dns ::1 nginx",
        ),
        ("run -itd nginx", {"JOURNAL_STREAM": "8:1"}, "run -itd nginx"),
        ("create --name web nginx", {"JOURNAL_STREAM": "8:1"}, "create {log} --name web nginx"),
        ("run --detach nginx", {"JOURNAL_STREAM": "8:1"}, "run --detach nginx"),
        ("run --log-driver=none nginx", {"JOURNAL_STREAM": "8:1"}, "run --log-driver=none nginx"),
        ("ps", {"DOCKER_HOST": "tcp://one:2375"}, "--url tcp://one:2375 ps"),
    ],
)
def test_docker_is_podman(tmp_path: Path, args: str, env: dict[str, str], run: str) -> None:
    write_script(tmp_path / "usr/bin/podman", 'echo "$@"')
    write_script(tmp_path / "bin/id", "echo 0")
    log = "--log-driver=k8s-file --log-opt=max-size=10mb"
    assert run_script(tmp_path, "docker", args, **env).text == run.format(log=log) + "\n"


def test_docker_uses_the_system_socket_if_writable(tmp_path: Path) -> None:
    write_script(tmp_path / "usr/bin/podman", 'echo "$@"')
    write_script(tmp_path / "bin/id", "echo 1000")
    assert run_script(tmp_path, "docker", "ps").text == "ps\n"
    (tmp_path / "run").mkdir()
    (tmp_path / "run/docker.sock").touch()
    assert (
        run_script(tmp_path, "docker", "ps").text == f"--url unix://{tmp_path}/run/docker.sock ps\n"
    )


def test_docker_compose_is_passed_to_podman_if_installed(tmp_path: Path) -> None:
    write_script(tmp_path / "usr/bin/podman", 'echo "$@"')
    write_script(tmp_path / "bin/id", "echo 0")
    missing = run_script(tmp_path, "docker", "compose up")
    assert (missing.returncode, missing.text) == (1, "")
    assert b"put docker-compose into /opt/bin" in missing.stderr
    write_script(tmp_path / ".docker/cli-plugins/docker-compose", "exit 0")
    assert run_script(tmp_path, "docker", "compose up").text == "compose up\n"


def test_containers_start_according_to_restart_policy(tmp_path: Path) -> None:
    write_script(
        tmp_path / "bin/podman",
        """case $* in
*=unless-stopped) echo running stopped ;;
inspect*) echo running ;;
*=always) echo web ;;
start*) echo "$@" ;;
esac""",
    )
    assert run_script(tmp_path, "restart-containers").text == "start running web\n"


def test_docker_service_proxy_settings_apply_to_podman(tmp_path: Path) -> None:
    settings = tmp_path / "etc/containers/containers.conf.d/50-docker-service.conf"
    write_script(tmp_path / "bin/systemctl", "echo restarts")
    proxies = {"HTTPS_PROXY": "http://proxy:3128", "no_proxy": "localhost"}
    assert run_script(tmp_path, "docker-settings", **proxies).text == "restarts\n"
    env = tomllib.loads(settings.read_text())["engine"]["env"]
    assert sorted(env) == ["HTTPS_PROXY=http://proxy:3128", "no_proxy=localhost"]
    assert run_script(tmp_path, "docker-settings", **proxies).text == ""
    assert run_script(tmp_path, "docker-settings").text == "restarts\n"
    assert not settings.exists()


def test_docker_opts_logs_a_warning(tmp_path: Path) -> None:
    result = run_script(tmp_path, "docker-settings", DOCKER_OPTS="--debug")
    assert result.text.startswith("<4>DOCKER_OPTS has no effect, podman runs the containers")


@pytest.mark.parametrize(
    ("env", "expected"),
    [
        ({}, ""),
        ({"LISTEN_FDS": "2"}, "passes on to /run/podman/podman.sock\n"),
    ],
)
def test_docker_service_proxies_its_sockets(
    tmp_path: Path, env: dict[str, str], expected: str
) -> None:
    write_script(
        tmp_path / "usr/lib/systemd/systemd-socket-proxyd", f'echo "passes on to ${{1#{tmp_path}}}"'
    )
    # The real setpriv needs root to drop capabilities. The check `manuals` runs it.
    write_script(tmp_path / "bin/setpriv", 'while [ "${1#--}" != "$1" ]; do shift; done; exec "$@"')
    result = run_script(tmp_path, "docker-api", **env)
    assert result.returncode == 0
    assert result.text.startswith(expected) if expected else result.text == ""


@pytest.mark.parametrize(
    ("name", "expected"),
    [
        ("dig", "dig: command not found; it is in the toolbox: toolbox dig …\n"),
        ("crontab", "crontab: command not found; see systemd.timer"),
        ("xyz", "xyz: command not found\n"),
    ],
)
def test_command_not_found_hints(name: str, expected: str) -> None:
    result = run(["sh", SCRIPTS.parent / "command-not-found", "--", name], check=False)
    assert result.returncode == 127
    assert result.stderr.decode().startswith(expected)


@pytest.mark.parametrize(("free", "kept"), [(50, 5), (9, 6)], ids=["free-space", "full"])
def test_core_dumps_are_kept_within_limits(tmp_path: Path, free: int, kept: int) -> None:
    place = tmp_path / "crash"
    place.mkdir()
    for number in range(6):
        (place / f"core.old.{number}.1.gz").touch()
    write_script(tmp_path / "bin/stat", f"echo {free} 100")
    text = (SCRIPTS / "keep-core").read_text().replace("/var/crash", str(place))
    script = tmp_path / "keep-core"
    script.write_text(
        text.replace("PATH=", f"PATH={tmp_path}/bin:").replace("/dev/kmsg", f"{tmp_path}/log")
    )
    run(["sh", script, "7", "11", "1700000000", "my", "web/1"], stdin=b"memory")
    core = place / "core.my_web_1.7.1700000000.gz"
    assert (len(list(place.iterdir())), core.exists()) == (kept, kept == 5)
    assert "my_web_1 (7) killed by signal 11" in (tmp_path / "log").read_text()
    if core.exists():
        assert gzip.decompress(core.read_bytes()) == b"memory"


def test_installer_layout_matches_the_image_layout() -> None:
    text = (SCRIPTS.parents[1] / "bin/coreos-install").read_text()
    default = text.partition("${slot_mib:=")[2].partition("}")[0]
    rows = [line for line in text.replace("${slot_mib}", default).splitlines() if ", type=" in line]
    plan = layout.load(Path("os/image/layout.toml"))
    types = {"$root": str(plan.partitions[1].type)}
    found = [dict(field.split("=") for field in row.split(", ")) for row in rows]
    assert [(row["name"], types.get(row["type"], row["type"])) for row in found] == [
        (planned.label, str(planned.type)) for planned in plan.partitions
    ]
    sizes = [planned.bytes >> 20 for planned in plan.partitions]
    assert [row.get("size") for row in found] == [f"{size}MiB" for size in sizes]


def install(root: Path, args: str, **facts: str) -> Completed:
    """Run coreos-install with mock programs. `facts` overrides what the mocks report."""
    programs = {
        "id": "echo 0",
        "readlink": "echo $2",
        "lsblk": f"""case $* in
*MOUNT*) echo {facts.get("used", "")} ;; *SIZE*) echo {facts.get("size", "8000000000")} ;;
*) echo {facts.get("kind", "disk")} ;; esac""",
        "strakectl": f"exit {facts.get('wrong', '0')}",
        "check-boot-disk": facts.get("boots", ":"),
        "sfdisk": "echo sfdisk; exit 1",
    }
    for name, body in programs.items():
        write_script(root / "bin" / name, body)
    text = (SCRIPTS.parents[1] / "bin/coreos-install").read_text().replace("[ -b ", "[ -e ")
    text = text.replace("/usr/lib/os-release", f"{root}/os-release").replace("/var/tmp", str(root))
    text = text.replace("/usr/lib/strake/update-engine", "false").replace("/usr/lib/strake/", "")
    (root / "os-release").write_text("ID=strake IMAGE_VERSION=324.0.0\n")
    (root / "disk").touch()
    (root / "script").write_text(text)
    path = f"{root}/bin:/usr/bin:/bin"
    return run(["sh", "script", *args.split()], cwd=root, env={"PATH": path}, check=False)


@pytest.mark.parametrize(
    ("args", "facts", "expected"),
    [
        ("", {}, "usage: coreos-install"),
        ("-d gone", {}, "gone is not a block device"),
        ("-d disk", {"kind": "part"}, "is not a whole disk"),
        ("-d disk", {"used": "/var"}, "is in use as /var: run umount or swapoff"),
        ("-d disk", {"boots": "echo it is far; false"}, "boot from disk, because it is far"),
        ("-d disk", {"size": "1000"}, "is too small"),
        ("-d disk -i gone.ign", {}, "gone.ign cannot be read"),
        ("-d disk -c os-release", {"wrong": "1"}, "nothing was written to disk"),
        ("-d disk", {}, "nothing was written to disk"),
    ],
    ids="usage,none,part,used,far,small,unread,wrong,offline".split(","),
)
def test_installer_writes_nothing_on_error(
    tmp_path: Path, args: str, facts: dict[str, str], expected: str
) -> None:
    result = install(tmp_path, args, **facts)
    assert result.returncode in (1, 2)
    assert expected in result.stderr.decode()
    assert "sfdisk" not in result.text


@pytest.mark.parametrize(
    ("transport", "module", "reason"),
    [
        ("sata", "ahci", ""),
        ("", "built_in", ""),
        ("", "ufshcd_pci", "its driver ufshcd_pci is loaded too late"),
        ("fc", "ahci", "it is attached through fc"),
        ("iscsi", "built_in", "it is attached through iscsi"),
    ],
)
def test_a_boot_disk_needs_a_driver_of_the_initrd(tmp_path, transport, module, reason):
    controller = tmp_path / "sys/devices/pci0/0000:01"
    for directory in (
        controller / "host0/block/sda",
        controller / "driver",
        tmp_path / "sys/block",
    ):
        directory.mkdir(parents=True)
    (tmp_path / "sys/block/sda").symlink_to(controller / "host0/block/sda")
    (controller / "driver/module").symlink_to(tmp_path / module)
    (tmp_path / module).mkdir()
    if module != "built_in":
        (tmp_path / module / "initstate").touch()
    (tmp_path / "modules.initrd").write_text("ahci\nsd_mod\n")
    text = (SCRIPTS / "check-boot-disk").read_text().replace("/sys", f"{tmp_path}/sys")
    text = text.replace("/usr/lib/modules/$(uname -r)", str(tmp_path))
    script = f"lsblk() {{ echo {transport}; }}\n{text}"
    result = run(["sh", "-c", script, "-", "/dev/sda"], check=False)
    assert (result.returncode, result.text.strip()) == (bool(reason), reason)


@pytest.mark.parametrize("frequency", ["once", "instance"])
@pytest.mark.parametrize(("adopted", "output"), [(False, "ran\n"), (True, "")])
def test_cloud_init_per_runs_once_and_not_on_a_machine_in_use(
    tmp_path: Path, frequency: str, adopted: bool, output: str
) -> None:
    text = (SCRIPTS.parents[1] / "bin/cloud-init-per").read_text()
    script = tmp_path / "cloud-init-per"
    script.write_text(text.replace("/var/lib/strake/config", str(tmp_path)))
    if adopted:
        (tmp_path / "adopted").touch()
    assert run(["sh", script, frequency, "format", "echo", "ran"]).text == output
    (tmp_path / "adopted").unlink(missing_ok=True)
    assert run(["sh", script, frequency, "format", "echo", "ran"]).text == ""


@pytest.mark.parametrize(
    ("given", "runs"),
    [
        ((), "services.config"),
        (("services.cluster.securing", "audit"), "services.cluster.securing audit"),
        (("services.fleet.securing", "audit"), "services.cluster.securing audit"),
    ],
)
def test_configure_serves_the_fleetctl_of_both_releases(tmp_path: Path, given, runs) -> None:
    text = (SCRIPTS / "configure").read_text().replace("/usr/lib/strake/run-module", "echo")
    write_script(tmp_path / "configure", text)
    assert run([tmp_path / "configure", *given]).text == f"{runs}\n"
