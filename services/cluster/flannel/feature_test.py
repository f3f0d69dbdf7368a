import asyncio
import json
import socket
from types import SimpleNamespace

import pytest

from services.cluster.flannel import feature, handover, session
from services.cluster.flannel.options import Options
from services.fleet.api.access import Role
from services.fleet.api.routes import Caller, Request, RequestError
from services.lib.machine.identity import Identity
from services.lib.runtime import tasks


def create(role=None):
    identity = role and Identity("prod", role, ("192.0.2.1",))
    host = SimpleNamespace(
        machine_id="m1", identity=identity, etcd=None, start_barrier=[], on_eviction=[]
    )
    return feature.create(host)


def test_only_a_member_leases_subnets_and_only_to_machines():
    assert create().routes == create("worker").routes == ()
    (route,) = create("member").routes
    assert route.path == session.LEASE_ROUTE
    for caller, status in ((Caller(Role.ADMIN, "root"), 403), (Caller(Role.VIEWER, "", "m2"), 400)):
        with pytest.raises(RequestError) as raised:
            tasks.run(route.call(Request(caller, (), {}, "application/json", b"{}")))
        assert raised.value.status == status


def test_the_network_runs_for_as_long_as_flanneld_is_connected(tmp_path_factory, monkeypatch):
    path, events = tmp_path_factory.mktemp("f") / "s", []

    async def run(machine_id, options, identity, say, started, shared):
        events.append(f"start {options.iface[0]}")
        say("running")
        try:
            await asyncio.Event().wait()
        finally:
            events.append("stop")

    async def flanneld(interface):
        sock = socket.socket(socket.AF_UNIX)
        sock.connect(str(path))
        reader, writer = await asyncio.open_unix_connection(sock=sock)
        request = {"options": Options(iface=(interface,)).to_json(), "said": []}
        writer.write(json.dumps(request).encode() + b"\n")
        assert await reader.readline() == b"running\n"
        return writer

    async def main():
        listening = asyncio.Event()
        monkeypatch.setattr(handover, "knock", listening.set)
        async with asyncio.timeout(30), asyncio.TaskGroup() as group:
            fleetd = group.create_task(create().run())
            await listening.wait()
            (await flanneld("eth0")).close()
            second = await flanneld("eth1")
            fleetd.cancel()
        second.close()

    monkeypatch.setattr(handover, "FLEETD_SOCKET", path)
    monkeypatch.setattr(session, "run", run)
    tasks.run(main())
    assert events == ["start eth0", "stop", "start eth1", "stop"]
