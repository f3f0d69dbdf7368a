"""Tests of a worker's credentials, isolation and housekeeping."""

import os
import time
from dataclasses import replace
from pathlib import Path

import grpc
import pytest

from tools.remote import action, client, merkle, protocol
from tools.remote import reapi_pb2 as pb
from tools.remote.endpoint import Endpoint
from tools.remote.errors import RemoteError, WorkerError
from tools.remote.merkle import File
from tools.remote.protocol import digest_of
from tools.remote.testkit import run, script, worker
from tools.remote.worker import credentials, scheduler, storage
from tools.remote.worker.server import Settings, serve


def test_tls_and_token(tmp_path: Path) -> None:
    own, other = (credentials.ensure(tmp_path / name, []) for name in ("own", "other"))
    assert {path.stat().st_mode & 0o777 for path in (own.key, own.token)} == {0o600}
    with serve(Settings(tmp_path / "worker", credentials=own), lambda _: None) as port:
        good = Endpoint(f"grpcs://127.0.0.1:{port}", str(own.certificate), str(own.token))
        assert run(good, script("echo made > out"), tmp_path).exit_code == 0
        for bad, message in (
            (replace(good, token_file=""), "requires a token"),
            (replace(good, token_file=str(other.token)), "rejected the token"),
            (replace(good, ca_file=str(other.certificate)), "is not trusted"),
            (replace(good, ca_file=str(own.token)), "does not contain a PEM certificate"),
            (Endpoint(f"grpc://127.0.0.1:{port}"), "grpcs:// if it has TLS"),
        ):
            with pytest.raises(RemoteError) as caught:
                client.check(bad)
            assert message in caught.value.render()


def test_credentials_are_kept_and_checked(tmp_path: Path) -> None:
    first = credentials.ensure(tmp_path, ["builds.example", "192.0.2.1"])
    before = first.certificate.read_bytes(), first.token.read_bytes()
    credentials.ensure(tmp_path, ["BUILDS.example"])
    with pytest.raises(WorkerError, match="is not valid for other.example"):
        credentials.ensure(tmp_path, ["other.example"])
    first.key.unlink()
    with pytest.raises(WorkerError, match="is not a server certificate for the key"):
        credentials.ensure(tmp_path, [])
    assert (first.certificate.read_bytes(), first.token.read_bytes()) == before


def test_refusals_at_the_start(tmp_path: Path) -> None:
    def start(settings: Settings) -> None:
        with serve(settings, print):
            pass

    with pytest.raises(WorkerError, match="needs TLS and a token"):
        start(Settings(tmp_path / "open", host="192.0.2.1"))
    (tmp_path / "home/work").mkdir(parents=True)
    with pytest.raises(WorkerError, match="is not a worker's directory"):
        start(Settings(tmp_path / "home"))
    assert (tmp_path / "home/work").is_dir()
    with worker(tmp_path / "one") as endpoint:
        with pytest.raises(WorkerError, match="another worker is using"):
            start(Settings(tmp_path / "one"))
        port = int(endpoint.address.partition(":")[2])
        with pytest.raises(WorkerError, match="Address already in use"):
            start(Settings(tmp_path / "two", port=port))


def test_action_sees_no_network_and_no_other_files(tmp_path: Path) -> None:
    (tmp_path / "private").touch()
    text = f"test ! -e {tmp_path}/private && test ! -w /usr && tail -n +2 /proc/net/route > out"
    with worker(tmp_path / "worker") as endpoint:
        run(endpoint, script(text), tmp_path)
        assert (tmp_path / "out").read_text() == ""
        for request, message in (
            (script(f"ln -s {tmp_path}/private out"), "out leads out of the input root"),
            (script(":", ["../out"]), "is not a path below the input root"),
            (script(":", inputs={"../in": File.of(b"")}), "is not a file name"),
            (action.create(["/bin/sh"], {}, {}, [], [("gpu", "1")]), "platform property gpu=1"),
        ):
            with pytest.raises(RemoteError, match=message):
                run(endpoint, request, tmp_path)


