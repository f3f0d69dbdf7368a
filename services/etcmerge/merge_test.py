"""Tests of whole merges, and of `strakectl etc`."""

from __future__ import annotations

import itertools
import json
import os

import pytest

from services.etcmerge import ctl, record
from services.etcmerge.conftest import CAS, FILES, OverlayFiles
from services.etcmerge.machine import STATE
from services.lib.certificates.ca_store import STORE

WANTS = "etc/systemd/system/{}.target.wants/{}.service"
NEXT = {
    "etc/a.conf": "A 2\nB 1\n",
    "etc/passwd": FILES["etc/passwd"] + "new:x:200:0::/:/bin/false\n",
}


class PowerCut(BaseException):
    pass


def contents(machine):
    found = (str(path.relative_to(machine.root)) for path in machine.path("/etc").rglob("*"))
    return {path: machine.read(path) for path in found}


@pytest.mark.costly
def test_power_cut_at_any_write_is_made_up_for(tmp_path, monkeypatch):
    results = []
    for cut in itertools.count():
        (tmp_path / str(cut)).mkdir()
        machine = OverlayFiles(tmp_path.resolve() / str(cut))
        machine.install()
        machine.boot()
        machine.write("/etc/a.conf", b"A 1\nB 1\nC 1\n")
        machine.write("/etc/passwd", FILES["etc/passwd"].encode() + b"anna:x:1001:0::/:/bin/sh\n")
        machine.write(f"{STORE}/own.pem", CAS["own"])
        machine.path(f"{STORE}/b.pem").unlink()
        machine.write(
            f"{STORE}/ca-certificates.crt",
            machine.text(f"{STORE}/ca-certificates.crt").encode() + CAS["other"],
        )
        machine.install("abce", NEXT)
        writes, put = itertools.count(), machine.put

        def put_until_cut(path, entry, writes=writes, put=put, cut=cut):
            if next(writes) == cut:
                raise PowerCut
            put(path, entry)

        try:
            with monkeypatch.context() as patch:
                patch.setattr(machine, "put", put_until_cut)
                machine.boot()
            break
        except PowerCut:
            assert machine.boot().notes == []
            results.append(contents(machine))
    assert machine.trusted() == ["a", "c", "e", "other", "own"]
    assert machine.text("/etc/a.conf") == "A 2\nB 1\nC 1\n"
    assert len(results) > 10
    for result in results:
        assert result == contents(machine)


@pytest.mark.parametrize("name", ["base.tar", "record.json"])
def test_damaged_state_does_not_stop_a_merge(machine, name):
    machine.write("/etc/passwd", FILES["etc/passwd"].encode())
    machine.write(f"{STATE}/{name}", b"\0\0")
    machine.install(changes=NEXT)
    machine.boot()
    assert "new:" in machine.text("/etc/passwd") and record.load_base(machine)


def test_local_preset_disables_a_new_unit(machine):
    machine.write("/usr/lib/systemd/system-preset/10-image.preset", b"disable *\n")
    machine.write("/etc/systemd/system-preset/05-own.preset", b"# no\ndisable b*\n")
    machine.install(changes={WANTS.format("x", name): "/unit" for name in "ab"})
    machine.boot()
    assert os.listdir(machine.path("/etc/systemd/system/x.target.wants")) == ["a.service"]


def test_disabled_unit_stays_disabled_under_another_target(machine, monkeypatch):
    machine.install(changes={WANTS.format("x", name): "/unit" for name in "ab"})
    machine.boot()
    monkeypatch.setattr(machine, "is_deleted", lambda path: path.endswith("/b.service"))
    machine.install(changes={WANTS.format("y", name): "/unit" for name in "ab"})
    machine.boot()
    assert os.listdir(machine.path("/etc/systemd/system/y.target.wants")) == ["a.service"]


@pytest.fixture
def conflicted(machine):
    machine.write("/etc/a.conf", b"A 3\nB 1\n")
    machine.install(changes=NEXT)
    assert "/etc/a.conf" in machine.boot().notes[0]
    return machine


def test_diff(conflicted, capsys):
    conflicted.write("/etc/own", b"")
    conflicted.write("/etc/selinux/minimal/seusers", b"")
    conflicted.path("/etc/gshadow").unlink()
    assert ctl.main(["diff"], conflicted) == 0
    assert (
        capsys.readouterr().out == "A /etc/.pwd.lock\nC /etc/a.conf\nD /etc/gshadow\nA /etc/own\n"
    )
    ctl.main(["diff", "/etc/a.conf"], conflicted)
    assert "\n-A 2\n+A 3\n" in capsys.readouterr().out
    ctl.main(["diff", "--json", "/etc/a.conf"], conflicted)
    files = json.loads(capsys.readouterr().out)["files"]
    assert files == [{"path": "/etc/a.conf", "state": "conflict"}]


def test_keep_ends_the_note_and_later_changes_are_merged(conflicted):
    assert ctl.main(["keep", "/etc/a.conf"], conflicted) == 0
    assert conflicted.read(record.NOTES) is None
    conflicted.install(changes={"etc/a.conf": "A 2\nB 2\n"})
    assert conflicted.boot().notes == []
    assert conflicted.text("/etc/a.conf") == "A 3\nB 2\n"


def test_restored_file_is_backed_up_and_follows_releases(conflicted):
    assert ctl.main(["restore", "/etc/a.conf"], conflicted) == 0
    assert conflicted.text(f"{record.BACKUP}/etc/a.conf") == "A 3\nB 1\n"
    conflicted.install(changes={"etc/a.conf": "Z 9\n"})
    assert conflicted.boot().notes == []
    assert conflicted.text("/etc/a.conf") == "Z 9\n"


@pytest.mark.parametrize(
    "arguments",
    [
        "restore /etc/passwd",
        "restore /etc/a.conf /etc/none",
        "restore /etc/ssl/certs/a.pem",
        "keep /etc/none",
        "diff /etc/none",
    ],
)
def test_refused_commands_change_nothing(conflicted, capsys, arguments):
    before = contents(conflicted)
    assert ctl.main(arguments.split(), conflicted) == 1
    assert capsys.readouterr().err.startswith("error: ")
    assert contents(conflicted) == before
