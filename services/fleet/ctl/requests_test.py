"""Tests that the number of API reads per command does not grow with the number of units."""

import asyncio
from collections import Counter
from contextlib import suppress

import pytest

from services.fleet.api import monitoring_routes
from services.fleet.api.inprocess import serving
from services.fleet.api.testkit import ClusterApi, serve_only
from services.fleet.client import cache, waiting
from services.fleet.ctl.program import main as fleetctl
from services.fleet.model import FleetMachine

MACHINES = [FleetMachine(f"{index:x}" * 32, f"10.0.0.{index}") for index in range(1, 6)]


class CountingApi(ClusterApi):
    """A working cluster that counts requests by method and resource."""

    def __init__(self):
        super().__init__(*MACHINES)
        self.requests = Counter()

    async def __call__(self, request):
        kind = request.path.removeprefix("/fleet/v1/").partition("/")[0]
        self.requests[f"{request.method} {kind}"] += 1
        return await super().__call__(request)


@pytest.fixture
def cluster(tmp_path, monkeypatch):
    """Serve a counting API, with time-based cache invalidation disabled."""
    monkeypatch.setattr(cache, "_MAX_AGE_S", float("inf"))
    monkeypatch.setattr(waiting, "ATTEMPT_S", 1e9)
    monkeypatch.setattr(waiting, "MIN_HEALTHY_S", 0.0)
    monkeypatch.chdir(tmp_path)
    (tmp_path / "web@.service").write_text("[Service]\nExecStart=/bin/web\n")
    api = CountingApi()
    with suppress(asyncio.CancelledError), serving(api) as url:
        monkeypatch.setenv("FLEETCTL_ENDPOINT", url)
        monkeypatch.setenv("FLEETCTL_REQUEST_TIMEOUT", "600")
        yield api


def expected_requests(get, many, method="PUT", each=1, states=0, machines=1, events=1):
    """Return the expected request counts: a few reads, and `each` writes per unit."""
    found = {"GET units": get, f"{method} units": each * many, "GET state": states}
    return Counter({**found, "GET machines": machines, "GET events": events})


@pytest.mark.costly
@pytest.mark.parametrize("count", [1, 10, 200])
def test_requests(cluster, capfd, count):
    single = count == 1  # A single unit is created and launched in one request.
    commands = {
        "start": expected_requests(3 if single else 4, count, each=1 if single else 2, states=1),
        "stop": expected_requests(2, count, states=1),
        "load": expected_requests(1, 0, states=1, events=0, machines=0),
        "unload": expected_requests(2, count, states=1),
        "destroy": expected_requests(1, count, "DELETE", states=1),
    }
    names = [f"web@{index}.service" for index in range(count)]
    for command, expected in commands.items():
        cluster.requests.clear()
        assert fleetctl([command, *names]) == 0
        assert (command, +cluster.requests) == (command, +expected)
        out, _ = capfd.readouterr()
        if command == "start":
            lines = out.splitlines()
            assert lines[:count] == [f"Unit {name} inactive" for name in names]
            assert {line.split()[1] for line in lines[count:]} == set(names)


EXTENSIONS = ("events", "units/*/reasons", "units/*/restart")


def test_polls_a_fleet_1_0_server(cluster, capfd, monkeypatch):
    """A fleet 1.0 server has no event stream, so the client polls."""
    serve_only(monkeypatch, lambda path: path not in EXTENSIONS)
    names = [f"web@{index}.service" for index in range(20)]
    for command, each in (("start", 2), ("stop", 1), ("start", 1), ("unload", 1)):
        cluster.requests.clear()
        assert fleetctl([command, *names]) == 0
        out, _ = capfd.readouterr()
        assert len(out.splitlines()) == each * len(names)
        assert cluster.requests["PUT units"] == each * len(names)
        assert cluster.requests["GET events"] == 1


def test_recovers_from_lost_event_streams(cluster, capfd, monkeypatch):
    """Each stream ends after at most one event, so the client must refetch what it missed."""
    streams = []

    async def cut(events, stream=monitoring_routes._stream):
        streams.append(events)
        chunks = stream(events)
        for _ in range(len(streams) % 3):
            yield await anext(chunks)

    monkeypatch.setattr(monitoring_routes, "_stream", cut)
    for command in ("start", "stop", "unload"):
        assert fleetctl([command, *(f"web@{index}" for index in range(20))]) == 0
        out, _ = capfd.readouterr()
        assert len(out.splitlines()) == (40 if command == "start" else 20)
    assert streams
