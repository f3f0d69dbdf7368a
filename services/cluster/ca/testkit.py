"""A secure cluster on loopback: a real etcd, one member's feature and API, and any workers.

The CA's feature runs without the rest of fleetd. The machines run in an event loop of their own, so
tests can call `fleetctl` and `joining` directly.
"""

from __future__ import annotations

import asyncio
import json
import os
import secrets
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Coroutine, Iterator, Sequence
from contextlib import ExitStack, contextmanager, redirect_stderr, redirect_stdout
from dataclasses import dataclass, replace
from io import StringIO
from pathlib import Path
from types import SimpleNamespace
from typing import Any, TypeVar, cast

from services.cluster.ca import certificates, joining, records, signing, token
from services.cluster.ca.credentials import Credentials
from services.cluster.ca.etcd_auth import EtcdAuth
from services.cluster.ca.feature import WorkerFeature
from services.cluster.ca.issuer import ClusterCa, new_ca
from services.cluster.ca.member_feature import MemberFeature
from services.cluster.ca.renewal import Renewal
from services.cluster.ca.signer import Job, Signer
from services.cluster.ctl.__main__ import main as fleetctl
from services.cluster.flannel.subnets import Subnets
from services.cluster.hosting import FeatureHost
from services.cluster.setup import creation, etcd_settings
from services.etcd.client.gateway import GatewayClient, GatewayConfig
from services.fleet.api.gates import ClusterGate, Users
from services.fleet.api.handler import Api
from services.fleet.api.memory_backend import MemoryBackend
from services.fleet.api.routes import Route
from services.fleet.api.server import listen, serve
from services.fleet.metrics import Metrics
from services.fleet.model import FleetMachine
from services.fleet.registry import Guard, Registry, StoreError
from services.fleet.registry.gateway import GatewayStore
from services.fleet.registry.store import PREFIX
from services.fleet.scoped_tasks import TaskScope
from services.lib.certificates import pki
from services.lib.machine import identity
from services.lib.machine.identity import Identity, Paths
from services.lib.runtime.tasks import cancel
from services.lib.transport.tls import TlsConfig
from tests.harness import ports

T = TypeVar("T")
LOOPBACK = "127.0.0.1"
MEMBER_ID = "1" * 32


class InProcessSigner(Signer):
    """Spares the tests the start of a process for each certificate."""

    async def _run(self, jobs: Sequence[Job]) -> list[dict[str, Any]]:
        return [signing.run(name, list(arguments)) for name, arguments in jobs]


def eventually(condition: Callable[[], T], timeout: float = 30.0) -> T:
    deadline = time.monotonic() + timeout
    while not (result := condition()):
        assert time.monotonic() < deadline, "timed out"
        time.sleep(0.02)
    return result


@dataclass
class Worker:
    """A machine that has joined."""

    id: str
    paths: Paths
    etcd: GatewayClient
    metrics: Metrics
    retired: bool = False

    @property
    def seed(self) -> Path:
        """The file with the worker's join token."""
        return self.paths.directory / "join-token"


