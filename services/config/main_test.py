from types import SimpleNamespace

import pytest

from services.config import __main__ as program
from services.config.apply.record import Report
from services.config.sources.metadata import Metadata
from services.config.provision import Started

TEXT = b"#cloud-config\nhostname: a"
SPEAKS = b"#cloud-config\nwrite_files: [{path: /a, content: $private_ipv4}]"
PUBLIC = b"#!/bin/sh\necho $public_ipv4"
IGNITION = b'{"ignition": {"version": "3.3.0"}, "x": "$private_ipv4"}'
HERE, THERE = {"private_ipv4": "10.0.0.9"}, {"private_ipv4": "10.1.2.3"}


@pytest.mark.parametrize(
    ("text", "service", "done"),
    [
        pytest.param(TEXT, False, [(TEXT, {}), "ready"], id="a text at hand"),
        pytest.param(SPEAKS, False, ["ready", (SPEAKS, HERE)], id="its address, from a port"),
        pytest.param(PUBLIC, False, ["ready", (PUBLIC, HERE)], id="a script with an address"),
        pytest.param(IGNITION, False, [(IGNITION, {}), "ready"], id="only Ignition's own text"),
        pytest.param(
            TEXT, True, [(TEXT, {}), "ready", ("platform", THERE)], id="a text, then the service"
        ),
        pytest.param(
            SPEAKS, True, ["ready", (SPEAKS, THERE)], id="its address, which the service knows"
        ),
        pytest.param(None, True, ["ready", (None, THERE)], id="all from the service"),
    ],
)
def test_what_is_applied_when(monkeypatch, tmp_path, text, service, done):
    seen = []

    def start(found, outside, *, only_platform=False):
        seen.append(("platform" if only_platform else found.user_data, dict(found.addresses)))
        return Started(Report("test", "applied", (), (), ()))

    stand_in = SimpleNamespace(
        System=lambda: SimpleNamespace(value=lambda _: "", addresses=lambda: HERE),
        platform=lambda _: SimpleNamespace(name="test", service=("http://127.0.0.1",)),
        local=lambda *_: Metadata("test", text),
        is_online=lambda *_: service,
        network=lambda *_: Metadata("test", addresses=THERE),
    )
    monkeypatch.setattr(program, "sources", stand_in)
    monkeypatch.setattr(program, "start", start)
    monkeypatch.setattr(program, "_ready", lambda: seen.append("ready"))
    monkeypatch.setattr(program, "KEPT", tmp_path / "user-data")
    monkeypatch.setattr(Report, "save", lambda _: None)
    assert program.main() == 0
    assert seen == done
