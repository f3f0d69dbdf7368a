"""Mock container registry on the loopback interface that serves a `busybox` image.

When run as a script, it takes a TCP port and the path of the image's layer, or of a `.json` file
from `Content.dump`, and serves until it is killed.
"""

from __future__ import annotations

import base64
import gzip
import io
import json
import sys
import tarfile
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from hashlib import sha256
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

_MANIFEST = "application/vnd.docker.distribution.manifest.v2+json"
_OCI_MANIFEST = "application/vnd.oci.image.manifest.v1+json"
_CONFIG = "application/vnd.docker.container.image.v1+json"
_LAYER = "application/vnd.docker.image.rootfs.diff.tar.gzip"
_UNKNOWN = b'{"errors": [{"code": "MANIFEST_UNKNOWN", "message": "manifest unknown"}]}'
_APPLETS = ("cat", "date", "echo", "env", "ls", "sh", "sleep", "true", "wget")


class Content:
    """What a registry serves. `blobs` maps URL paths to a media type and data."""

    def __init__(self) -> None:
        self.blobs: dict[str, tuple[str, bytes]] = {"/v2/": ("application/json", b"{}")}

    def add(self, name: str, layer: bytes, **settings: object) -> str:
        """Add the image `name:latest`, whose only layer is the tar archive `layer`.

        `settings` are more fields of its configuration. Return the digest of its manifest.
        """
        compressed = gzip.compress(layer, 1, mtime=0)
        config = {
            "architecture": "amd64",
            "os": "linux",
            "config": {"Cmd": ["sh"], "Env": ["PATH=/bin"], **settings},
            "rootfs": {"type": "layers", "diff_ids": [_digest(layer)]},
        }
        manifest = {
            "schemaVersion": 2,
            "mediaType": _MANIFEST,
            "config": self._blob(name, _CONFIG, json.dumps(config).encode()),
            "layers": [self._blob(name, _LAYER, compressed)],
        }
        encoded = json.dumps(manifest).encode()
        for reference in ("latest", _digest(encoded)):
            self.blobs[f"/v2/{name}/manifests/{reference}"] = _MANIFEST, encoded
        return _digest(encoded)

    def attach(self, name: str, digest: str, payload: bytes, signature: bytes) -> None:
        """Attach a sigstore signature to an image, in the way that cosign does."""
        layer = self._blob(name, "application/vnd.dev.cosign.simplesigning.v1+json", payload)
        annotations = {"dev.cosignproject.cosign/signature": base64.b64encode(signature).decode()}
        manifest = {
            "schemaVersion": 2,
            "mediaType": _OCI_MANIFEST,
            "config": self._blob(name, "application/vnd.oci.image.config.v1+json", b"{}"),
            "layers": [{**layer, "annotations": annotations}],
        }
        path = f"/v2/{name}/manifests/{digest.replace(':', '-')}.sig"
        self.blobs[path] = _OCI_MANIFEST, json.dumps(manifest).encode()

    def add_file(self, path: str, data: bytes) -> None:
        self.blobs[path] = "application/octet-stream", data

    def dump(self) -> bytes:
        """Return the content as JSON. Data that several paths share is included once."""
        paths = {path: (kind, _digest(data)) for path, (kind, data) in self.blobs.items()}
        values = {_digest(data): base64.b64encode(data).decode() for _, data in self.blobs.values()}
        return json.dumps([paths, values]).encode()

    def load(self, dumped: bytes) -> None:
        paths, values = json.loads(dumped)
        decoded = {digest: base64.b64decode(text) for digest, text in values.items()}
        self.blobs |= {path: (kind, decoded[digest]) for path, (kind, digest) in paths.items()}

    def _blob(self, name: str, media_type: str, data: bytes) -> dict[str, object]:
        digest = _digest(data)
        self.blobs[f"/v2/{name}/blobs/{digest}"] = media_type, data
        return {"mediaType": media_type, "size": len(data), "digest": digest}


class Registry(Content, ThreadingHTTPServer):
    """A read-only registry. `requests` is the access log."""

    daemon_threads = True

    def __init__(self, port: int = 0) -> None:
        Content.__init__(self)
        self.requests: list[str] = []
        ThreadingHTTPServer.__init__(self, ("127.0.0.1", port), _Handler)


def _digest(data: bytes) -> str:
    return f"sha256:{sha256(data).hexdigest()}"


class _Handler(BaseHTTPRequestHandler):
    server: Registry
    protocol_version = "HTTP/1.1"

    def do_HEAD(self) -> None:
        self._send_headers()

    def do_GET(self) -> None:
        self.wfile.write(self._send_headers())

    def _send_headers(self) -> bytes:
        self.server.requests.append(self.path)
        known = self.path in self.server.blobs
        media_type, data = self.server.blobs.get(self.path, ("application/json", _UNKNOWN))
        self.send_response(200 if known else 404)
        self.send_header("Content-Type", media_type)
        self.send_header("Content-Length", str(len(data)))
        self.send_header("Docker-Content-Digest", _digest(data))
        self.end_headers()
        return data

    def log_message(self, format: str, *args: object) -> None:  # noqa: A002
        """Suppress the access log."""


def busybox(program: Path) -> bytes:
    """Return an image layer that contains the statically linked busybox binary `program`."""
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as archive:
        member = tarfile.TarInfo("bin/busybox")
        member.size = program.stat().st_size
        member.mode = 0o755
        with program.open("rb") as stream:
            archive.addfile(member, stream)
        for name in _APPLETS:
            member = tarfile.TarInfo(f"bin/{name}")
            member.type = tarfile.SYMTYPE
            member.linkname = "busybox"
            archive.addfile(member)
    return buffer.getvalue()


@contextmanager
def serve_registry(program: Path) -> Iterator[Registry]:
    """Serve `library/busybox` for the duration of the context."""
    with Registry() as registry:
        registry.add("library/busybox", busybox(program))
        thread = threading.Thread(target=registry.serve_forever, args=(0.05,), daemon=True)
        thread.start()
        try:
            yield registry
        finally:
            registry.shutdown()
            thread.join()


if __name__ == "__main__":
    with Registry(int(sys.argv[1])) as server:
        if sys.argv[2].endswith(".json"):
            server.load(Path(sys.argv[2]).read_bytes())
        else:
            server.add("library/busybox", Path(sys.argv[2]).read_bytes())
        server.serve_forever()
