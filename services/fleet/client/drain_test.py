from __future__ import annotations

import pytest

from services.fleet.client.api import Client
from services.fleet.client.drain import LocalMachine, StillMovingError
from services.fleet.client.errors import FleetError


def serve(monkeypatch, replies):
    monkeypatch.setattr(Client, "call", lambda _, method, path, *a, **k: replies.pop(path))


def test_drain_does_not_wait_for_units_that_stay(monkeypatch, tmp_path):
    pinned = {"name": "web.service", "progress": "staying", "reason": "pinned"}
    replies = {"machines/me/drain": {"id": "1", "units": [pinned]}}
    serve(monkeypatch, replies)
    assert LocalMachine("me", tmp_path / "none").drain() == ["web.service"]
    assert not replies


def test_a_server_that_keeps_no_report_is_named_as_too_old(monkeypatch, tmp_path):
    serve(monkeypatch, {"machines/me/drain": {}})
    with pytest.raises(FleetError, match="members is too old"):
        LocalMachine("me", tmp_path / "none").drain()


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
