"""`fleetctl health`, and the warnings of the lists, against servers with prepared reports."""

import json
from contextlib import contextmanager
from dataclasses import replace

import pytest

from services.cluster.ctl import health
from services.cluster.ctl.__main__ import main
from services.cluster.health import diagnosis
from services.cluster.health.survey import EtcdMember, State
from services.cluster.setup import markers
from services.fleet.api.access import Role
from services.fleet.api.handler import Api
from services.fleet.api.inprocess import serving
from services.fleet.api.memory_backend import MemoryBackend
from services.fleet.api.routes import Route, reply
from services.fleet.model import FleetMachine
from services.lib.machine.identity import Paths

MACHINES = [FleetMachine(str(n) * 32, f"10.0.0.{n}") for n in (1, 2, 3)]
GOOD, LOST, DOWN = State.HEALTHY, State.NO_QUORUM, State.DOWN


@contextmanager
def server(*states, backend=None):
    """Without `states`, it is a server of an older release."""
    members = [EtcdMember(state=s, host=f"10.0.0.{n}") for n, s in enumerate(states, 1)]
    report = {"cluster": None, "members": [each.to_json() for each in members]}
    report["problems"] = diagnosis.encode(diagnosis.of_etcd(members, False))
    report |= {"scheduler": MACHINES[0].id} if GOOD in states else {}

    async def respond(_request):
        return reply(report)

    routes = [Route("GET", path, Role.VIEWER, respond) for path in ("health", "problems") if states]
    with serving(Api(backend or MemoryBackend(MACHINES), more_routes=routes)) as url:
        yield url


@pytest.fixture
def run(capsys):
    def run(endpoint, *argv):
        status = main([f"--endpoint={endpoint}", "--request-timeout=60", *argv])
        return status, *capsys.readouterr()

    return run


def test_warnings_leave_the_status_at_0(run):
    with server(GOOD, GOOD, GOOD) as url:
        status, out, _ = run(url, "health")
        assert run(url, "health", "extra")[0] == 2
    assert status == 0 and out.endswith("The cluster is healthy, with 1 warning\n")
    assert "yes: 3 of 3 members are healthy" in out and "fleetctl help secure" in out


def test_a_member_that_is_out_shows_in_health_and_in_the_list(run):
    with server(GOOD, GOOD, LOST) as url:
        status, out, _ = run(url, "health", "--json")
        _, listed, warning = run(url, "list-machines")
    report = json.loads(out)
    assert (status, report["healthy"], report["quorum"]) == (1, False, True)
    assert report["problems"][0]["subject"] == "10.0.0.3"
    assert listed.splitlines()[-1].split() == ["33333333...", "10.0.0.3", "-", "out-of-etcd"]
    assert "10.0.0.3 runs, but is not part of a quorum" in warning


def test_the_endpoint_with_a_quorum_is_believed(run, tmp_path):
    with server(LOST, DOWN, DOWN) as cut_off, server(DOWN, GOOD, GOOD) as working:
        assert "NO: 0 of 3" in run(cut_off, "health")[1]
        status, out, _ = run(f"{cut_off},unix://{tmp_path}/gone,{working}", "health")
    assert status == 1 and "yes: 2 of 3" in out and "warning: fleet's API at unix:" in out


def test_no_server_is_not_healthy(run, tmp_path):
    status, out, _ = run(f"unix://{tmp_path}/gone", "health", "--json")
    assert (status, json.loads(out)["quorum"]) == (1, None)


@pytest.mark.parametrize(
    ("file", "text"),
    [(markers.LEFT.path, "has left"), (lambda paths: paths.problem, "is still trying to join")],
)
def test_a_machine_outside_its_cluster_says_so(run, tmp_path, monkeypatch, file, text):
    monkeypatch.setattr(health, "PATHS", paths := Paths(tmp_path))
    monkeypatch.setattr(health, "is_local", lambda _: True)
    file(paths).write_text("This machine is still trying to join its cluster")
    status, out, _ = run(f"unix://{tmp_path}/gone", "health", "--json")
    (problem,) = json.loads(out)["problems"]
    assert (status, problem["kind"]) == (1, "not-joined") and text in problem["message"]


def test_a_server_without_a_health_report_is_too_old(run):
    with server() as url:
        status, out, _ = run(url, "health")
    assert status == 1 and "hint: update the members" in out


def test_an_expired_certificate_is_not_blamed_on_the_members(run, monkeypatch):
    expired = diagnosis.expiry("your certificate", 1, 1, 2, "get new credentials")
    monkeypatch.setattr(health, "_of_credentials", lambda options: [expired])
    with server(GOOD) as closed:
        pass
    status, out, _ = run(closed, "health")
    assert status == 1 and out.count("hint:") == 1 and "hint: get new credentials" in out


@pytest.mark.parametrize("is_global", ["--global=false", "--global"])
def test_a_cluster_with_a_failed_unit_is_not_healthy(run, is_global):
    backend = MemoryBackend(MACHINES, lambda unit: ("failed", "failed"))
    with server(GOOD, GOOD, GOOD, backend=backend) as url:
        run(url, "run", "--no-block", is_global, "--image", "db")
        status, out, _ = run(url, "health")
        assert status == 1 and "error: units have failed: db.service" in out
        run(url, "stop", "db")
        assert run(url, "health")[0] == 0


@pytest.mark.parametrize("version", [0, 1])
def test_unpinned_data_is_named_only_while_an_older_release_can_schedule(run, tmp_path, version):
    machines = [replace(MACHINES[0], version=1), replace(MACHINES[1], version=version)]
    with server(GOOD, GOOD, GOOD, backend=MemoryBackend(machines)) as url:
        text = run(url, "run", "--dry-run", "--image", "db", "--volume", "/srv/db:/data")[1]
        (tmp_path / "new.service").write_text(text)
        (tmp_path / "old.service").write_text(text.replace("SingleWriter=true", ""))
        run(url, "start", "--no-block", *map(str, tmp_path.iterdir()))
        status, out, _ = run(url, "health")
    assert status == 0 and ("ran the scheduler: old.service\n" in out) == (version == 0)
