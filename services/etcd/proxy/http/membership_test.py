"""The proxy stays with its cluster, and uses only what its members can serve."""

import asyncio
import json
import ssl
import time
from types import SimpleNamespace

import pytest

from services.etcd.client.options.sources import parse
from services.etcd.daemon.config import configure
from services.etcd.proxy.http.credentials import Credentials
from services.etcd.proxy.http.endpoints import Endpoints
from services.etcd.proxy.http.grpc_relay import GrpcRelay
from services.etcd.proxy.http.membership import Membership, MemberUrls
from services.etcd.proxy.http.metrics import Metrics
from services.etcd.v2.client.testkit import reply, server
from services.lib.certificates import pki
from services.lib.transport.errors import GrpcError

TLS = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)


def peers(names):
    return [f"http://{name}:2380" for name in names]


def listing(cluster, names):
    members = [{"peerURLs": peers(n), "clientURLs": [f"http://{n}:2379"]} for n in names]
    return MemberUrls.parse(members, cluster)


def refreshed(file, **responses):
    """Start a proxy, and return the hosts that it forwards to."""

    async def ask(url):
        return responses.get(url[7], "down")

    endpoints = Endpoints(5)
    membership = Membership(peers("abc"), file, endpoints, TLS)
    membership._ask = ask
    asyncio.run(membership.refresh())
    return "".join(sorted(url[7] for url in endpoints.urls))


@pytest.mark.parametrize("knows_id", [True, False])
def test_a_member_of_another_cluster_is_left_out(tmp_path, knows_id):
    file, own, stray = tmp_path / "proxy/cluster", listing("1", "abc"), listing("2", "a")
    assert refreshed(file, a=own) == "abc"
    if not knows_id:
        file.with_name("cluster-id").unlink()
    assert refreshed(file, a=stray, b=own) == "bc"
    assert refreshed(file, a=stray) == ""
    assert json.loads(file.read_text()) == {"PeerURLs": peers("abc")}
    file.unlink()
    assert refreshed(file, a=stray) == "a"


def test_a_client_url_is_named_as_the_mistake(tmp_path):
    with server(reply(404)) as member:
        membership = Membership([member.url], tmp_path / "cluster", Endpoints(5), TLS)
        assert "not a peer URL" in asyncio.run(membership._ask(member.url))


def test_a_member_without_grpc_stays_available_for_http():
    async def call(endpoints):
        relay = GrpcRelay("p", Credentials(configure(parse([], {}))), endpoints, 60, Metrics())
        with pytest.raises(GrpcError):
            await relay.forward(SimpleNamespace(metadata=()), b"")
        await relay.close()

    with server(reply(400)) as member:
        endpoints = Endpoints(600, [member.url])
        asyncio.run(call(endpoints))
    assert endpoints.available() == [member.url]


@pytest.mark.parametrize(("for_clients", "presented"), [(True, "cert"), (False, "peer-cert")])
def test_a_certificate_for_servers_only_is_passed_over(tmp_path, for_clients, presented):
    key, now, flags = pki.new_key(), time.time(), []
    (tmp_path / "key").write_text(key)
    for prefix, client in (("", for_clients), ("peer-", True)):
        file = tmp_path / f"{prefix}cert"
        file.write_text(pki.issue("p", pki.load_key(key), now, now + 9, server=True, client=client))
        flags += [f"--{prefix}cert-file={file}", f"--{prefix}key-file={tmp_path}/key"]
    assert Credentials(configure(parse(flags, {}))).certificate == str(tmp_path / presented)
