"""Mocks of the key services, on loopback. Each has a `serve` context and an `environment`.

    with MockVault().serve() as vault:
        os.environ.update(vault.environment())
        keys = make_service_keys(directory, vault.PREFIX, now)

On the command line, pass `--service vault:transit/acme` to `keys init --generate` and to
`brand secure-boot`.

The library moto also mocks AWS KMS, but cannot replace `MockKms`. Our signers send a digest, and
moto hashes that digest a second time, so its signatures do not verify.
"""

import base64
import datetime
import json
import os
import re
import shlex
import sys
import uuid
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from email.message import Message
from functools import partial
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any, Self
from urllib.parse import parse_qs, urlsplit

from cryptography.hazmat.primitives.asymmetric import ec, padding, rsa
from cryptography.hazmat.primitives.asymmetric.utils import Prehashed
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from release.rules.policy import QualificationPolicy
from release.signing.keys import KeyDirectory, generate_keyring
from release.signing.keys.replacement import provide_online_keys
from release.signing.keys.service import ServiceUri
from release.testkit import make_keys
from tests.harness.servers import in_thread

PrivateKey = ec.EllipticCurvePrivateKey | rsa.RSAPrivateKey
Reply = tuple[int, Mapping[str, Any]]

# The external signing command. Its arguments are `create NAME TYPE`, `public-key NAME`, or any
# other operation and a NAME, which signs the digest on stdin. Status 2 means no such key.
_PROGRAM = """\
import pathlib, sys
from cryptography.hazmat.primitives import hashes, serialization as s
from cryptography.hazmat.primitives.asymmetric import ec, padding, rsa, utils
operation, path = sys.argv[1], pathlib.Path(sys.argv[0]).with_name(sys.argv[2] + ".pem")
if operation == "create":
    is_rsa = sys.argv[3] == "rsa-2048"
    curve = ec.SECP256R1()
    key = rsa.generate_private_key(65537, 2048) if is_rsa else ec.generate_private_key(curve)
    path.write_bytes(key.private_bytes(s.Encoding.PEM, s.PrivateFormat.PKCS8, s.NoEncryption()))
    sys.exit(0)
if not path.exists():
    sys.exit(2)
key = s.load_pem_private_key(path.read_bytes(), None, unsafe_skip_rsa_key_validation=True)
if operation == "public-key":
    out = key.public_key().public_bytes(s.Encoding.PEM, s.PublicFormat.SubjectPublicKeyInfo)
else:
    hashed = utils.Prehashed(hashes.SHA256())
    how = (padding.PKCS1v15(), hashed) if hasattr(key, "decrypt") else (ec.ECDSA(hashed),)
    out = key.sign(sys.stdin.buffer.read(), *how)
sys.stdout.buffer.write(out)
"""


def signing_command(directory: Path) -> Path:
    """Write an external signing command that keeps its keys beside itself."""
    directory.mkdir(parents=True, exist_ok=True)
    (directory / "sign.py").write_text(_PROGRAM)
    path = directory / "sign.sh"
    python = shlex.quote(sys.executable)
    path.write_text(f'#!/bin/sh\nexec {python} "$(dirname "$0")/sign.py" "$@"\n')
    path.chmod(0o755)
    return path


def new_key(is_rsa: bool) -> PrivateKey:
    """Generate an RSA-2048 or a P-256 key."""
    if is_rsa:
        return rsa.generate_private_key(65537, 2048)
    return ec.generate_private_key(ec.SECP256R1())


def make_service_keys(
    directory: Path, prefix: str, now: datetime.datetime, policy: QualificationPolicy | None = None
) -> KeyDirectory:
    """Run a complete key ceremony whose online keys are in the service that `prefix` names."""
    provide = partial(provide_online_keys, ServiceUri.parse(prefix), directory, log=lambda _: None)
    keyring = generate_keyring(
        directory, roots=3, threshold=2, passphrase="", policy=policy, provide=provide
    )
    return make_keys(directory, now, keyring)


