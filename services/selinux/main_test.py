"""Tests of `strakectl denials`, with a mock journal and a mock podman."""

import json

import pytest

from services.lib import proc
from services.selinux import __main__ as command

SOURCE = "system_u:system_r:container_t:s0:c1,c2"
ESCAPE = b"a\x1b[2J".hex().upper()
DENIAL = (
    f'audit: type=1400 audit(1.0:7): avc:  denied  {{ append }} for  pid=8 comm="sh" name={ESCAPE} '
    f"scontext={SOURCE} tcontext=system_u:object_r:etc_t:s0 tclass=file permissive=0"
)


@pytest.fixture
def journal(monkeypatch, tmp_path):
    """Return the list of kernel messages. Those in a tuple are from an earlier boot."""
    messages = []
    real = proc.run

    def run(argv, **_):
        if argv[0] == "journalctl":
            shown = [m for m in messages if isinstance(m, str) or "--boot" not in argv]
            entries = ({"__REALTIME_TIMESTAMP": "5000000", "MESSAGE": "".join(m)} for m in shown)
            output = "".join(f"{json.dumps(entry)}\n" for entry in entries)
        else:
            output = "id\n" if "ls" in argv else f"{SOURCE} web\n"
        return real(["cat"], stdin=output.encode())

    monkeypatch.setattr(proc, "run", run)
    monkeypatch.setattr(command, "_DOCKER_PID", tmp_path / "missing")
    monkeypatch.setattr(command, "_ENFORCE", tmp_path)
    return messages


def test_a_denial_is_explained_without_control_characters(journal, capsys):
    journal += [DENIAL, DENIAL, "kauditd_printk_skb: 4 callbacks suppressed"]
    assert command.main([]) == 0
    out, err = capsys.readouterr()
    assert "'sh' in the container web, 2 times\n  denied: append on file 'a\\x1b[2J' (etc_t)" in out
    assert "  why:    The system's settings in /etc" in out and "label=disable" in out
    assert "dropped 4 further messages" in err


def test_earlier_boots_and_json(journal, capsys):
    journal += [(DENIAL,), "Linux version 6.12"]
    command.main([])
    assert capsys.readouterr().out == "No denials since the last boot.\n"
    command.main(["--all", "--json"])
    (entry,) = json.loads(capsys.readouterr().out)
    assert (entry["container"], entry["permissions"], entry["count"]) == ("web", ["append"], 1)


@pytest.mark.usefixtures("journal")
def test_a_hidden_journal_is_not_reported_as_clean(monkeypatch, capsys):
    monkeypatch.setattr("os.geteuid", lambda: 1001)
    assert command.main([]) == 1
    assert "sudo strakectl denials" in capsys.readouterr().err
