"""Peer TLS: renewed files, and one port for peers with and without TLS."""

import asyncio
import ssl

import pytest

from services.etcd.client.options.sources import parse
from services.etcd.client.options.table import defaults
from services.etcd.daemon.config import TlsFiles, configure
from services.etcd.daemon.errors import PeerError
from services.etcd.peers.hub import Hooks, Hub
from services.etcd.peers.rpc_client import call_url
from services.etcd.peers.stream import dial
from services.etcd.peers.wire import ConnectionPurpose, Hello
from services.etcd.ports.tls import peer_contexts
from services.etcd.server.testkit_pki import Authority, replace
from services.etcd.storage.files import PosixFiles


@pytest.fixture
def peer(tmp_path):
    ca = Authority(tmp_path, "cluster", Authority(tmp_path, "company"))
    own, bundle = ca.issue("peer", tmp_path / "own.pem"), tmp_path / "ca.pem"
    bundle.write_bytes(ca.pem)
    files = TlsFiles(str(own), str(own), True, str(bundle), allowed_common_names=("peer",))
    contexts = peer_contexts(files, defaults() | {"strict_cert_auth": True})

    async def echo(request):
        return request

    hooks = Hooks(print, print, print, echo, lambda member: False, print)
    return ca, own, bundle, contexts, Hub(1, 1, PosixFiles(tmp_path), contexts, hooks)


def test_peers_follow_their_files(peer, tmp_path):
    ca, own, bundle, contexts, hub = peer

    async def test():
        url = await hub.listen("https://127.0.0.1:0")
        old = await dial(url, Hello(ConnectionPurpose.RPC, 0, 0, 0), ca.client("peer"))
        replace(bundle, b"half written")
        hub.reverify()
        assert await call_url(url, {"a": 1}, contexts.client) == {"a": 1}
        assert old.usable
        successor = Authority(tmp_path, "successor")
        successor.issue("peer", own)
        replace(bundle, successor.pem)
        for context in (contexts.client, successor.client("peer")):
            assert await call_url(url, {"a": 2}, context) == {"a": 2}
        with pytest.raises(ssl.SSLError):
            await call_url(url, {}, ca.client("peer"))
        with pytest.raises(PeerError, match="bad certificate"):
            await call_url(url, {}, successor.client("machine"))
        hub.reverify()
        with pytest.raises(PeerError, match="closed"):
            await asyncio.wait_for(old.next_frame(), 30)
        old.close()
        await hub.stop()

    asyncio.run(test())


def test_one_port_serves_peers_with_and_without_tls(peer):
    ca, _, _, contexts, hub = peer

    async def test():
        url = await hub.listen("https://127.0.0.1:0", also_plain=True)
        await asyncio.sleep(0)
        assert await call_url(url, {"a": 1}, contexts.client) == {"a": 1}
        assert await call_url(url.replace("https", "http"), {"a": 2}, None) == {"a": 2}
        with pytest.raises(PeerError, match="bad certificate"):
            await call_url(url, {}, ca.client("machine"))
        await hub.stop()

    asyncio.run(test())


def test_a_port_with_both_schemes_is_bound_once():
    urls = "http://0.0.0.0:1,https://0.0.0.0:1,http://0.0.0.0:2,https://0.0.0.0:3"
    assert configure(parse([f"--listen-peer-urls={urls}"], {})).peer_listeners == {
        "https://0.0.0.0:1": True,
        "http://0.0.0.0:2": False,
        "https://0.0.0.0:3": False,
    }


def test_cipher_suites_apply_to_peers(peer):
    _, own, bundle, _, _ = peer
    settings = defaults() | {"cipher_suites": "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256"}
    contexts = peer_contexts(TlsFiles(str(own), str(own), True, str(bundle)), settings)
    for context in (contexts.server.current(), contexts.client.current()):
        names = [suite["name"] for suite in context.get_ciphers() if suite["protocol"] != "TLSv1.3"]
        assert names == ["ECDHE-ECDSA-AES128-GCM-SHA256"]
