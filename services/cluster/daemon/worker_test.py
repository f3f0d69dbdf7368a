"""Tests for a worker and a member's API, with real TLS and an in-memory registry."""

import asyncio
import json
import socket
import time
from contextlib import asynccontextmanager, closing
from types import SimpleNamespace

import pytest

from services.cluster.ca import permissions
from services.cluster.ca.issuer import new_ca
from services.cluster.daemon import serving
from services.cluster.daemon.worker import WorkerApi, commit_as_worker, fetch_variables
from services.cluster.daemon.worker_routes import WorkerRoutes
from services.cluster.member_client import MemberClient, MemberError
from services.etcd.client.gateway import GatewayClient, GatewayConfig
from services.fleet import unit as units
from services.fleet.agent.agent import Agent
from services.fleet.agent.testkit import ME, LeaseRecord, LocalUnits
from services.fleet.api import journal_relay
from services.fleet.api.access import Access, Role
from services.fleet.api.access import read as read_access
from services.fleet.api.backend import UnitQuery
from services.fleet.api.gates import ClusterGate, Users
from services.fleet.api.handler import Api
from services.fleet.api.registry_backend import RegistryBackend
from services.fleet.api.routes import Route, reply
from services.fleet.api.server import listen, serve
from services.fleet.metrics import Metrics
from services.fleet.model import Assignment, FleetMachine, JobState, Outcome, Placement, Removal
from services.fleet.registry import Change, MemoryStore, Registry, StoreError
from services.lib import files
from services.lib.certificates import pki
from services.lib.http.http1 import AsyncConnection, encode_request
from services.lib.http.reloading_tls import ClientTls
from services.lib.machine.identity import Identity, Paths
from services.lib.runtime import tasks
from services.lib.transport.tls import TlsConfig

OTHER = FleetMachine("b" * 32, "10.0.0.2")
WORKER = f"machine:{ME.id}"
JOB = units.unit(
    "job.service", "[Service]\nExecStart=/bin/job\n[X-Fleet]\nRunOnce=true\n", JobState.LAUNCHED
)


class Lab:
    """A member's API, and clients for it."""

    def __init__(self, directory):
        self.directory, self.authority = directory, new_ca("test", time.time() - 100)
        self.key, self.store, self.users = pki.new_key(), MemoryStore(), Users()
        self.registry, self.access = Registry(self.store), Access()
        self.roles = {"root": Role.ADMIN, "user:view": Role.VIEWER, WORKER: Role.VIEWER}
        self.users.role_of = self._role_of
        self.listener = listen("https://127.0.0.1:0")

    async def _role_of(self, peer):
        return self.roles.get(peer.common_name, Role.NONE)

    def paths(self, name, age=0.0, lifetime=600.0, members=("127.0.0.1",)):
        paths = Paths(self.directory / name)
        paths.directory.mkdir(exist_ok=True)
        public, now = pki.public_key(self.key), time.time() - age
        certificate = (
            self.authority.issue_member(public, OTHER.id, ["127.0.0.1"], now, lifetime)
            if name == "member"
            else self.authority.issue_user(public, name, now, lifetime)
        )
        files.write(paths.key, self.key.encode())
        files.write(paths.ca, self.authority.certificate.encode())
        files.write(paths.certificate, certificate.encode())
        Identity("test", "worker", members, paths=paths).save()
        return paths

    def client(self, name, **options):
        port = self.listener.sockets[0].getsockname()[1]
        return MemberClient(self.paths(name, **options), port=port)

    def anonymous_client(self):
        client = self.client("root")
        client._tls = ClientTls(str(self.directory / "root" / "ca.crt"))
        return client

    async def serve(self):
        async def who(request):
            return reply({"name": request.caller.name, "names": request.names})

        routes = (*WorkerRoutes(self.store).routes, Route("POST", "who/*", Role.NONE, who))
        gate = ClusterGate(self.users, lambda: self.access)
        api = Api(RegistryBackend(self.registry), more_routes=routes, gate=gate)
        await serving.serve_cluster(api, [self.listener], self.paths("member"))


@asynccontextmanager
async def running(*coroutines):
    started = list(map(asyncio.create_task, coroutines))
    try:
        yield
    finally:
        for task in started:
            task.cancel()
        results = await asyncio.gather(*started, return_exceptions=True)
    assert all(isinstance(result, asyncio.CancelledError) for result in results), results


@pytest.fixture
def run(tmp_path, monkeypatch):
    monkeypatch.setattr(serving, "_GRACE_S", 0.0)

    def run_test(test):
        async def body():
            lab = Lab(tmp_path)
            async with asyncio.timeout(60), running(lab.serve()):
                await test(lab)

        tasks.run(body())

    return run_test


async def refusal(client, method, path, body=None):
    with pytest.raises(MemberError) as raised:
        await client.call(method, path, body or {})
    return raised.value.status, raised.value.message


async def get(client, target, headers):
    return await client.send(encode_request("GET", target, {"Host": "fleet", **headers}), 30)


