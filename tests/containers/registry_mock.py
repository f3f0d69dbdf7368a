"""A registry on loopback that serves one image to the user `shop`. This script runs on the machine.

The image has symbolic links into /usr, and a copy of /var/tmp/registry.version as /version.
"""

from __future__ import annotations

import base64
import io
import json
import platform
import tarfile
from hashlib import sha256
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

_LOGIN = "Basic " + base64.b64encode(b"shop:secret").decode()
_MANIFEST_TYPE = "application/vnd.oci.image.manifest.v1+json"
_blobs: dict[str, bytes] = {}


def _stored(data: bytes, kind: str) -> dict[str, object]:
    digest = f"sha256:{sha256(data).hexdigest()}"
    _blobs[digest] = data
    return {"mediaType": f"application/vnd.oci.image.{kind}", "digest": digest, "size": len(data)}


def _manifest() -> bytes:
    version = Path("/var/tmp/registry.version").read_bytes()
    archive = io.BytesIO()
    with tarfile.open(fileobj=archive, mode="w") as tar:
        for name in ("bin", "lib", "lib64"):
            link = tarfile.TarInfo(name)
            link.type = tarfile.SYMTYPE
            link.linkname = f"usr/{name}"
            tar.addfile(link)
        file = tarfile.TarInfo("version")
        file.size = len(version)
        tar.addfile(file, io.BytesIO(version))
    layer = _stored(archive.getvalue(), "layer.v1.tar")
    architecture = "arm64" if platform.machine() == "aarch64" else "amd64"
    rootfs = {"type": "layers", "diff_ids": [layer["digest"]]}
    settings = {"architecture": architecture, "os": "linux", "config": {}, "rootfs": rootfs}
    config = _stored(json.dumps(settings).encode(), "config.v1+json")
    document = {
        "schemaVersion": 2,
        "mediaType": _MANIFEST_TYPE,
        "config": config,
        "layers": [layer],
    }
    return json.dumps(document).encode()


class _Handler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        is_known = self.headers.get("Authorization") == _LOGIN
        body = (
            _manifest() if "/manifests/" in self.path else _blobs.get(self.path.split("/")[-1], b"")
        )
        if not is_known:
            body = b'{"errors": [{"code": "UNAUTHORIZED", "message": "authentication required"}]}'
        self.send_response(200 if is_known else 401)
        self.send_header("WWW-Authenticate", 'Basic realm="mock"')
        self.send_header("Content-Type", _MANIFEST_TYPE if is_known else "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


if __name__ == "__main__":
    ThreadingHTTPServer(("127.0.0.1", 5077), _Handler).serve_forever()
