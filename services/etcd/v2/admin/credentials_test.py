from __future__ import annotations

import asyncio
import base64
import threading

from services.etcd.api import rpc_pb2
from services.etcd.auth.passwords import check_password, hash_password
from services.etcd.rpc.testkit import SingleNode
from services.etcd.v2.admin import credentials
from services.lib.transport.http import Body, HttpRequest
from services.lib.transport.peer import Peer


def node_with_root():
    node = SingleNode()
    auth = node.machine.auth
    auth.add_user(rpc_pb2.AuthUserAddRequest(name="root", hashedPassword=hash_password("r", 4)))
    auth.grant_role("root", "root")
    auth.enable()
    return node


def request(login=b"", common_name=""):
    headers = (("authorization", "basic " + base64.b64encode(login).decode()),) if login else ()
    peer = Peer("127.0.0.1:1", True, {"subject": ((("commonName", common_name),),)})
    return HttpRequest("GET", "/", headers, Body(0, asyncio.Future, print), peer, "1.1")


def test_bcrypt_runs_in_a_thread_and_not_for_every_request(monkeypatch):
    threads = []

    def counting(hashed, password):
        threads.append(threading.current_thread())
        return check_password(hashed, password)

    async def run():
        authenticator = credentials.Authenticator(node_with_root())
        callers = await asyncio.gather(
            *(authenticator.identify(request(b"root:r")) for _ in range(50))
        )
        assert all(caller.is_admin for caller in callers)
        assert 1 <= len(threads) <= 2 and threading.current_thread() not in threads
        assert authenticator.identify_nowait(request(b"root:r")) is not None
        for _ in range(2):
            assert not (await authenticator.identify(request(b"root:\xff"))).is_admin

    monkeypatch.setattr(credentials, "check_password", counting)
    asyncio.run(run())


def test_a_password_that_changes_during_its_check_is_refused():
    async def run():
        node = node_with_root()
        pending = asyncio.create_task(credentials.Authenticator(node).identify(request(b"root:r")))
        await asyncio.sleep(0)
        node.machine.auth.change_password(
            rpc_pb2.AuthUserChangePasswordRequest(name="root", hashedPassword=hash_password("n", 4))
        )
        assert not (await pending).is_admin

    asyncio.run(run())


def test_requests_that_wait_for_bcrypt_hold_limited_memory(monkeypatch):
    all_arrived = threading.Event()

    def slow(hashed, password):
        all_arrived.wait(60)
        return check_password(hashed, password)

    async def run():
        identify = credentials.Authenticator(node_with_root()).identify
        flood = (identify(request(b"root:wrong"), 10 << 20) for _ in range(10))
        pending = asyncio.gather(*flood, return_exceptions=True)
        await asyncio.sleep(0)
        all_arrived.set()
        outcomes = await pending
        assert [error.status for error in outcomes[6:]] == [503] * 4
        assert (await identify(request(b"root:r"), 10 << 20)).is_admin

    monkeypatch.setattr(credentials, "check_password", slow)
    asyncio.run(run())


def test_a_certificate_counts_only_with_client_cert_auth():
    authenticator = credentials.Authenticator(node_with_root())
    assert authenticator.identify_nowait(request(common_name="root")) is authenticator.guest
