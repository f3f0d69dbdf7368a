"""The session's services, called by grpcio in the daemon's place."""

import hashlib
import socket
import threading
from contextlib import contextmanager
from pathlib import Path

import grpc
import pytest

from services.lib.buildkit import connection, content, credentials, send
from services.lib.buildkit.session import Session
from services.lib.buildkit_api.session_pb2 import Chunk, Packet, WriteRequest


@contextmanager
def called(session, path, message):
    ours, theirs = socket.socketpair()
    with (
        session.serving(ours),
        connection._relay(lambda: theirs) as relay,
        grpc.insecure_channel(f"unix:{relay}", [("grpc.enable_http_proxy", 0)]) as channel,
    ):
        yield channel.stream_stream(path, message.SerializeToString, bytes)


def test_an_agent_is_forwarded_in_both_directions(tmp_path, monkeypatch):
    def answer():
        with agent.accept()[0] as peer:
            peer.sendall(peer.recv(9).upper())

    monkeypatch.chdir(tmp_path)
    with socket.socket(socket.AF_UNIX) as agent:
        agent.bind("agent")
        agent.listen()
        threading.Thread(target=answer, daemon=True).start()
        session = Session(credentials.ssh_methods({"work": Path("agent")}))
        with called(session, "/moby.sshforward.v1.SSH/ForwardAgent", Chunk) as call:
            responses = call(iter([Chunk(data=b"keys")]), metadata=[("buildkit.ssh.id", "work")])
            assert [Chunk.FromString(each).data for each in responses] == [b"KEYS"]


def test_a_file_that_cannot_be_read_fails_the_build_by_its_name(tmp_path):
    def requests():
        listed.wait()
        (tmp_path / "gone").unlink()
        yield Packet(type=Packet.REQUEST, id=0)

    (tmp_path / "gone").write_text("x")
    listed, session = threading.Event(), Session(send.methods({"c": tmp_path}))
    with called(session, "/moby.filesync.v1.FileSync/DiffCopy", Packet) as call:
        responses = call(requests(), metadata=[("dir-name", "c")])
        assert Packet.FromString(next(responses)).stat.path == b"gone"
        listed.set()
        with pytest.raises(grpc.RpcError):
            list(responses)
    assert session.failure.message.startswith(f"cannot read {tmp_path}/gone")


@pytest.mark.parametrize(("writable", "data"), [(True, b"other"), (False, b"blob")])
def test_a_damaged_or_unwanted_blob_is_not_stored(tmp_path, writable, data):
    session = Session(content.methods({"s": content.Store(tmp_path, writable)}))
    digest = f"sha256:{hashlib.sha256(b'blob').hexdigest()}"
    request = WriteRequest(action=WriteRequest.COMMIT, data=data, expected=digest)
    path = "/containerd.services.content.v1.Content/Write"
    with called(session, path, WriteRequest) as call, pytest.raises(grpc.RpcError):
        list(call(iter([request]), metadata=[("buildkit-attachable-store-id", "s")]))
    assert not [path for path in tmp_path.rglob("*") if path.is_file()]