async def until(condition):
    while not condition():
        await asyncio.sleep(0.005)


def test_strangers_reach_only_the_open_routes(run):
    async def test(lab):
        for client in (lab.anonymous_client(), lab.client("user:gone")):
            for path in ("units", "metrics", "events", "discovery", "nothing"):
                assert (await refusal(client, "GET", path))[0] == 401
            found = await client.call("POST", "who/a%2Fb")
            assert found == {"name": "", "names": ["a/b"]}
        assert (await refusal(client, "POST", "who/x", {"a": "x" * 20_000}))[0] == 413
        page, connection = await get(client, "/", {"Accept": "text/html"})
        connection.close()
        assert page.status == 401

    run(test)


def test_expired_certificate_is_a_stranger_until_it_is_renewed(run):
    async def test(lab):
        client = lab.client("root", age=20, lifetime=10)
        status, message = await refusal(client, "GET", "units")
        assert status == 401 and "is valid only from" in message
        assert (await client.call("POST", "who/x"))["name"] == ""
        lab.paths("root")
        assert (await client.call("POST", "who/x"))["name"] == "root"

    run(test)


def test_etcd_client_leaves_its_connections_when_the_certificate_is_renewed(run):
    async def test(lab):
        async def etcd(request):
            return reply({"serial": request.peer.certificate["serialNumber"]})

        member, paths = lab.paths("member"), lab.paths(WORKER)
        listener = listen("https://127.0.0.1:0")
        tls = TlsConfig(str(member.certificate), str(member.key), str(member.ca))
        server = await serve(etcd, [listener], tls)
        url = f"https://127.0.0.1:{listener.sockets[0].getsockname()[1]}"
        config = GatewayConfig((url,), 30, str(paths.ca), str(paths.certificate), str(paths.key))
        with closing(GatewayClient(config)) as client:
            first = await client.call("any", {})
            paths.certificate.write_text("half of a file")
            assert await client.call("any", {}) == first
            lab.paths(WORKER)
            assert await client.call("any", {}) != first
        await server.stop(0)

    run(test)


def test_both_sides_follow_a_new_ca(run):
    async def test(lab):
        client = lab.client("root")
        assert await client.call("GET", "units") == {}
        lab.authority = new_ca("test", time.time())
        lab.paths("member")
        with pytest.raises(StoreError, match="certificate verify failed"):
            await client.call("GET", "units")
        lab.paths("root")
        assert await client.call("GET", "units") == {}

    run(test)


def test_only_the_tokens_of_the_access_file_count(run):
    async def test(lab):
        (lab.directory / "access").write_text("admin anyone\nviewer token s3cret\n")
        lab.access, client = read_access(lab.directory / "access"), lab.anonymous_client()
        for token, status in (("s3cret", 200), ("other", 401)):
            headers = {"Authorization": f"Bearer {token}"}
            response, connection = await get(client, "/metrics", headers)
            connection.close()
            assert response.status == status

    run(test)


@pytest.mark.parametrize("by_expiry", [False, True])
def test_event_stream_ends_with_the_callers_access(run, by_expiry):
    async def test(lab):
        client = lab.client("user:view", lifetime=2 if by_expiry else 600)
        response, connection = await get(client, "/fleet/v1/events", {})
        assert response.status == 200
        if not by_expiry:
            del lab.roles["user:view"]
            lab.users.changed()
            await lab.registry.put(JOB)
        with closing(connection):
            assert b"job.service" not in await connection.read_body()
        assert (await refusal(client, "GET", "units"))[0] == 401

    run(test)


def test_client_passes_over_members_that_are_down_or_hang(run):
    async def test(lab):
        port = lab.listener.sockets[0].getsockname()[1]
        with socket.create_server(("127.0.0.2", port)):
            client = lab.client("root", members=("127.0.0.3", "127.0.0.2", "127.0.0.1"))
            client._preferred = "127.0.0.2"
            async with asyncio.timeout(4):
                assert await client.call("GET", "units") == {}

    run(test)


def test_variables_reach_a_worker_but_not_the_clients_of_its_socket(run):
    async def test(lab):
        client, first, lost = lab.client(WORKER), "1" * 32, "2" * 32
        await RegistryBackend(lab.registry).put_variables(JOB.name, first, {"A": "1"})
        await lab.registry.write([Placement(JOB.name, ME.id)])
        assert await fetch_variables(client, JOB.name, first) == {"A": "1"}
        assert await fetch_variables(client, JOB.name, lost) is None
        path = f"units/{JOB.name}/variables/{first}"
        assert (await refusal(lab.client("user:view"), "GET", path))[0] == 403
        with pytest.raises(StoreError, match="no member can serve"):
            await client.call("GET", "newer-route", skip_older=True)
        socket_path = lab.directory / "sock"
        api = WorkerApi(client, Access, Metrics(), ())
        server = await serve(api, [listen(f"unix://{socket_path}")])
        with closing(AsyncConnection(*await asyncio.open_unix_connection(socket_path))) as local:
            request = encode_request("GET", f"/fleet/v1/{path}", {"Host": "fleet"})
            assert (await local.send(request)).status == 403
        await server.stop(0)

    run(test)


