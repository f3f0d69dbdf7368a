import threading
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest

from services.cluster.backup import s3
from services.cluster.backup.archive import BackupError
from services.cluster.backup.destinations import Remote
from services.lib.errors import StrakeError


class Handler(BaseHTTPRequestHandler):
    def do_PUT(self):
        self.server.logins.append(self.headers["Authorization"])
        self.server.files[self.path] = self.rfile.read(int(self.headers["Content-Length"]))
        self.answer(200)

    def do_GET(self):
        if self.server.refusal:
            self.answer(403, self.server.refusal)
        else:
            self.answer(200, self.server.files[self.path][: self.server.capacity])

    def do_DELETE(self):
        self.answer(200 if self.server.files.pop(self.path, None) else 404)

    def answer(self, status, body=b""):
        self.send_response_only(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


@pytest.fixture
def server():
    with HTTPServer(("127.0.0.1", 0), Handler) as made:
        made.files, made.logins, made.capacity = {}, [], 99
        made.refusal = b""
        made.url = f"http://127.0.0.1:{made.server_port}"
        thread = threading.Thread(target=made.serve_forever, args=(0.01,))
        thread.start()
        yield made
        made.shutdown()
        thread.join()


def test_uploads_are_compared_and_deleting_twice_is_harmless(server, tmp_path):
    (tmp_path / "file").write_bytes(b"backup")
    keys = {s3.KEY_ID: "id", s3.SECRET: "secret", s3.ENDPOINT: server.url}
    login = {"HTTP_USER": "a", "HTTP_PASSWORD": "b"}
    for remote in (Remote(f"{server.url}/bucket/", login), Remote("s3://bucket", keys)):
        remote.store("one", tmp_path / "file")
        assert server.files == {"/bucket/one": b"backup"}
        remote.delete("one")
        remote.delete("one")
    assert [each.split()[0] for each in server.logins] == ["Basic", "AWS4-HMAC-SHA256"]
    server.capacity = 3
    with pytest.raises(BackupError, match="other contents"):
        remote.store("two", tmp_path / "file")
    assert not server.files


def test_an_object_store_says_why_it_refuses(server, tmp_path):
    (tmp_path / "file").write_bytes(b"backup")
    server.refusal = b"<Error><Code>AccessDenied</Code><AWSAccessKeyId>id</AWSAccessKeyId></Error>"
    remote = Remote("s3://bucket", {s3.KEY_ID: "id", s3.SECRET: "secret", s3.ENDPOINT: server.url})
    with pytest.raises(StrakeError) as raised:
        remote.store("one", tmp_path / "file")
    assert raised.value.message.endswith("403 Forbidden, AccessDenied") and not server.files
    assert "put, get and delete" in raised.value.hint
