from __future__ import annotations

import pytest

from services.fleet.client import older_servers
from services.fleet.client.api import Client
from services.fleet.client.drain import LocalMachine, StillMovingError
from services.fleet.client.errors import FleetError

GLOBAL = [{"section": "X-Fleet", "name": "Global", "value": "true"}]


def unit(machine, **fields):
    return {"name": "web.service", "machineID": machine, "desiredState": "launched", **fields}


def state(machine, active="active"):
    return {"name": "web.service", "machineID": machine, "systemdActiveState": active, "since": 1}


@pytest.mark.parametrize(
    ("scheduled", "states", "expected"),
    [
        pytest.param(unit("me"), [], ["moving"], id="not evicted yet"),
        pytest.param(unit(""), [state("me", "deactivating")], ["moving"], id="stopping"),
        pytest.param(unit("b"), [state("b")], [], id="moved"),
        pytest.param(unit("b"), [state("me"), state("b")], ["moving"], id="old copy"),
        pytest.param(unit("b"), [state("me"), state("b", "failed")], ["staying"], id="bad update"),
        pytest.param(unit("", options=GLOBAL), [state("me")], [], id="global"),
    ],
)
def test_every_copy_counts_with_an_older_server(scheduled, states, expected):
    found = older_servers.remaining("me", [scheduled], states, ())
    assert [row["progress"] for row in found] == expected


def serve(monkeypatch, replies):
    monkeypatch.setattr(Client, "call", lambda _, method, path, *a, **k: replies.pop(path))


def test_drain_reads_all_pages_and_does_not_wait_for_units_that_stay(monkeypatch, tmp_path):
    replies = {
        "units?alt=json&pageSize=10000": {"units": [], "nextPageToken": "a="},
        "units?alt=json&pageSize=10000&nextPageToken=a%3D": {"units": [unit("me")]},
        "state?alt=json&pageSize=10000": {},
        "machines/me/drain": {"staying": [{"name": "web.service", "reason": "pinned"}]},
    }
    serve(monkeypatch, replies)
    assert LocalMachine("me", tmp_path / "none").drain() == ["web.service"]
    assert not replies


def test_a_running_job_postpones_the_reboot(monkeypatch, tmp_path):
    job = {"name": "a.service", "progress": "waiting", "reason": "a.service is still running"}
    serve(monkeypatch, {"machines/me/drain": {"id": "1", "units": [job]}})
    with pytest.raises(StillMovingError, match="is still running"):
        LocalMachine("me", tmp_path / "none").drain(timeout=0)


def test_a_unit_that_is_starting_elsewhere_is_awaited_beyond_the_timeout(monkeypatch, tmp_path):
    moving = {"name": "web.service", "progress": "moving", "reason": "it is starting on b"}
    reports = [{"id": "1"}, {"id": "1", "units": [moving]}]
    monkeypatch.setattr(Client, "call", lambda *_, **__: reports.pop())
    assert LocalMachine("me", tmp_path / "none").drain(timeout=0) == []


def test_missing_socket_is_an_error(tmp_path):
    with pytest.raises(FleetError, match="a request to fleetd failed"):
        LocalMachine("me", tmp_path / "none").uncordon()
