"""Checks of released etcd data and a released fleet registry."""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from services.etcd.client.gateway import GatewayClient, GatewayConfig
from services.fleet.api.handler import Api
from services.fleet.api.inprocess import serving
from services.fleet.api.registry_backend import RegistryBackend
from services.fleet.registry import Registry
from services.fleet.registry.gateway import GatewayStore
from services.fleet.registry.store import PREFIX
from tests.compatibility.released.programs import TIMEOUT_S, program
from tests.compatibility.released.recorded import unpack
from tests.faults.processes import LocalCluster, Member, from_work_tree
from tests.harness.scenario import expect_equal

_ETCD_USER = "root:rootpw"
_FLEET_LISTS = ("list-machines", "list-units", "list-unit-files")


def check_etcd_data(archive: Path, expected_keys: Path, work: Path) -> str:
    """Start a member on the data directory, and compare all keys with their revisions."""
    unpack(archive, work)
    with etcd(work, data_dir=work / "one") as member:
        options = (f"--endpoints={member.endpoint}", f"--user={_ETCD_USER}", "--write-out=json")
        keys = json.loads(program("etcdctl", *options, "get", "--prefix", ""))["kvs"]
    expect_equal(keys, json.loads(expected_keys.read_bytes()), "the list of keys")
    return f"{len(keys)} keys"


def check_fleet_registry(sample: Path, work: Path) -> str:
    """Restore the snapshot, serve fleet's API from it, and compare the output of fleetctl."""
    restored = work / "restored"
    program("etcdutl", "snapshot", "restore", sample / "fleet-registry.db", "--data-dir", restored)
    unit_files = sorted((sample / "cat").iterdir())
    with etcd(work, data_dir=restored) as member:
        store = GatewayStore(GatewayClient(GatewayConfig((member.client_url,))), PREFIX)
        with serving(Api(RegistryBackend(Registry(store)))) as url:
            # The lists come first, because the restored leases of the machines expire.
            for name in _FLEET_LISTS:
                listed = json.loads(program("fleetctl", f"--endpoint={url}", name, "--json"))
                expect_equal(listed, json.loads((sample / f"{name}.json").read_bytes()), name)
            for file in unit_files:
                contents = program("fleetctl", f"--endpoint={url}", "cat", file.name)
                expect_equal(contents, file.read_text(), file.name)
    return f"{len(unit_files)} units, with their machines and states"


@contextmanager
def etcd(work: Path, data_dir: Path | None = None, *flags: str) -> Iterator[Member]:
    """Run one member, on an existing data directory if one is given."""
    cluster = LocalCluster(from_work_tree(), work, size=1, extra=flags)
    (member,) = cluster.members
    if data_dir is not None:
        data_dir.rename(member.data_dir)
    with cluster:
        cluster.wait_healthy(TIMEOUT_S)
        yield member
