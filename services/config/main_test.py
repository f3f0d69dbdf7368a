from functools import partial
from types import SimpleNamespace

import pytest

from services.config import __main__ as program
from services.config import fetching
from services.config.apply import record
from services.config.apply.record import Report
from services.config.machine import LocalMachine
from services.config.provision import Provisioner
from services.config.sources.metadata import Metadata

TEXT = b"#cloud-config\nwrite_files: [{path: /etc/a, content: %s}]"
IGNITION = b"""{"ignition": {"version": "3.3.0"},
"storage": {"files": [{"path": "/etc/a", "contents": {"source": "%s"}}]}}"""
INTERFACE, SERVICE = "10.0.0.9", "10.1.2.3"
PROVISIONED = "no local user data, but a first-boot config was applied"

# (local user data, has a metadata service, /etc/a at READY=1, /etc/a at the end)
CASES = {
    "local user data": (TEXT % b"a", False, "a", "a"),
    "private address from an interface": (TEXT % b"$private_ipv4", False, None, INTERFACE),
    "outside a cloud the public address is the private address": (
        TEXT % b"$public_ipv4",
        False,
        None,
        INTERFACE,
    ),
    "in a cloud the public address can be unknown": (TEXT % b"a$public_ipv4", True, None, "a"),
    "private address from the service": (TEXT % b"$private_ipv4", True, None, SERVICE),
    "Ignition": (IGNITION % b"data:,$private_ipv4", False, "$private_ipv4", "$private_ipv4"),
    "Ignition that needs the network": (IGNITION % b"http://127.0.0.1/a", False, None, "fetched"),
    "local user data wins": (TEXT % b"a", True, "a", "a"),
    "bootcmd waits for the network": (TEXT % b"a" + b"\nbootcmd: []", False, None, "a"),
    "all from the service": (None, True, None, "served"),
    "after a first-boot config": (PROVISIONED, True, None, "served"),
}


@pytest.mark.parametrize(("text", "service", "early", "late"), CASES.values(), ids=CASES)
def test_user_data_is_applied_before_or_after_the_network(
    monkeypatch, tmp_path, text, service, early, late
):
    file, seen = tmp_path / "etc/a", []
    if provisioned := text == PROVISIONED:
        marker, text = tmp_path / str(record.APPLIED).lstrip("/"), None
        marker.parent.mkdir(parents=True)
        marker.write_text("{}")
    system = SimpleNamespace(
        read=lambda _: None,
        value=lambda _: "",
        interfaces=["eth0"],
        addresses=lambda: {"private_ipv4": INTERFACE},
    )

    def network(_platform, _system, _client, progress):
        if text is None and not provisioned:
            assert progress, "a config URL is awaited without end"
        else:
            assert progress is None
        return Metadata("test", TEXT % b"served", addresses={"private_ipv4": SERVICE})

    sources = SimpleNamespace(
        System=lambda: system,
        platform=lambda _: SimpleNamespace(
            name="test", metadata_urls=("http://127.0.0.1",) if service else ()
        ),
        local=lambda *_: Metadata("test", text),
        erase_applied_config=lambda *_: [],
        is_online=lambda *_: service,
        network=network,
    )
    for name, value in {
        "sources": sources,
        "LocalMachine": partial(LocalMachine, tmp_path),
        "Provisioner": partial(Provisioner, root=tmp_path),
        "SAVED_USER_DATA": tmp_path / "user-data",
        "sd_notify": lambda _: seen.append(file.read_text() if file.exists() else None),
        "_log": pytest.fail,
        "_log_lockouts": lambda _: None,
    }.items():
        monkeypatch.setattr(program, name, value)
    monkeypatch.setattr(record, "note_adoption", lambda: None)
    monkeypatch.setattr(record, "SCRIPT_FAILED", tmp_path / "script-failed")
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setattr(LocalMachine, "uid", lambda *_: 1000)
    monkeypatch.setattr(fetching, "fetch", lambda *_, **__: b"fetched")
    monkeypatch.setattr(Report, "save", lambda _: None)
    assert program.main() == 0
    assert [*seen, file.read_text()] == [early, late]
    assert (SERVICE if service else INTERFACE) in (tmp_path / "run/metadata/coreos").read_text()


def test_one_time_user_data_is_saved_and_a_failure_to_save_it_is_reported(monkeypatch, tmp_path):
    logged = []
    provisioner = Provisioner(LocalMachine(tmp_path), logged.append, root=tmp_path)
    given = Metadata(user_data=b"a", first_boot_only=True)
    monkeypatch.setattr(program, "SAVED_USER_DATA", tmp_path / "config/user-data")
    program._persist_user_data(given, provisioner)
    assert program._persist_user_data(Metadata(), provisioner).user_data == b"a"
    monkeypatch.setattr(program, "SAVED_USER_DATA", tmp_path / "config/user-data/below-a-file")
    assert program._persist_user_data(given, provisioner) == given
    assert len(logged) == 1 and logged[0].startswith("cannot save the user data")
