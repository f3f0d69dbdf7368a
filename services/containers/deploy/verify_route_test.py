import json
from itertools import chain, repeat

import pytest

from services.containers.api.messages import Request
from services.containers.deploy import verify_route
from services.containers.host import network, systemd
from services.containers.lifecycle import health, operations, store
from services.containers.model.container import Container, Port
from services.containers.model.settings import Settings


@pytest.fixture
def verify(monkeypatch):
    """Verify a container whose process IDs are `pids`, and which listens at the `looks`-th look."""
    container = Container("web", "web:1", ports=(Port(80, 4000),))
    monkeypatch.setattr(store, "get", lambda name: store.Record(container))
    monkeypatch.setattr(systemd, "last_error", lambda *_: "")
    monkeypatch.setattr(health, "SETTLE_S", 0)
    monkeypatch.setattr(verify_route, "_INTERVAL_S", 0)

    def run(role, *pids, looks=1):
        ids, ports = chain(pids, repeat(pids[-1])), iter([set()] * (looks - 1))
        monkeypatch.setattr(network, "process_of", lambda name: next(ids))
        monkeypatch.setattr(network, "listening_ports", lambda pid: next(ports, {80}))
        body = json.dumps({role: ["web"]}).encode()
        found = verify_route.verify(Request("POST", "", body=body)).data["web"]
        assert list(ports) == []
        return found

    return run


def test_a_new_container_is_awaited_until_it_listens(verify):
    assert verify("Started", 7, looks=9) == []


def test_only_an_affected_container_may_restart(verify):
    assert verify("Affected", 7, 7, 0, 0, 0, 8, looks=12) == []
    with pytest.raises(health.Unhealthy, match="web is unhealthy: it exited"):
        verify("Started", 7, 0)


def test_another_container_is_only_reported(verify):
    assert verify("Others", 0) == ["it is not running"]


def test_a_job_may_finish_while_it_is_awaited_as_a_server(monkeypatch):
    job = Container("job", "job:1", settings=Settings(restart="on-failure"))
    states, pids, finished = iter(["active"]), iter([7, 7]), []
    monkeypatch.setattr(store, "get", lambda name: store.Record(job))
    monkeypatch.setattr(systemd, "await_job", lambda unit: None)
    monkeypatch.setattr(systemd, "active_state", lambda unit: next(states, "inactive"))
    monkeypatch.setattr(systemd, "last_error", lambda *_: "")
    monkeypatch.setattr(network, "process_of", lambda name: next(pids, 0))
    monkeypatch.setattr(network, "listening_ports", lambda pid: set())
    monkeypatch.setattr(health, "SETTLE_S", 0)
    monkeypatch.setattr(operations, "mark_finished", lambda name, _: finished.append(name))
    body = json.dumps({"Started": ["job"], "Unattended": ["job"]}).encode()
    assert verify_route.verify(Request("POST", "", body=body)).data == {"job": []}
    assert finished == ["job"]
