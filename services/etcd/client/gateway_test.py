import asyncio
import subprocess
import sys
from contextlib import closing

import pytest

from services.etcd.client.errors import GatewayError
from services.etcd.client.gateway import GatewayClient, GatewayConfig
from services.etcd.client.testkit import cluster, python_env
from tests.harness import ports

ROOT = {"name": "root", "password": "sesame"}
RANGE = "kv/range", {"key": "YQ=="}
OURS = (sys.executable, "-m", "services.etcd.server", "--unsafe-no-fsync")


@pytest.fixture(scope="module")
def url(tmp_path_factory):
    with cluster(tmp_path_factory.mktemp("gateway"), program=OURS) as running:
        yield running[0].client_url


def dead_url():
    return f"http://127.0.0.1:{ports.reserve_one()}"


@pytest.mark.costly
@pytest.mark.parametrize("program", [OURS, ()], ids=["ours", "upstream"])
def test_reauthenticates_when_the_token_is_invalid(program, tmp_path):
    async def body(url):
        with closing(GatewayClient(GatewayConfig((url,), 60))) as admin:
            await admin.call("auth/user/add", ROOT)
            await admin.call("auth/user/grant", {"user": "root", "role": "root"})
            await admin.call("auth/enable", {})
        config = GatewayConfig((url,), 60, username=ROOT["name"], password=ROOT["password"])
        with closing(GatewayClient(config)) as client:
            await client.call("auth/user/changepw", ROOT)  # This invalidates the user's tokens.
            assert "header" in await client.call(*RANGE)

    with cluster(tmp_path, program=program) as running:
        asyncio.run(body(running[0].client_url))


def test_concurrent_failures_fail_over_only_once_and_leave_no_task(url):
    async def body():
        with closing(GatewayClient(GatewayConfig((dead_url(), url), 60))) as client:
            responses = await asyncio.gather(client.call(*RANGE), client.call(*RANGE))
            assert all("header" in response for response in responses)
            assert asyncio.all_tasks() == {asyncio.current_task()}

    asyncio.run(body())


def test_follows_servers_that_change_while_it_runs(url):
    async def body():
        with closing(GatewayClient(GatewayConfig((dead_url(),), 60), lambda: [url])) as client:
            with pytest.raises(GatewayError):
                await client.call(*RANGE)
            assert "header" in await client.call(*RANGE)
            assert client.servers == (url,)

    asyncio.run(body())


def test_importing_loads_neither_grpc_nor_protobuf():
    program = """if True:
        import sys
        import services.etcd.client.discovery, services.etcd.client.gateway
        print(sorted({"grpc", "google"} & sys.modules.keys()))
    """
    assert subprocess.check_output([sys.executable, "-c", program], env=python_env()) == b"[]\n"
