import errno
import io
import os
from types import SimpleNamespace

import pytest

from services.config.encryption import __main__ as command
from services.config.encryption import cryptsetup, recovery, state
from services.config.encryption.state import State
from services.config.errors import ConfigError

KEY = b"0123abcd"


@pytest.fixture
def host(tmp_path, monkeypatch):
    """A machine whose TPM is new, so that the volume `data` is locked."""
    host = SimpleNamespace(root=tmp_path.resolve(), is_bound=False, calls=[])

    def write(path, text=""):
        (host.root / path).parent.mkdir(parents=True, exist_ok=True)
        (host.root / path).write_text(text)

    def run(*argv, stdin=b""):
        host.calls.append(" ".join(map(str, argv)))
        if argv[:2] == ("cryptsetup", "open"):
            write(f"dev/mapper/{argv[-1]}")
        return b"unit"

    def bind(_device, _key, pcrs):
        host.is_bound, host.pcrs = True, pcrs

    def main(*arguments, typed=b""):
        monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(typed)))
        return command.main(arguments)

    write("etc/crypttab", "data /dev/sdb none luks,tpm2-device=auto\nfile /dev/sdc /etc/luks/file")
    write("etc/fstab", "/dev/mapper/data /var/a ext4 nofail\n")
    for name in ("sdb", "sdc", "tpmrm0"):
        write(f"dev/{name}")
    monkeypatch.setattr(os, "geteuid", lambda: 0)
    monkeypatch.setattr(command, "State", lambda: State(host.root))
    monkeypatch.setattr(recovery, "run", run)
    monkeypatch.setattr(recovery.systemctl, "run", lambda *words, **_: run(*words))
    monkeypatch.setattr(recovery, "succeeds", lambda *_: host.is_bound)
    tokens = {"systemd-tpm2": [{"tpm2-pcrs": [7]}]}
    monkeypatch.setattr(recovery.luks, "tokens", lambda _, kind: tokens.get(kind, []))
    monkeypatch.setattr(cryptsetup, "accepts", lambda _, key: key == KEY)
    monkeypatch.setattr(cryptsetup, "bind_to_tpm", bind)
    host.main, host.write = main, write
    return host


def test_bind_and_status_name_the_locked_volumes(host, monkeypatch, capsys):
    monkeypatch.setattr(State, "bind", lambda *_: None)
    assert host.main("bind") == 0
    warnings = capsys.readouterr().err
    assert "encryption bind data" in warnings and "file is locked" in warnings
    assert host.main("status") == 0
    assert "is locked.\nAt boot:      the TPM does not unlock it" in capsys.readouterr().out


@pytest.mark.parametrize("typed", [KEY, b"0123ABCD \r\n", b"\xef\xbb\xbf0123abcd\n"])
def test_the_recovery_key_brings_a_volume_back(host, typed):
    assert host.main("bind", "/dev/sdb", typed=typed) == 0
    assert (host.pcrs, host.calls[-1]) == ("7", "start -- /var/a")


def test_a_key_in_another_encoding_is_named(host, capsys):
    assert host.main("bind", "data", typed="0123abcd\r\n".encode("utf-16")) == 1
    assert "UTF-16, not UTF-8" in capsys.readouterr().err


@pytest.mark.parametrize("arguments", [["bind", "data"], ["open", "data"], ["bind", "other"]])
def test_a_wrong_key_or_name_changes_nothing(host, arguments):
    assert host.main(*arguments, typed=b"wrong\n") == 1
    assert (host.is_bound, host.calls) == (False, [])


def test_a_lost_key_file_is_written_again(host):
    assert host.main("bind", "file", typed=KEY + b"\n") == 0
    assert (host.root / "etc/luks/file").read_bytes() == KEY


def test_a_typed_key_is_still_named_after_binding(host, monkeypatch):
    host.write("run/strake/encrypted", "/dev/sdb")
    host.write("run/strake/recovered")
    (host.root / "boot").mkdir()
    for name in ("_require_measured_boot", "reveal_recovery_key"):
        monkeypatch.setattr(State, name, lambda _: None)
    monkeypatch.setattr(State, "_policy_key", lambda *_: b"")
    monkeypatch.setattr(cryptsetup, "_MEMORY", str(host.root))
    monkeypatch.setattr(state, "run", lambda *_: b"")
    State(host.root).bind([])
    facts = command.status_of(State(host.root))
    assert (facts["unlocked_by"], facts["needs_binding"]) == ("recovery key", False)


def test_a_recovery_key_that_cannot_be_stored_leaves_no_slot(host, monkeypatch):
    slots = ["0"]

    def enroll(_program, option, *_):
        if option.startswith("--wipe-slot="):
            slots.remove(option.partition("=")[2])
        else:
            slots.append("2")
        return b"new"

    def full(*_, **__):
        raise OSError(errno.ENOSPC, "No space left on device")

    host.write("run/strake/encrypted", "/dev/sdb")
    host.write("state/recovery-key", "old")
    monkeypatch.setattr(cryptsetup, "_MEMORY", str(host.root))
    monkeypatch.setattr(state.luks, "tokens", lambda *_: [{"keyslots": list(slots)}])
    monkeypatch.setattr(state, "run", enroll)
    monkeypatch.setattr(state.files, "write", full)
    with pytest.raises(ConfigError, match="No space left"):
        State(host.root).renew_recovery_key()
    assert slots == ["0"]
