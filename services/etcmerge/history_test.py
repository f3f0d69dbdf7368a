"""Snapshots of /etc, and the ways back to them."""

import json

import pytest

from services.etcmerge import client, ctl, history
from services.lib.errors import StrakeError


@pytest.fixture
def etc(machine, capsys):
    def run(*arguments, status=0):
        assert ctl.main(arguments, machine) == status
        return "".join(capsys.readouterr())

    boot_as(machine, "1.0.0")
    return run


def boot_as(machine, version):
    machine.write("/proc/cmdline", f"ro strake.version={version}\n".encode())
    return machine.boot()


def test_restore_from_the_release_and_from_snapshots(machine, etc):
    for text in (b"A 2\nB 1\n", b"A \xff\r\nB 1\n"):
        machine.write("/etc/a.conf", text)
        assert client.snapshot("config", machine.root) == ""
        assert client.snapshot("config", machine.root) == ""
    assert history.numbers(machine) == [1, 2]
    machine.write("/etc/a.conf", b"latest\n")
    etc("restore", "/etc/a.conf")
    assert machine.text("/etc/a.conf") == "A 1\nB 1\n"
    for selector, text in (("previous", b"latest\n"), ("2", b"A \xff\r\nB 1\n")):
        assert "from snapshot" in etc("restore", "--from", selector, "/etc/a.conf")
        assert machine.read("/etc/a.conf").content == text
    rows = json.loads(etc("log", "--json", "/etc/a.conf"))["snapshots"]
    assert [row["number"] for row in rows] == [5, 3, 2, 1]
    assert "1.0.0  before a config was applied" in etc("log")


def test_bad_input_changes_nothing(machine, etc):
    etc("snapshot")
    etc("snapshot", "--reason", "other")
    machine.write(f"{history.DIRECTORY}/2.json.gz", b"\x1f\x8b")
    machine.write("/etc/a.conf", b"mine")
    machine.write("/etc/new", b"mine")
    for arguments, cause in (
        (("9", "/etc/a.conf"), "there is no snapshot 9"),
        (("2", "/etc/a.conf"), "2.json.gz is damaged"),
        (("x", "/etc/a.conf"), "names no snapshot"),
        (("0.9.0", "/etc/a.conf"), "from when 0.9.0 was left"),
        (("previous", "/etc/a.conf"), "no snapshot has another version"),
        (("1", "/etc/a.conf", "/etc/new"), "snapshot 1 does not have /etc/new"),
        (("1", "/etc/ssl"), "is a directory"),
    ):
        assert cause in etc("restore", "--from", *arguments, status=1)
    assert machine.text("/etc/a.conf") == "mine"
    assert "2.json.gz is damaged" in etc("log")


def test_an_old_version_is_merged_with_the_running_release(machine, etc):
    machine.write("/etc/a.conf", b"A mine\nB 1\n")
    client.snapshot("update", machine.root)
    machine.install(changes={"etc/a.conf": "A 1\nB 1\nC 1\nD 1\n"})
    boot_as(machine, "2.0.0")
    machine.write("/etc/a.conf", b"broken")
    etc("restore", "--from", "1.0.0", "/etc/a.conf")
    assert machine.text("/etc/a.conf") == "A mine\nB 1\nC 1\nD 1\n"


def test_revert_restores_types_modes_and_deletions(machine, etc):
    machine.write("/etc/private/key", b"secret")
    machine.path("/etc/private").chmod(0o750)
    machine.path("/etc/private/key").chmod(0o640)
    machine.write("/etc/was-file", b"file")
    machine.path("/etc/link").symlink_to("nowhere")
    machine.path("/etc/a.conf").unlink()
    machine.write("/etc/large", bytes(history.MAX_FILE_SIZE + 1))
    assert "/etc/large is left out" in etc("snapshot")
    before = history.capture(machine)

    for path in ("private/key", "was-file", "link"):
        machine.path(f"/etc/{path}").unlink()
    machine.path("/etc/private").rmdir()
    machine.path("/etc/private").symlink_to(machine.path("/var"))
    for path in ("was-file/inner", "link", "a.conf", "later/file"):
        machine.write(f"/etc/{path}", b"later")
    after = history.capture(machine)
    assert "etc revert 2" in etc("revert", "1")
    assert history.capture(machine) == before
    assert not machine.path("/var/key").exists()
    etc("revert", "2")
    assert history.capture(machine) == after

    machine.write("/etc/ssh/ssh_host_ed25519_key", b"identity")
    etc("revert", "1")
    assert machine.text("/etc/ssh/ssh_host_ed25519_key") == "identity"


def test_a_rollback_gives_the_old_release_its_etc(machine, etc):
    passwd = machine.text("/etc/passwd")
    machine.write("/etc/a.conf", b"A 1\nB mine\n")
    client.snapshot("update", machine.root)
    changes = {"etc/a.conf": "A 2\nB 2\n", "etc/passwd": f"{passwd}svc:x:400:0::/:/bin/false\n"}
    machine.install(changes=changes)
    boot_as(machine, "2.0.0")
    machine.write("/etc/a.conf", b"A 2\nB for the new release\n")
    machine.write("/etc/passwd", machine.read("/etc/passwd").content + b"u:x:1001:0::/:/bin/sh\n")
    before = history.capture(machine)

    with pytest.raises(StrakeError, match="refused"), client.rolled_back("1.0.0", machine.root):
        raise StrakeError("refused")
    assert history.capture(machine).files == before.files

    with client.rolled_back("1.0.0", machine.root) as lines:
        assert "Reverted /etc/a.conf." in lines
    assert machine.text("/etc/passwd") == changes["etc/passwd"]
    machine.install()
    assert boot_as(machine, "1.0.0").notes == []
    assert machine.text("/etc/a.conf") == "A 1\nB mine\n"


def test_snapshots_of_updates_outlive_the_others(machine, etc):
    client.snapshot("update", machine.root)
    for number in range(22):
        client.snapshot(f"config {number}", machine.root)
    assert history.numbers(machine) == [1, *range(4, 24)]
    assert machine.path(history.DIRECTORY).stat().st_mode & 0o777 == 0o700


def test_a_failure_is_a_warning(machine):
    machine.write(history.DIRECTORY, b"")
    assert client.snapshot("config", machine.root) == "/etc was not snapshotted: File exists"
