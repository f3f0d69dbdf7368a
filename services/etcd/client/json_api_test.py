import asyncio
import subprocess
import sys
from contextlib import closing

import pytest

from services.etcd.client import json_api
from services.etcd.client.errors import ResponseError
from services.etcd.client.json_api import Request, base64
from services.etcd.client.testkit import cluster, python_env
from services.lib.http.http1 import AsyncConnection, Response
from services.lib.http.reloading_tls import ClientTls

OURS = (sys.executable, "-m", "services.etcd.server", "--unsafe-no-fsync")


@pytest.fixture(scope="module")
def url(tmp_path_factory):
    with cluster(tmp_path_factory.mktemp("json"), program=OURS) as running:
        yield running[0].client_url


def blocking(url, request):
    return json_api.send(url, request, None, connect_timeout_s=60, timeout_s=60)


def with_asyncio(url, request):
    async def body():
        with closing(AsyncConnection(*await json_api.connect(url, ClientTls("")))) as connection:
            return await json_api.send_on(connection, url, request)

    return asyncio.run(body())


@pytest.mark.parametrize("send", [blocking, with_asyncio])
def test_both_ways_write_read_and_are_refused_alike(url, send):
    key = {"key": base64("größe")}
    put = json_api.result(send(url, Request("/v3/kv/put", key | {"value": base64(b"\xff")})))
    found = json_api.result(send(url, Request("/v3/kv/range", key)))
    assert json_api.key_values(found) == {"größe": (b"\xff", int(put["header"]["revision"]))}
    assert json_api.result(send(url, Request("/health")))["health"] == "true"
    with pytest.raises(ResponseError, match="key is not provided") as raised:
        json_api.result(send(url, Request("/v3/kv/put", {})))
    assert not raised.value.is_member_failure


@pytest.mark.parametrize("body", [b"<html>", b"[]", b""])
def test_another_server_is_not_taken_for_etcd(body):
    with pytest.raises(ValueError):
        json_api.result(Response(200, "OK", {}, body))


def test_the_import_loads_nothing_slow():
    script = "import sys, services.etcd.client.json_api; print({'asyncio', 'ssl'} & {*sys.modules})"
    shown = subprocess.check_output([sys.executable, "-c", script], env=python_env(), text=True)
    assert shown == "set()\n"