class MockService:
    """A JSON server, with attributes through which a test observes it and injects faults.

    Attributes:
        signed: the name of the key of each signature so far.
        tamper: is applied to each signature before it is returned.
        failures: HTTP statuses with which the next requests fail, one status for each request.
        active_url: the server to which a status 307 among `failures` redirects, as a standby Vault
            server redirects to the active one.
    """

    def __init__(self) -> None:
        self.url = ""
        self.active_url = ""
        self.signed: list[str] = []
        self.failures: list[int] = []
        self.tamper: Callable[[bytes], bytes] = lambda signature: signature

    def handle(self, path: str, headers: Message, body: Any) -> Reply:
        """Answer a request. `body` is None for GET."""
        raise NotImplementedError

    @contextmanager
    def serve(self) -> Iterator[Self]:
        """Serve on a free port of 127.0.0.1 until the block ends."""
        service = self

        class Handler(BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                data = self.rfile.read(int(self.headers.get("Content-Length", 0)))
                if service.failures:
                    status = service.failures.pop(0)
                    reply = {"errors": ["Vault is sealed"]}
                else:
                    body = json.loads(data) if data else None
                    status, answer = service.handle(self.path, self.headers, body)
                    reply = dict(answer)
                content = json.dumps(reply).encode()
                self.send_response(status)
                if status == 307:
                    self.send_header("Location", service.active_url + self.path)
                self.send_header("Content-Type", "application/json")
                self.send_header("Content-Length", str(len(content)))
                self.end_headers()
                self.wfile.write(content)

            do_POST = do_GET

            def log_message(self, format: str, *args: object) -> None:  # noqa: A002
                pass

        with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server, in_thread(server):
            self.url = f"http://127.0.0.1:{server.server_port}"
            yield self

    def _sign(self, name: str, key: PrivateKey, data: bytes, *, hashed: bool, pss: bool) -> str:
        """Return a signature in base64.

        `hashed` means that `data` is already a SHA-256 digest. `pss` selects the padding of an RSA
        key, which is otherwise PKCS #1 v1.5.
        """
        algorithm: Prehashed | SHA256 = Prehashed(SHA256()) if hashed else SHA256()
        if isinstance(key, rsa.RSAPrivateKey):
            scheme = padding.PSS(padding.MGF1(SHA256()), 32) if pss else padding.PKCS1v15()
            signature = key.sign(data, scheme, algorithm)
        else:
            signature = key.sign(data, ec.ECDSA(algorithm))
        self.signed.append(name)
        return base64.b64encode(self.tamper(signature)).decode()


class MockVault(MockService):
    """Vault with a transit engine at `transit`, a JWT login at `jwt`, and GitHub's token service.

    `keys` holds the versions of each key. `roles` maps a role to the JWT that it accepts and to
    the paths that it may use. `tokens` maps a token to its paths, or to None for all paths.
    """

    PREFIX = "vault:transit/acme"
    ROOT_TOKEN = "dummy-root-token"

    def __init__(self) -> None:
        super().__init__()
        self.keys: dict[str, list[PrivateKey]] = {}
        self.roles: dict[str, tuple[str, set[str]]] = {}
        self.tokens: dict[str, set[str] | None] = {self.ROOT_TOKEN: None}

    def environment(self) -> dict[str, str]:
        """Return the variables of an administrator."""
        return {"VAULT_ADDR": self.url, "VAULT_TOKEN": self.ROOT_TOKEN}

    def github_environment(self, job: str) -> dict[str, str]:
        """Return the variables with which a GitHub Actions job asks for its JWT.

        The mock's JWT is the plain text `JOB for AUDIENCE`, which a test can put into `roles`.
        """
        return {
            "ACTIONS_ID_TOKEN_REQUEST_URL": f"{self.url}/github?api-version=2.0",
            "ACTIONS_ID_TOKEN_REQUEST_TOKEN": job,
        }

    def handle(self, path: str, headers: Message, body: Any) -> Reply:
        """Answer a request."""
        if path.startswith("/github?"):
            job = headers["Authorization"].removeprefix("Bearer ")
            return 200, {"value": f"{job} for {parse_qs(urlsplit(path).query)['audience'][0]}"}
        path = path.removeprefix("/v1/")
        if path == "auth/jwt/login":
            return self._log_in(body["role"], body["jwt"])
        allowed = self.tokens.get(headers.get("X-Vault-Token", ""), set())
        if allowed is not None and path not in allowed:
            return 403, {"errors": ["1 error occurred:\n\t* permission denied\n\n"]}
        if not (match := re.fullmatch(r"transit/(keys|sign)/([^/]+)", path)):
            return 404, {"errors": [f'no handler for route "{path}". route entry not found.']}
        endpoint, name = match.groups()
        if endpoint == "sign":
            return self._signature(name, body)
        if body is not None and name not in self.keys:  # A POST creates the key.
            self.keys[name] = [new_key(is_rsa=body["type"] == "rsa-2048")]
        return self._description(name)

    def _log_in(self, role: str, jwt: str) -> Reply:
        if role not in self.roles:
            return 400, {"errors": [f'role "{role}" could not be found']}
        accepted_jwt, paths = self.roles[role]
        if jwt != accepted_jwt:
            return 400, {"errors": ["error validating claims"]}
        token = f"hvs.{uuid.uuid4().hex}"
        self.tokens[token] = paths
        return 200, {"auth": {"client_token": token}}

    def _description(self, name: str) -> Reply:
        if name not in self.keys:
            return 404, {"errors": []}
        versions = {
            str(number): {"public_key": _public(key, Encoding.PEM).decode()}
            for number, key in enumerate(self.keys[name], 1)
        }
        return 200, {"data": {"keys": versions, "latest_version": len(versions)}}

    def _signature(self, name: str, body: Any) -> Reply:
        if name not in self.keys:
            return 400, {"errors": ["signing key not found"]}
        version = body.get("key_version") or len(self.keys[name])
        key = self.keys[name][version - 1]
        data = base64.b64decode(body["input"])
        pss = body.get("signature_algorithm", "pss") == "pss"
        signature = self._sign(name, key, data, hashed=body.get("prehashed", False), pss=pss)
        return 200, {"data": {"signature": f"vault:v{version}:{signature}"}}


class MockKms(MockService):
    """AWS KMS. `keys` holds the keys by ARN, and `denied` the ARNs that may not sign."""

    PREFIX = "awskms:alias/acme"

    def __init__(self) -> None:
        super().__init__()
        self.keys: dict[str, PrivateKey] = {}
        self.aliases: dict[str, str] = {}
        self.denied: set[str] = set()

    def environment(self) -> dict[str, str]:
        """Return variables that keep a client away from real credentials and real servers."""
        return {
            "AWS_ENDPOINT_URL_KMS": self.url,
            "AWS_REGION": "us-east-1",
            "AWS_ACCESS_KEY_ID": "dummy",
            "AWS_SECRET_ACCESS_KEY": "dummy",
            "AWS_EC2_METADATA_DISABLED": "true",
            "AWS_CONFIG_FILE": os.devnull,
            "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
        }

    def handle(self, path: str, headers: Message, body: Any) -> Reply:
        """Answer a request."""
        operation = headers["X-Amz-Target"].removeprefix("TrentService.")
        if operation == "CreateKey":
            arn = f"arn:aws:kms:us-east-1:111122223333:key/{uuid.uuid4()}"
            self.keys[arn] = new_key(body["KeySpec"] == "RSA_2048")
            return 200, {"KeyMetadata": {"Arn": arn, "KeyId": arn.rpartition("/")[2]}}
        if operation == "CreateAlias":
            self.aliases[body["AliasName"]] = body["TargetKeyId"]
            return 200, {}
        arn = self.aliases.get(body["KeyId"], body["KeyId"])
        if (key := self.keys.get(arn)) is None:
            return 400, {"__type": "NotFoundException", "message": f"{arn} is not found."}
        if operation == "GetPublicKey":
            public = base64.b64encode(_public(key, Encoding.DER)).decode()
            return 200, {"KeyId": arn, "KeyUsage": "SIGN_VERIFY", "PublicKey": public}
        if arn in self.denied:
            return 400, {"__type": "AccessDeniedException", "message": "not authorized"}
        algorithm = body["SigningAlgorithm"]
        data = base64.b64decode(body["Message"])
        if algorithm.startswith("RSA") != isinstance(key, rsa.RSAPrivateKey):
            return 400, {"__type": "InvalidKeyUsageException", "message": "wrong algorithm"}
        hashed = body.get("MessageType") == "DIGEST"
        signature = self._sign(arn, key, data, hashed=hashed, pss="PSS" in algorithm)
        return 200, {"Signature": signature}


def _public(key: PrivateKey, encoding: Encoding) -> bytes:
    return key.public_key().public_bytes(encoding, PublicFormat.SubjectPublicKeyInfo)
