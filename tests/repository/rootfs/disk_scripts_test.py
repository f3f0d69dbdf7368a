"""The scripts for full and late disks, and for the journal, with their paths below a directory."""

import subprocess
from pathlib import Path

import pytest

OVERLAY = Path("os/rootfs/overlay")
PLACES = ("/run/", "/state", "/sys/", "/etc/", "/proc/", "/usr/lib/strake/", "/usr/bin/podman")


def write(root, path, text=""):
    (root / path).parent.mkdir(parents=True, exist_ok=True)
    (root / path).write_text(text)
    (root / path).chmod(0o755)


def install(root, path, mocks=""):
    text = (OVERLAY / path).read_text().partition("\nmount -aT")[0]
    for place in PLACES:
        text = text.replace(place, f"{root}{place}")
    write(root, path, text.replace("\n", f"\n{mocks}\n", 1))
    return root / path


def output(*argv, **environment):
    environment |= {"PATH": "/usr/bin:/bin"}
    done = subprocess.run(argv, env=environment, capture_output=True, text=True, timeout=60)
    return done.stdout.strip()


@pytest.mark.parametrize(
    ("line", "is_lent"),
    [
        ("rm -f a", True),
        ("--url unix:///a system prune", True),
        ("ps", True),
        ("run --rm alpine rm a", False),
        ("image pull rm", False),
    ],
)
def test_only_cleaning_up_gets_the_reserve(tmp_path, line, is_lent):
    write(tmp_path, "usr/bin/podman", 'echo "$@"')
    write(tmp_path, "usr/lib/strake/reserve", 'shift; printf "lent "; "$@"')
    assert (
        output(install(tmp_path, "usr/sbin/podman"), *line.split())
        == ("lent " if is_lent else "") + line
    )


@pytest.mark.parametrize(
    ("free", "available", "inodes", "during"),
    [
        (9000, 2000, 99, "4096 1"),
        (9000, 0, 99, "4096 1"),
        (4096, 0, 99, "1024 1"),
        (9000, 2000, 0, "4096 0"),
    ],
    ids=["not-full", "filled-by-a-container", "filled-by-root", "no-inodes"],
)
def test_the_reserve_is_lent_when_needed_and_taken_back(tmp_path, free, available, inodes, during):
    knob = tmp_path / "sys/fs/ext4/sda5/reserved_clusters"
    write(tmp_path, knob, "4096\n")
    write(tmp_path, "state/reserve/64")
    mocks = f"""id() {{ echo 0; }}; readlink() {{ echo ../sda5; }}
    stat() {{ case $1$3 in -L*) echo 8:5 ;; -f%*) echo {available}:{inodes} ;;
        *) echo sda5 {free} {available} {inodes} ;; esac; }}"""
    script = install(tmp_path, "usr/lib/strake/reserve", mocks)
    look = f"echo $(cat {knob}) $(ls {tmp_path}/state/reserve | wc -l); exit 7"
    assert output("sh", "-c", f"{script} lend sh -c '{look}'; echo $?").split("\n") == [during, "7"]
    assert knob.read_text() == "4096\n" and (tmp_path / "state/reserve/64").exists()


def test_blocks_are_reserved_once_for_each_size_of_state(tmp_path):
    script = install(tmp_path, "usr/lib/strake/preinit")
    mocks = "umount() { :; }; mount_state() { :; }; tune2fs() { blocks_set=$2; }"
    code = f". {script}; {mocks}; node={tmp_path}; reserve_space && echo ${{blocks_set-none}}"
    for sectors, blocks in ((786432, "984"), (786432, "none"), (1 << 30, "16384")):
        write(tmp_path, "size", f"{sectors}\n")
        assert output("sh", "-c", code) == blocks
    assert len(list((tmp_path / "state/reserve").iterdir())) == 65


@pytest.mark.parametrize(
    ("total", "before", "after"),
    [(2030000, 22528, 5699), (480000, 2700, 2700), (1 << 24, 67584, 67584)],
)
def test_only_small_machines_keep_less_memory_unused(tmp_path, total, before, after):
    write(tmp_path, "proc/meminfo", f"MemTotal: {total} kB\n")
    write(tmp_path, "proc/sys/vm/min_free_kbytes", f"{before}\n")
    script = install(tmp_path, "usr/lib/strake/preinit")
    script.write_text(script.read_text().replace(f"/proc{tmp_path}/sys/", "/proc/sys/"))
    output("sh", "-c", f". {script}; trim_memory_reserves")
    assert int((tmp_path / "proc/sys/vm/min_free_kbytes").read_text()) == after


def test_the_journals_position_advances_only_when_the_server_has_accepted(tmp_path):
    mocks = """journalctl() { echo "__CURSOR=$(cat next 2>/dev/null)"; printf x >>next; }
    curl() { cat batch >>received; printf $STATUS; }"""
    script = install(tmp_path, "usr/lib/strake/upload-journal", mocks)
    places = {"STATE_DIRECTORY": str(tmp_path), "RUNTIME_DIRECTORY": str(tmp_path)}
    for status in ("202", "500", "202", "202"):
        output(script, URL="http://127.0.0.1", STATUS=status, **places)
        (tmp_path / "sent").unlink()  # as a reboot does
    assert (tmp_path / "received").read_text().replace("__CURSOR", "").split() == [
        *("=", "=x", "=x", "=xx")
    ]


def test_optional_disks_are_set_up_whenever_they_appear(tmp_path):
    fstab = (
        "# a nofail\nUUID=1 /a ext4 nofail\n/dev/b /b ext4 defaults\n/dev/c /c ext4 nofail,noauto"
    )
    write(tmp_path, "etc/fstab", f"{fstab}\nnas:/x /x nfs nofail\nLABEL=d /d ext4 nofail")
    write(tmp_path, "etc/crypttab", "e UUID=2 none luks,nofail\n")
    mocks = """escape() { for last; do :; done; echo "${last##*/}"; }"""
    script = install(tmp_path, "usr/lib/systemd/system-generators/strake-late-disks", mocks)
    script.write_text(script.read_text().replace("systemd-escape", "escape"))
    output(script, tmp_path / "out")
    links = {f"{link.parent.name}/{link.name}" for link in tmp_path.glob("out/*/*")}
    assert links == {"1.wants/a", "d.wants/d", "2.wants/e"}


def test_a_factory_reset_names_the_keys_that_it_erases(tmp_path):
    write(tmp_path, "etc/crypttab", "a UUID=1 /keys/a luks\n#b UUID=2 /keys/b\nc UUID=3 none\n")
    script = install(tmp_path, "usr/bin/strakectl", "id() { echo 0; }; systemctl() { :; }")
    said = output("sh", "-c", f"echo no | {script} reset")
    assert said.count("the key of the encrypted volume") == 1
    assert "WARNING: /keys/a, the key of the encrypted volume a" in said
