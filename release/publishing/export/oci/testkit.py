"""Test helpers: an export in one call, a counting relay, and a token service with a blob store."""

import base64
import datetime
import json
import socketserver
import tempfile
import time
from contextlib import ExitStack
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any
from urllib.parse import parse_qs, urlsplit

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.asymmetric.utils import decode_dss_signature

from release.publishing.export import oci
from release.repository import Repository
from release.testkit import NOW, pinned_root
from services.lib import trust
from services.lib.oci.endpoints import Places
from tests.harness.registry import splice

USER = "publisher"
PASSWORD = "pass:wörd"
REFRESH_TOKEN = "refresh"


def places(directory: Path) -> Places:
    """Return podman's directories below `directory`, so that the host's settings do not count."""
    return Places(directory / "etc", directory / "run", directory / "home", {})


def export(
    repository: Repository,
    place: Path | str,
    selection: oci.Selection | None = None,
    now: datetime.datetime = NOW,
    podman: Places | None = None,
    source: Path | str = "",
    **options: Any,
) -> oci.Summary:
    """Export a repository to a directory or to a registry's URL, or copy its export `source`."""
    with ExitStack() as stack:
        cache = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        root = pinned_root(repository.keys)
        origin = trust.Source.at(str(source or repository.store.directory), podman=places(cache))
        session = stack.enter_context(trust.session(cache, root, origin, now))
        destination: oci.Destination
        if isinstance(place, Path):
            destination = stack.enter_context(oci.DirectoryDestination.opened(place))
        else:
            destination = oci.RegistryDestination(place, podman or places(cache), lambda _: None)
        return oci.export(session, destination, selection or oci.Selection(), **options)


class CountingRelay(socketserver.ThreadingTCPServer):
    """A relay to a port on loopback. `sizes` adds up to the traffic in both directions."""

    daemon_threads = True

    def __init__(self, target: int) -> None:
        super().__init__(("127.0.0.1", 0), socketserver.BaseRequestHandler)
        self.address = f"127.0.0.1:{self.server_address[1]}"
        self.sizes: list[int] = []
        self._target = target

    def finish_request(self, request: Any, client_address: Any) -> None:
        splice(request, self._target, self.sizes)


class Cloud(ThreadingHTTPServer):
    """What stands beside a hosted registry: a token service, and the store for its blobs.

    Attributes:
        public: whether anonymous readers get a token.
        stored: the headers of each request to the store.
        expired: makes the store refuse its next request, as if the signed URL had expired.
    """

    def __init__(self, storage: Path) -> None:
        super().__init__(("127.0.0.1", 0), _CloudHandler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.storage = storage
        self.public = self.expired = False
        self.tokens = 0
        self.stored: list[Any] = []
        self._key = ec.generate_private_key(ec.SECP256R1())
        name = x509.Name.from_rfc4514_string("CN=tokens")
        now = datetime.datetime.now(datetime.UTC)
        day = datetime.timedelta(days=1)
        builder = x509.CertificateBuilder(
            name, name, self._key.public_key(), 1, now - day, now + day
        )
        self._certificate = builder.sign(self._key, hashes.SHA256())

    def registry_settings(self) -> dict[str, dict[str, object]]:
        """Return the settings with which docker-registry uses both services."""
        self.storage.mkdir(parents=True)
        bundle = self.storage / "tokens.pem"
        bundle.write_bytes(self._certificate.public_bytes(serialization.Encoding.PEM))
        token = {"realm": f"{self.url}/token", "service": "test", "issuer": "tokens"}
        return {
            "auth": {"token": {**token, "rootcertbundle": str(bundle)}},
            "middleware": {"storage": [{"name": "redirect", "options": {"baseurl": self.url}}]},
        }

    def token(self, scopes: list[str], allowed: set[str]) -> str:
        """Return a JSON web token for those actions of the scopes that are allowed."""
        self.tokens += 1
        access = [
            {"type": kind, "name": name, "actions": sorted(set(actions.split(",")) & allowed)}
            for kind, name, actions in (scope.split(":") for scope in scopes)
        ]
        der = self._certificate.public_bytes(serialization.Encoding.DER)
        header = {"typ": "JWT", "alg": "ES256", "x5c": [base64.b64encode(der).decode()]}
        claims = {"iss": "tokens", "aud": "test", "exp": int(time.time()) + 300, "access": access}
        signed = b".".join(_base64url(json.dumps(each).encode()) for each in (header, claims))
        numbers = decode_dss_signature(self._key.sign(signed, ec.ECDSA(hashes.SHA256())))
        return (signed + b"." + _base64url(b"".join(n.to_bytes(32) for n in numbers))).decode()


class _CloudHandler(BaseHTTPRequestHandler):
    server: Cloud

    def do_GET(self) -> None:
        url = urlsplit(self.path)
        given = self.headers["Authorization"]
        if url.path != "/token":
            self._blob(self.server.storage / url.path.lstrip("/"))
        elif given in (None, f"Basic {base64.b64encode(f'{USER}:{PASSWORD}'.encode()).decode()}"):
            allowed = {"pull", "push"} if given else {"pull"} if self.server.public else set()
            token = self.server.token(parse_qs(url.query)["scope"], allowed)
            self._reply(200, json.dumps({"token": token}).encode())
        else:
            self._reply(401)

    do_HEAD = do_GET

    def do_POST(self) -> None:
        form = parse_qs(self.rfile.read(int(self.headers["Content-Length"])).decode())
        allowed = {"pull"} if form["refresh_token"] == [REFRESH_TOKEN] else set()
        token = self.server.token(form["scope"], allowed)
        self._reply(200, json.dumps({"access_token": token}).encode())

    def _blob(self, path: Path) -> None:
        self.server.stored.append(self.headers)
        data = path.read_bytes()
        span = self.headers["Range"]
        if self.server.expired or self.headers["Authorization"]:
            self.server.expired = False
            self._reply(403)
        elif span:
            first, last = map(int, span.removeprefix("bytes=").split("-"))
            self._reply(206, data[first : last + 1], f"bytes {first}-{last}/{len(data)}")
        else:
            self._reply(200, data)

    def _reply(self, status: int, body: bytes = b"", content_range: str = "") -> None:
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        if content_range:
            self.send_header("Content-Range", content_range)
        self.end_headers()
        self.wfile.write(b"" if self.command == "HEAD" else body)

    def log_message(self, *_: Any) -> None:
        pass


def _base64url(data: bytes) -> bytes:
    return base64.urlsafe_b64encode(data).rstrip(b"=")