def test_workers_socket_reads_and_maintains_only_its_own_machine(run):
    async def test(lab):
        for machine in (ME, OTHER):
            await lab.registry.join(machine, 0)
        await lab.registry.put(JOB)
        path = lab.directory / "sock"
        api = WorkerApi(lab.client(WORKER), Access, Metrics(), ())
        server = await serve(api, [listen(f"unix://{path}")])

        async def send(method, target):
            connection = AsyncConnection(*await asyncio.open_unix_connection(path))
            headers = {"Host": "fleet", "Content-Type": "application/json"}
            request = encode_request(method, f"/fleet/v1/{target}", headers, b"{}")
            return (await connection.send(request)).status, connection

        async def call(method, target):
            status, connection = await send(method, target)
            with closing(connection):
                return status, json.loads(await connection.read_body() or b"{}")

        assert len((await call("GET", "machines"))[1]["machines"]) == 2
        _, events = await send("GET", "events")
        for verb in ("cordon", "drain", "uncordon"):
            assert (await call("POST", f"machines/{ME.id}/{verb}"))[0] == 204
        with closing(events):
            async for chunk in events.body():
                if b"event: machine" in chunk:
                    break
        for method, target in (
            *(("POST", f"machines/{OTHER.id}/{verb}") for verb in ("cordon", "drain", "uncordon")),
            ("GET", f"units/job.service/journal?machineID={OTHER.id}"),
            ("PUT", "units/new.service"),
            ("DELETE", "units/job.service"),
            ("POST", "units/job.service/restart"),
            ("PATCH", "machines"),
            ("POST", "recover"),
        ):
            status, body = await call(method, target)
            assert status == 403 and "on a member" in body["error"]["hint"]
        await server.stop(0)

    run(test)


def restricted(store, members):
    """Return a worker's view of `store`, which asserts that it stays within its permissions."""
    granted = [*permissions.shared("/"), *permissions.own("/", ME.id)]

    def check(kind, key, is_prefix=False):
        start = f"/{key}".encode()
        end = permissions.under(kind, f"/{key}").range_end if is_prefix else start + b"\0"
        assert any(
            kind in p.kind and p.key <= start and end <= (p.range_end or p.key + b"\0")
            for p in granted
        ), f"a worker may not {kind} {key}"

    def read(prefix):
        check("READ", prefix, True)
        return store.read(prefix)

    def get(keys):
        for key in keys:
            check("READ", key)
        return store.get(keys)

    def watch(prefix, revision, **options):
        check("READ", prefix, True)
        return store.watch(prefix, revision, **options)

    def commit(changes):
        for change in changes:
            for guard in change.guards:
                check("READ", guard.key)
            for key in (*dict(change.puts), *change.deletes):
                check("WRITE", key)
        return store.commit(changes)

    return SimpleNamespace(
        read=read,
        get=get,
        watch=watch,
        grant=store.grant,
        renew=store.renew,
        commit=lambda changes: commit_as_worker(changes, commit, members),
    )


def test_agent_does_everything_with_a_workers_permissions(run):
    async def journal(query):
        return b"a line\n"

    async def test(lab):
        keys, local, registry = lab.store.keys, LocalUnits(), lab.registry
        store = restricted(lab.store, lab.client(WORKER))
        agent = Agent(Registry(store), lambda: ME, local, LeaseRecord(), 600)
        placement = Placement(JOB.name, ME.id, assignment=Assignment(hash=JOB.hash))
        async with running(agent.run(), journal_relay.serve_queries(store, ME.id, journal)):
            await registry.put(JOB)
            await registry.write([placement])
            await local.wait_for("load", "start")
            result = await journal_relay.query_machine(lab.store, ME.id, UnitQuery(JOB.name))
            assert result.output == "a line\n"

            local.set(JOB.name, "finish", active="inactive", outcome=Outcome.FINISHED)
            await until(lambda: b"finished" in keys.get("units/job.service").value)
            await registry.write([Removal(JOB.name, ME.id)])
            await until(lambda: not keys.read("holder/"))

            await registry.write([placement])
            await until(lambda: local.done.count("start") == 2)
            await lab.store.commit([Change(deletes=tuple(item.key for item in keys.read("")))])
            await until(lambda: keys.read("kept/") and keys.read("states/") and keys.get("version"))
            await RegistryBackend(registry).recover([JOB.name], discard=True)
            await until(lambda: not keys.read("kept/") and not local.local)

    run(test)


def test_only_machines_may_delegate(run):
    async def test(lab):
        nothing = {"changes": []}
        for name in ("root", "user:view"):
            assert (await refusal(lab.client(name), "POST", "registry/changes", nothing))[0] == 403
        destroy = {"changes": [{"guards": [], "puts": [], "deletes": ["units/job.service"]}]}
        assert (await refusal(lab.client(WORKER), "POST", "registry/changes", destroy))[0] == 403

    run(test)
