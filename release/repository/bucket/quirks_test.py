"""S3 servers that differ from a plain bucket at Amazon: Object Lock, and Ceph's gateway."""

import base64
import hashlib
import os
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from release.repository.bucket.client import Bucket
from services.cluster.backup.destinations import Remote
from services.lib.errors import StrakeError
from tests.harness.servers import in_thread

KEYS = {"AWS_ACCESS_KEY_ID": "dummy-id", "AWS_SECRET_ACCESS_KEY": "dummy", "AWS_REGION": "auto"}


class S3Handler(BaseHTTPRequestHandler):
    def do_PUT(self):
        data = self.rfile.read(int(self.headers["Content-Length"]))
        old = self.server.objects.get(self.path)
        digests = {"Content-MD5": hashlib.md5(data), "x-amz-checksum-sha256": hashlib.sha256(data)}
        has_checksum = any(
            self.headers[name] == base64.b64encode(digest.digest()).decode()
            for name, digest in digests.items()
        )
        problem = self.server.problem
        if self.server.is_locked and not has_checksum:
            problem = "Content-MD5 OR x-amz-checksum- HTTP header is required"
        is_stale = self.headers["If-Match"] not in (
            None,
            self.server.etag.format((old or b"").hex()),
        )
        if problem:
            self.reply(400, f"<Code>InvalidRequest</Code><Message>{problem}</Message>".encode())
        elif is_stale or (old and self.headers["If-None-Match"]):
            self.reply(412)
        else:
            self.server.objects[self.path] = data
            self.reply(200)

    def do_GET(self):
        data = self.server.objects.get(self.path, b"")
        self.reply(200 if data else 404, data)

    def do_POST(self):
        self.reply(403)

    do_DELETE = do_POST

    def reply(self, status, data=b""):
        self.send_response(status)
        self.send_header("ETag", f'"{data.hex()}"')
        self.send_header("Last-Modified", self.date_time_string())
        self.send_header("Content-Length", str(len(data)))
        self.end_headers()
        self.wfile.write(data)


@pytest.fixture
def server(monkeypatch):
    for name in list(os.environ):
        if name.startswith("AWS_") or "proxy" in name.lower():
            monkeypatch.delenv(name)
    monkeypatch.setattr("release.repository.bucket.client._ATTEMPTS", 1)
    with ThreadingHTTPServer(("127.0.0.1", 0), S3Handler) as made, in_thread(made):
        vars(made).update(objects={}, is_locked=False, problem="", etag='"{}"')
        made.env = KEYS | {"AWS_ENDPOINT_URL": f"http://127.0.0.1:{made.server_port}"}
        for name, value in made.env.items():
            monkeypatch.setenv(name, value)
        yield made


def test_object_lock_gets_checksums_and_a_400_shows_its_cause(server, tmp_path):
    (tmp_path / "file").write_text("b")
    writers = (
        lambda: Bucket("s3", "acme").put("release", b"a"),
        lambda: Remote("s3://acme", server.env).store("backup", tmp_path / "file"),
    )
    server.is_locked = True
    for write in writers:
        write()
    assert server.objects == {"/acme/release": b"a", "/acme/backup": b"b"}
    server.problem = "Encryption is required"
    for write in writers:
        with pytest.raises(StrakeError) as caught:
            write()
        assert server.problem in caught.value.message


def test_the_probe_keeps_the_etag_format_that_works(server):
    server.etag = "{}"
    bucket = Bucket("s3", "acme")
    bucket.probe("metadata")
    for _ in range(2):
        bucket.update("count", lambda old: (old or b"") + b"x")
    assert server.objects["/acme/count"] == b"xx"
    server.etag = "neither"
    with pytest.raises(StrakeError, match="refuses to replace an unchanged object"):
        Bucket("s3", "acme").probe("metadata")
