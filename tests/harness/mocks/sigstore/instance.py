"""Serve the fake Sigstore services over HTTP on loopback, and generate their trust config."""

import base64
import json
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding

from tests.harness.mocks.sigstore.authority import (
    CertificateAuthority,
    IdentityProvider,
    RefusedError,
)
from tests.harness.mocks.sigstore.logs import CertificateLog, Key, SignatureLog
from tests.harness.mocks.sigstore.timestamps import TimestampAuthority
from tests.harness.servers import in_thread

_VALID = {"start": "2020-01-01T00:00:00Z"}
_MAX_REQUEST_BYTES = 64 << 20


class FakeSigstore:
    """A set of fake Sigstore services. Requests for the paths in `unavailable` get a 503."""

    def __init__(self) -> None:
        self.identities = IdentityProvider()
        self.certificates = CertificateLog()
        self.authority = CertificateAuthority(self.certificates)
        self.log = SignatureLog()
        self.timestamps = TimestampAuthority()
        self.unavailable: set[str] = set()
        self.url = ""

    def trusted_root(self) -> dict[str, object]:
        """Return the keys and certificates for verifiers, as JSON of sigstore_trustroot.proto."""
        return {
            "mediaType": "application/vnd.dev.sigstore.trustedroot+json;version=0.1",
            "tlogs": [_log_fields(self.url, self.log.key)],
            "ctlogs": [_log_fields(self.url, self.certificates.key)],
            "certificateAuthorities": [_authority_fields(self.url, [self.authority.root])],
            "timestampAuthorities": [_authority_fields(self.url, self.timestamps.chain)],
        }

    def trust_config(self) -> str:
        """Return the client trust config for signers: the trusted root and the service URLs."""
        service = {"majorApiVersion": 1, "validFor": _VALID, "operator": "example.org"}
        signing = {
            "mediaType": "application/vnd.dev.sigstore.signingconfig.v0.2+json",
            "caUrls": [{"url": self.url, **service}],
            "oidcUrls": [{"url": IdentityProvider.ISSUER, **service}],
            "rekorTlogUrls": [{"url": self.url, **service}],
            "rekorTlogConfig": {"selector": "ANY"},
            "tsaUrls": [{"url": f"{self.url}/api/v1/timestamp", **service}],
            "tsaConfig": {"selector": "ANY"},
        }
        return json.dumps(
            {
                "mediaType": "application/vnd.dev.sigstore.clienttrustconfig.v0.1+json",
                "trustedRoot": self.trusted_root(),
                "signingConfig": signing,
            }
        )

    def certify(self, body: bytes, token: str) -> tuple[str, bytes]:
        """Handle a request to Fulcio's `signingCert` endpoint."""
        identity = self.identities.subject(token)
        request = base64.b64decode(json.loads(body)["certificateSigningRequest"])
        leaf = self.authority.certify(x509.load_pem_x509_csr(request), identity)
        chain = [each.public_bytes(Encoding.PEM).decode() for each in (leaf, self.authority.root)]
        response = {"signedCertificateEmbeddedSct": {"chain": {"certificates": chain}}}
        return "application/json", json.dumps(response).encode()

    def record(self, body: bytes, token: str) -> tuple[str, bytes]:
        """Handle a request to Rekor's `log/entries` endpoint."""
        return "application/json", json.dumps(self.log.add(json.loads(body))).encode()

    def stamp(self, body: bytes, token: str) -> tuple[str, bytes]:
        """Handle a request to the timestamp authority."""
        return "application/timestamp-reply", self.timestamps.respond(body)


@contextmanager
def serve(instance: FakeSigstore) -> Iterator[FakeSigstore]:
    """Serve an instance on a free loopback port for the duration of the block."""
    routes = {
        "/api/v2/signingCert": instance.certify,
        "/api/v1/log/entries": instance.record,
        "/api/v1/timestamp": instance.stamp,
    }
    server = ThreadingHTTPServer(("127.0.0.1", 0), _handler(routes, instance.unavailable))
    instance.url = f"http://127.0.0.1:{server.server_port}"
    with server, in_thread(server):
        yield instance


def _handler(
    routes: Mapping[str, Callable[[bytes, str], tuple[str, bytes]]], unavailable: set[str]
) -> type[BaseHTTPRequestHandler]:
    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def do_POST(self) -> None:
            size = min(int(self.headers["Content-Length"]), _MAX_REQUEST_BYTES)
            body = self.rfile.read(size)
            token = self.headers.get("Authorization", "").removeprefix("Bearer ")
            route = routes.get(self.path)
            if route is None or self.path in unavailable:
                self._respond(503, "application/json", b'{"message": "service unavailable"}')
                return
            try:
                kind, content = route(body, token)
            except (RefusedError, ValueError, KeyError) as error:
                message = json.dumps({"code": 3, "message": str(error)}).encode()
                self._respond(400, "application/json", message)
                return
            self._respond(201, kind, content)

        def _respond(self, status: int, kind: str, content: bytes) -> None:
            self.send_response(status)
            self.send_header("Content-Type", kind)
            self.send_header("Content-Length", str(len(content)))
            self.end_headers()
            self.wfile.write(content)

        def log_message(self, *args: object) -> None:
            pass

    return Handler


def _log_fields(url: str, key: Key) -> dict[str, object]:
    public = {
        "rawBytes": _b64(key.der),
        "keyDetails": "PKIX_ECDSA_P256_SHA_256",
        "validFor": _VALID,
    }
    return {
        "baseUrl": url,
        "hashAlgorithm": "SHA2_256",
        "publicKey": public,
        "logId": {"keyId": _b64(key.id)},
    }


def _authority_fields(url: str, chain: Sequence[x509.Certificate]) -> dict[str, object]:
    certificates = [{"rawBytes": _b64(each.public_bytes(Encoding.DER))} for each in chain]
    return {
        "subject": {"organization": "example.org", "commonName": "fake"},
        "uri": url,
        "certChain": {"certificates": certificates},
        "validFor": _VALID,
    }


def _b64(data: bytes) -> str:
    return base64.b64encode(data).decode()
