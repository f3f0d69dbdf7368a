"""A restore drill: test a backup by restoring it into a temporary etcd, and reading it back.

That etcd listens on the loopback interface alone, and no fleetd uses it. So a drill starts no unit,
uploads nothing and contacts no other machine. The functions raise StrakeError or OSError.
"""

from __future__ import annotations

import asyncio
import os
import socket
import subprocess
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass
from pathlib import Path

from services.cluster.backup import restoring
from services.cluster.backup.archive import BackupError
from services.cluster.ca import records
from services.cluster.ca.seed import MemberSeed
from services.cluster.setup import member
from services.cluster.setup.etcd_api import LOOPBACK
from services.etcd.client.gateway import GatewayClient, GatewayConfig
from services.fleet.model import FleetMachine, Unit
from services.fleet.registry import Registry, StoreError
from services.fleet.registry.gateway import GatewayStore
from services.lib.machine.identity import Paths, member_url

_START_TIMEOUT_S = 300.0
_POLL_S = 0.5
_NAME = "drill"
_MACHINE_ID = "0" * 32


@dataclass(frozen=True, slots=True)
class Contents:
    """What a restored cluster would have."""

    keys: int
    machines: tuple[FleetMachine, ...]
    units: tuple[Unit, ...]


def run(snapshot: Path, member_seed: MemberSeed, prefix: str, work: Path) -> Contents:
    """Restore a snapshot below `work`, and read it with certificates from the backup's CA.

    `member_seed` has the cluster's settings and CA, and `prefix` is the prefix of fleet's keys.
    """
    paths = Paths(work / "identity")
    data = work / "data"
    member.prepare(member_seed, LOOPBACK, _MACHINE_ID, time.time(), paths)
    client_url, peer_url = (member_url(LOOPBACK, port) for port in _free_ports())
    cluster = (
        *("--name", _NAME, "--data-dir", str(data), "--initial-cluster", f"{_NAME}={peer_url}"),
        *("--initial-advertise-peer-urls", peer_url),
    )
    restoring.etcdutl("snapshot", "restore", str(snapshot), *cluster)
    options = [*cluster, "--listen-peer-urls", peer_url]
    options += ["--listen-client-urls", client_url, "--advertise-client-urls", client_url]
    options += _tls_options(paths)
    tls = str(paths.ca), str(paths.root_certificate), str(paths.key)
    config = GatewayConfig((client_url,), 60.0, *tls)
    log = work / "etcd.log"
    deadline = time.monotonic() + _START_TIMEOUT_S
    with _etcd(options, log) as etcd:
        while True:
            try:
                return asyncio.run(_read(config, prefix, member_seed))
            except StoreError as error:
                if etcd.poll() is not None or time.monotonic() > deadline:
                    lines = log.read_text(errors="replace").splitlines()
                    has_ended = etcd.poll() is not None
                    cause = lines[-1] if has_ended and lines else error.message
                    raise BackupError(f"etcd does not serve the restored data: {cause}") from error
            time.sleep(_POLL_S)


def _tls_options(paths: Paths) -> list[str]:
    # A real member has this option too. Without it, etcd's JSON gateway refuses a client
    # certificate that names a user.
    options = ["--strict-cert-auth"]
    for side in ("--", "--peer-"):  # The same TLS options for clients and for peers.
        options += [f"{side}cert-file={paths.certificate}", f"{side}key-file={paths.key}"]
        options += [f"{side}trusted-ca-file={paths.ca}", f"{side}client-cert-auth"]
    return options


def _free_ports() -> tuple[int, int]:
    with socket.create_server((LOOPBACK, 0)) as one, socket.create_server((LOOPBACK, 0)) as other:
        return one.getsockname()[1], other.getsockname()[1]


@contextmanager
def _etcd(options: list[str], log: Path) -> Iterator[subprocess.Popen[bytes]]:
    environment = {key: value for key, value in os.environ.items() if not key.startswith("ETCD_")}
    with (
        log.open("wb") as output,
        subprocess.Popen(["etcd", *options], stdout=output, stderr=output, env=environment) as etcd,
    ):
        try:
            yield etcd
        finally:
            etcd.kill()


async def _read(config: GatewayConfig, prefix: str, member_seed: MemberSeed) -> Contents:
    """Read the restored data. Raises BackupError if it does not name the backup's CA."""
    with closing(GatewayClient(config)) as etcd:
        # "AA==" is a zero byte in base64. As both ends of a range, it selects all keys.
        everything = {"key": "AA==", "range_end": "AA==", "count_only": True}
        keys = int((await etcd.call("kv/range", everything)).get("count", 0))
        registry = Registry(GatewayStore(etcd, prefix))
        trust = (await records.read(registry.store, records.TRUST)).trust
        if member_seed.ca_fingerprint not in trust.cas:
            raise BackupError(
                f"the data under {prefix} is not that of a cluster with this CA",
                "run the drill on a machine with the cluster's config, or on a member",
            )
        return Contents(keys, await registry.machines(), await registry.units())
