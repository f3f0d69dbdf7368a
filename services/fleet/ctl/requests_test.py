"""What commands ask of the API: little, however many units there are."""

import asyncio
from collections import Counter
from contextlib import suppress

import pytest

from services.fleet.api import handler
from services.fleet.api.inprocess import serving
from services.fleet.api.testkit import ClusterApi
from services.fleet.ctl import cache, waiting
from services.fleet.ctl.__main__ import main as fleetctl
from services.fleet.model import Machine

MACHINES = [Machine(f"{number:x}" * 32, f"10.0.0.{number}") for number in range(1, 6)]


class Counting(ClusterApi):
    """A cluster that works, and counts what it is asked."""

    def __init__(self):
        super().__init__(*MACHINES)
        self.asked = Counter()

    async def __call__(self, request):
        kind = request.path.removeprefix("/fleet/v1/").partition("/")[0]
        self.asked[f"{request.method} {kind}"] += 1
        return await super().__call__(request)


@pytest.fixture
def cluster(tmp_path, monkeypatch):
    """It is never asked again only because time has passed."""
    monkeypatch.setattr(cache, "_AGAIN_S", float("inf"))
    monkeypatch.setattr(waiting, "ATTEMPT_S", 1e9)
    monkeypatch.chdir(tmp_path)
    (tmp_path / "web@.service").write_text("[Service]\nExecStart=/bin/web\n")
    api = Counting()
    with suppress(asyncio.CancelledError), serving(api) as url:
        monkeypatch.setenv("FLEETCTL_ENDPOINT", url)
        monkeypatch.setenv("FLEETCTL_REQUEST_TIMEOUT", "600")
        yield api


def asked(get, many, method="PUT", each=1, states=0, machines=1, events=1):
    """Requests for `many` units: a few questions, and one or two changes for each."""
    found = {"GET units": get, f"{method} units": each * many, "GET state": states}
    return Counter({**found, "GET machines": machines, "GET events": events})


@pytest.mark.parametrize("count", [1, 10, 200])
def test_requests(cluster, capfd, count):
    alone = count == 1  # Then all is said at once.
    commands = {
        "start": asked(3 if alone else 4, count, each=1 if alone else 2, states=1),
        "stop": asked(2, count),
        "load": asked(1, 0, events=0, machines=0),
        "unload": asked(2, count, machines=0),
        "destroy": asked(2, count, "DELETE", machines=0, events=0),
    }
    names = [f"web@{number}.service" for number in range(count)]
    for command, wanted in commands.items():
        cluster.asked.clear()
        assert fleetctl([command, *names]) == 0
        assert (command, +cluster.asked) == (command, +wanted)
        out, _ = capfd.readouterr()
        if command == "start":
            lines = out.splitlines()
            assert lines[:count] == [f"Unit {name} inactive" for name in names]
            assert {line.split()[1] for line in lines[count:]} == set(names)


OURS = ("events", "units/*/reasons", "units/*/restart")


def test_a_server_of_fleet_1_0(cluster, capfd, monkeypatch):
    """It tells of no changes, and is asked until all is done."""
    known = [route for route in handler.ROUTES if route.path not in OURS]
    monkeypatch.setattr(handler, "ROUTES", known)
    names = [f"web@{number}.service" for number in range(20)]
    for command, each in (("start", 2), ("stop", 1), ("start", 1), ("unload", 1)):
        cluster.asked.clear()
        assert fleetctl([command, *names]) == 0
        out, _ = capfd.readouterr()
        assert len(out.splitlines()) == each * len(names)
        assert cluster.asked["PUT units"] == each * len(names)
        assert cluster.asked["GET events"] == 1


def test_streams_that_are_lost(cluster, capfd, monkeypatch):
    """Each ends after what happens first, or before: what was missed is asked for."""
    streams = []

    async def cut(events, stream=handler._stream):
        streams.append(events)
        told = stream(events)
        for _ in range(len(streams) % 3):
            yield await anext(told)

    monkeypatch.setattr(handler, "_stream", cut)
    for command in ("start", "stop", "unload"):
        assert fleetctl([command, *(f"web@{number}" for number in range(20))]) == 0
        out, _ = capfd.readouterr()
        assert len(out.splitlines()) == (40 if command == "start" else 20)
    assert streams