def test_abandoned_action_is_killed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    log: list[str] = []
    request = script("sleep 600")
    with worker(tmp_path / "worker", log=log) as endpoint:
        with client.Client(endpoint) as connection:
            connection.upload(list(request.blobs), request.blobs, lambda _: None)
            names = {
                next(iter(connection.execute(request.digest, skip_cache=False))).name
                for _ in range(2)
            }
        assert len(names) == 1
        monkeypatch.setattr(scheduler, "ABANDONED_S", 0.0)
        deadline = time.monotonic() + 120
        while len(log) < 2 and time.monotonic() < deadline:
            time.sleep(0.05)
        assert "cancelled" in log[1]
    assert not any((tmp_path / "worker/work").iterdir())


def test_methods_that_only_other_clients_use(tmp_path: Path) -> None:
    blobs: merkle.Blobs = {}
    command = pb.Command(
        arguments=["/bin/sh", "-c", "/bin/mkdir -p d/e; echo text > d/e/f"],
        working_directory="cwd",
        output_directories=["d"],
    )
    request = pb.Action(
        command_digest=merkle.add(blobs, command.SerializeToString()),
        input_root_digest=merkle.build({"cwd": None}, blobs),
    )
    digest = merkle.add(blobs, request.SerializeToString())
    with worker(tmp_path) as endpoint, grpc.insecure_channel(endpoint.address) as channel:

        def call(method: str, message: object) -> bytes:
            return channel.unary_unary(method)(message.SerializeToString())

        run(endpoint, action.Action(digest, blobs, ()), tmp_path)
        found = call(protocol.GET_ACTION_RESULT, pb.GetActionResultRequest(action_digest=digest))
        (output,) = pb.ActionResult.FromString(found).output_directories
        wanted = pb.BatchReadBlobsRequest(digests=[output.tree_digest, digest_of(b"absent")])
        read = pb.BatchReadBlobsResponse.FromString(call(protocol.BATCH_READ_BLOBS, wanted))
        assert [one.status.code for one in read.responses] == [0, 5]
        (file,) = pb.Tree.FromString(read.responses[0].data).children[0].files
        with client.Client(endpoint) as connection:
            rest = connection.read(f"main/blobs/{file.digest.hash}/5", offset=2)
            assert [one.data for one in rest] == [b"xt\n"]


def test_storage_rejects_wrong_content(tmp_path: Path) -> None:
    blobs = storage.Storage(tmp_path, limit=100)
    with pytest.raises(storage.InvalidRequest):
        blobs.put(digest_of(b"one"), [b"two"])
    assert not blobs.has(digest_of(b"one")) and not any((tmp_path / "incoming").iterdir())


def test_a_full_disk_loses_old_blobs_before_an_upload(tmp_path, monkeypatch) -> None:
    with worker(tmp_path) as endpoint, client.Client(endpoint) as connection:
        blobs = storage.Storage(tmp_path, limit=10**9)
        old, wanted, recent = (blobs.add(text) for text in (b"old", b"wanted", b"recent"))
        for digest in (old, wanted):
            os.utime(tmp_path / "blobs" / digest.hash, (0, 0))
        monkeypatch.setattr(storage, "RESERVE", 10**18)
        assert connection.find_missing([protocol.key(wanted)]) == []
        assert [blobs.has(digest) for digest in (old, wanted, recent)] == [False, True, True]


def test_trim_removes_the_least_recently_used(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setattr(storage, "RESERVE", 0)
    blobs = storage.Storage(tmp_path, limit=25)
    digests = [blobs.add(bytes([number]) * 10) for number in range(3)]
    blobs.trim()
    assert len(list((tmp_path / "blobs").iterdir())) == 3  # They may still be in use.
    for number, digest in enumerate(digests):
        os.utime(tmp_path / "blobs" / digest.hash, (number, number))
    assert blobs.has(digests[0])
    blobs.trim()
    assert [blobs.has(digest) for digest in digests] == [True, False, True]
