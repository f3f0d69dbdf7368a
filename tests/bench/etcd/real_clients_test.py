"""The benchmarks check their responses, and get the same ones from upstream."""

import asyncio

import pytest

from services.etcd.api import rpc_pb2
from services.etcd.client import methods
from tests.bench.etcd.compare import Settings
from tests.bench.etcd.kubernetes import Workload
from tests.bench.etcd.light_client import connect
from tests.bench.etcd.load import LoadError, repeat_call
from tests.bench.etcd.real_clients import RealClients
from tests.faults.processes import LocalCluster, our_server, upstream
from tests.harness.programs import package_tree, programs


@pytest.mark.costly
def test_both_servers_end_the_workload_with_the_same_objects(tmp_path):
    servers = our_server(), upstream(package_tree("peers"))
    benchmarks = RealClients(servers, Settings((), rounds=2), tmp_path, print)
    row = benchmarks.mixed(1, Workload(objects=4800, writes=1280, lists=4))
    assert row.label == "1 node: Kubernetes workload, 64 streams"
    assert row.value > 0


@pytest.mark.costly
def test_an_error_status_is_not_counted_as_a_response(tmp_path):
    without_key = rpc_pb2.RangeRequest()

    async def call(endpoint):
        async with connect(endpoint) as client:
            await client.call(methods.RANGE, without_key)

    h2load = [str(programs("peers") / "h2load")]
    with LocalCluster(our_server(), tmp_path, 1) as cluster:
        cluster.wait_healthy()
        (member,) = cluster.members
        with pytest.raises(LoadError, match="Range failed"):
            asyncio.run(call(member.endpoint))
        with pytest.raises(LoadError, match="only 0 of"):
            repeat_call(h2load, member.client_url, (methods.RANGE.path, b""), 1, 1, [], tmp_path)