class SecureCluster:
    """A running cluster with one member. `cleanup` stops it.

    `admin` is the directory with the administrator's credentials. `etcd` is a client with the
    member's certificate, and `root` one with that of etcd's user `root`. `more_routes` returns
    further routes for the member's API.
    """

    def __init__(
        self,
        directory: Path,
        cleanup: ExitStack,
        more_routes: Callable[[SecureCluster, GatewayConfig], Sequence[Route]] = lambda *_: (),
    ) -> None:
        self._more_routes = more_routes
        self.directory = directory
        self._cleanup = cleanup
        self.admin = directory / "prod"
        self._loop = asyncio.new_event_loop()
        self.paths = Paths(directory / "member")
        authority = new_ca("prod", time.time())
        now = time.time()
        plan = creation.Plan(self.admin, (LOOPBACK,), metadata={"role": "web"}, grants=("/seed/",))
        contents, self.bootstrap = creation.render(plan, authority, now)
        creation.write(self.admin, contents)
        words = contents["worker.yaml"].split()
        self.first_token = next(word for word in words if word.startswith("fleet1."))
        self.identity = Identity("prod", "member", (LOOPBACK,), LOOPBACK, paths=self.paths)
        certificates.ensure_key(self.paths)
        self.paths.authority.write_text(authority.encode())
        self.paths.ca.write_text(authority.certificate)
        self.paths.bootstrap.write_text(json.dumps(self.bootstrap.to_json()))
        certificates.issue_own(self.identity, MEMBER_ID, now)
        self.identity.save()
        self._start_etcd()
        thread = threading.Thread(target=self._loop.run_forever, daemon=True)
        thread.start()
        cleanup.callback(thread.join)
        cleanup.callback(self._loop.call_soon_threadsafe, self._loop.stop)
        cleanup.callback(lambda: self.run(self._stop()))
        self.etcd = self.client(self.paths)
        self.store = GatewayStore(self.etcd)
        self.root = self.client(self.paths, self.paths.root_certificate)
        # `health` returns etcd's error, or "" once etcd is healthy.
        eventually(lambda: not self.run(self.root.health(self._etcd_url)), timeout=60)
        self.run(self._start_member())
        eventually(lambda: self.can(self.store.read("version")) and self.state().statuses)
        self.register(MEMBER_ID)

    def _start_etcd(self) -> None:
        client, peer = (f"https://{LOOPBACK}:{port}" for port in ports.reserve(2))
        settings = etcd_settings.environment(self.identity) | {
            "ETCD_DATA_DIR": str(self.directory / "etcd"),
            "ETCD_LISTEN_CLIENT_URLS": client,
            "ETCD_ADVERTISE_CLIENT_URLS": client,
            "ETCD_LISTEN_PEER_URLS": peer,
            "ETCD_INITIAL_ADVERTISE_PEER_URLS": peer,
            "ETCD_INITIAL_CLUSTER": f"{LOOPBACK}={peer}",
        }
        argv = (sys.executable, "-m", "services.etcd.server", "--unsafe-no-fsync")
        with (self.directory / "etcd.log").open("wb") as log:
            process = subprocess.Popen(argv, env={**os.environ, **settings}, stderr=log)
        self._cleanup.callback(process.wait)
        self._cleanup.callback(process.kill)
        self._etcd_url = client

    async def _start_member(self) -> None:
        signer = InProcessSigner()
        users = Users()
        metrics = Metrics()
        leadership = TaskScope[Guard]()
        settings = SimpleNamespace(etcd=self._config(self.paths), etcd_key_prefix=PREFIX)
        host = SimpleNamespace(
            machine_id=MEMBER_ID,
            settings=lambda: settings,
            etcd=self.etcd,
            registry=Registry(self.store),
            users=users,
            leadership=leadership,
            on_eviction=[
                lambda etcd, gone: Subnets(etcd, permissions=EtcdAuth(etcd)).release(gone)
            ],
        )
        credentials = Credentials(MEMBER_ID, self.paths, signer, dial=self.dial)
        renewal = Renewal(credentials, self.etcd, self.store, metrics, lambda: asyncio.sleep(0))
        feature = MemberFeature(cast("FeatureHost", host), self.identity, signer, renewal)
        self.member = feature.member
        routes = (*feature.routes, *self._more_routes(self, settings.etcd))
        api = Api(MemoryBackend(()), more_routes=routes, gate=ClusterGate(users))
        listener = listen(f"https://{LOOPBACK}:0")
        self.port = listener.sockets[0].getsockname()[1]
        tls = TlsConfig(str(self.paths.certificate), str(self.paths.key), str(self.paths.ca))
        self._server = await serve(api, [listener], tls)
        # Make this member the leader, with a guard that always holds, since that key never exists.
        leadership.begin(Guard("no-other-leader", exists=False))
        self._feature = asyncio.create_task(feature.run())

    async def _stop(self) -> None:
        await self._server.stop(0)
        await cancel(*asyncio.all_tasks() - {asyncio.current_task()})

    def _config(self, paths: Paths, certificate: Path | None = None) -> GatewayConfig:
        own = str(certificate or paths.certificate)
        return GatewayConfig((self._etcd_url,), 30.0, str(paths.ca), own, str(paths.key))

    def client(self, paths: Paths, certificate: Path | None = None) -> GatewayClient:
        client = GatewayClient(self._config(paths, certificate))
        self._cleanup.callback(self._loop.call_soon_threadsafe, client.close)
        return client

    def dial(self, _address: str) -> socket.socket:
        return socket.create_connection((LOOPBACK, self.port), 30)

    def run(self, coroutine: Coroutine[Any, Any, T]) -> T:
        return asyncio.run_coroutine_threadsafe(coroutine, self._loop).result(60)

    def can(self, coroutine: Coroutine[Any, Any, object]) -> bool:
        """Return whether etcd allows a request."""
        try:
            self.run(coroutine)
        except StoreError:
            return False
        return True

    def state(self) -> records.State:
        return self.run(records.read(self.store))

    def register(self, machine_id: str) -> None:
        """Make a machine look alive."""
        self.run(Registry(self.store).join(FleetMachine(machine_id, LOOPBACK), 0))

    def attempt(self, *argv: str, credentials: Path | None = None) -> tuple[int, str, str]:
        """Run fleetctl, as the administrator by default. Return its status, stdout and stderr."""
        directory = credentials or self.admin
        out = StringIO()
        err = StringIO()
        key = next(directory.glob("*.key"))
        flags = (
            f"--endpoint=https://{LOOPBACK}:{self.port}",
            f"--ca-file={directory / 'ca.crt'}",
            f"--cert-file={key.with_suffix('.crt')}",
            f"--key-file={key}",
            "--request-timeout=30",
        )
        with redirect_stdout(out), redirect_stderr(err):
            status = fleetctl([*flags, *argv])
        return status, out.getvalue(), err.getvalue()

    def fleetctl(self, *argv: str, credentials: Path | None = None) -> str:
        status, out, err = self.attempt(*argv, credentials=credentials)
        assert status == 0, err
        return out

    def token(self, *flags: str) -> str:
        return self.fleetctl("token", "create", *flags).strip()

    def join(self, text: str, machine_id: str = "", key: str = "") -> Worker:
        """Join as `fleet-join.service` does. Raises JoinError."""
        machine_id = machine_id or secrets.token_hex(16)
        key = key or pki.new_key()
        parsed = token.parse(text)
        admission = joining.join(parsed, machine_id, key.encode(), pki.public_key(key), self.dial)
        paths = Paths(self.directory / secrets.token_hex(4))
        paths.directory.mkdir()
        paths.key.write_text(key)
        paths.ca.write_text(admission.bundle)
        paths.certificate.write_text(admission.certificate)
        Identity("prod", "worker", admission.members, paths=paths).save()
        worker = Worker(machine_id, paths, self.client(paths), Metrics())
        worker.seed.write_text(text)
        return worker

    @contextmanager
    def running(self, worker: Worker) -> Iterator[None]:
        """Run a worker's feature."""

        async def retire() -> None:
            worker.retired = True

        directory = worker.paths.directory
        store = GatewayStore(worker.etcd)
        credentials = Credentials(worker.id, worker.paths, InProcessSigner(), directory, self.dial)
        feature = WorkerFeature(Renewal(credentials, worker.etcd, store, worker.metrics, retire))
        task = asyncio.run_coroutine_threadsafe(feature.run(), self._loop)
        try:
            yield
            assert not task.done(), task.exception()
        finally:
            task.cancel()

    def age(self, worker: Worker, part: float) -> None:
        """Give a worker a certificate of which `part` of the lifetime has passed."""
        authority = self.authority()
        lifetime = identity.DEFAULT_LIFETIME_S
        key = pki.public_key(worker.paths.key.read_text())
        issued = time.time() - part * lifetime
        worker.paths.certificate.write_text(
            authority.issue_worker(key, worker.id, issued, lifetime)
        )

    def authority(self) -> ClusterCa:
        return ClusterCa.decode(self.paths.authority.read_text())

    def edit(self, key: str, record: records.Record, **fields: Any) -> None:
        """Store `record` with other values for some `fields`, whatever the key has now."""
        change = records.State().change({key: replace(record, **fields)})
        self.run(self.store.commit([replace(change, guards=())]))
