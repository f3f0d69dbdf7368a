"""Verify key-signed bundles with sigstore-js.

Its packages come from the npm registry, pinned by version and digest in package-lock.json.
"""

import hashlib
import json
from pathlib import Path

import pytest
from cryptography.hazmat.primitives.asymmetric import ec

from release.canonical import Json
from release.signing.keys.signers import PemSigner
from release.signing.keys.testkeys import make_test_signer
from release.signing.sigstore import KeySigner
from release.testkit import make_statement
from tools.buildsystem.npm import node, npm_packages

pytestmark = pytest.mark.costly

HERE = Path(__file__).parent
VERIFY_SECONDS = 60.0
_CONTENT = b"bits" * 1000
_SIGNER = KeySigner(make_test_signer("artifacts-1"))
_FILE = _SIGNER.sign_digest(hashlib.sha256(_CONTENT).hexdigest())
_STATEMENT = _SIGNER.sign_statement(make_statement({"disk.raw": "ab" * 32}))


@pytest.fixture(scope="module")
def program(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Install the locked npm packages and return the path of the verifier script."""
    folder = tmp_path_factory.mktemp("node")
    npm_packages(HERE, folder)
    return folder / "verify.mjs"


def _verify(
    program: Path, place: Path, bundle: bytes, content: bytes | None, signer: PemSigner
) -> str:
    key, path, file = place / "key.pem", place / "bundle", place / "file"
    key.write_text(signer.public_key.keyval["public"])
    path.write_bytes(bundle)
    argv: list[str | Path] = [program, key, path]
    if content is not None:
        file.write_bytes(content)
        argv.append(file)
    done = node(*argv, timeout=VERIFY_SECONDS)
    assert (done.returncode == 0) == done.text.startswith("verified "), done.text
    return done.text.strip()


def test_file_signature_verifies(program: Path, tmp_path: Path) -> None:
    signer = make_test_signer("artifacts-1")
    assert _verify(program, tmp_path, _FILE, _CONTENT, signer) == "verified messageSignature"


def test_statement_verifies(program: Path, tmp_path: Path) -> None:
    signer = make_test_signer("artifacts-1")
    assert _verify(program, tmp_path, _STATEMENT, None, signer) == "verified dsseEnvelope"


def _edited(bundle: bytes, path: str, value: Json) -> bytes:
    document = json.loads(bundle)
    *folders, name = path.split("/")
    place = document
    for folder in folders:
        place = place[folder]
    place[name] = value
    return json.dumps(document).encode()


@pytest.mark.parametrize(
    ("bundle", "content", "code"),
    [
        pytest.param(_FILE, b"other", "SIGNATURE_ERROR", id="another file"),
        pytest.param(
            _edited(_FILE, "verificationMaterial/publicKey/hint", "AAAA"),
            _CONTENT,
            "PUBLIC_KEY_ERROR",
            id="another hint",
        ),
        pytest.param(
            _edited(_STATEMENT, "dsseEnvelope/payload", "e30="),
            None,
            "SIGNATURE_ERROR",
            id="another statement",
        ),
        pytest.param(
            _edited(_STATEMENT, "dsseEnvelope/payloadType", "text/plain"),
            None,
            "SIGNATURE_ERROR",
            id="another type",
        ),
    ],
)
def test_tampered_input_is_rejected(
    program: Path, tmp_path: Path, bundle: bytes, content: bytes | None, code: str
) -> None:
    output = _verify(program, tmp_path, bundle, content, make_test_signer("artifacts-1"))
    assert output.startswith(f"refused {code}: ")


def test_unknown_key_is_rejected(program: Path, tmp_path: Path) -> None:
    other = PemSigner(ec.generate_private_key(ec.SECP256R1()))
    assert "PUBLIC_KEY_ERROR" in _verify(program, tmp_path, _FILE, _CONTENT, other)
