import ctypes
import hashlib
import os
import stat
import sys
from pathlib import Path

import pytest
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa, x25519
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    NoEncryption,
    PrivateFormat,
    PublicFormat,
)
from securesystemslib.signer import Signature

from release.signing.keys import (
    KeysError,
    WrongKeyError,
    is_test_key,
    open_rsa,
    open_signer,
    sign_bytes,
    sign_sha256,
)
from release.signing.keys.signers import SCHEME
from release.signing.keys.source import generate, load_public_key
from release.signing.keys.testkeys import NAMES, make_test_signer
from release.testkit import fail_on_prompt
from services.lib.proc import run
from tests.harness.programs import package_tree, programs

_FIRST_KEY = "20f50f7127ae93895ef84be2dc46fb2eaeeb9c2c200f5da45b6fe39546ce1cb9"
_LIBRARIES = ("libcrypto.so.3", "libgcc_s.so.1", "libstdc++.so.6")
"""The libraries that SoftHSM needs besides libc. Most hosts have them."""


def _pem(private: ec.EllipticCurvePrivateKey | rsa.RSAPrivateKey) -> bytes:
    return private.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())


def _check(uri: str, base: Path, prompt: object = fail_on_prompt) -> None:
    assert callable(prompt)
    signer = open_signer(uri, base, prompt)
    key = signer.public_key
    signature = sign_bytes(signer, b"payload").hex()
    key.verify_signature(Signature(key.keyid, signature), b"payload")
    if key.scheme == SCHEME:
        signature = sign_sha256(signer, hashlib.sha256(b"payload").digest()).hex()
        key.verify_signature(Signature(key.keyid, signature), b"payload")
    else:
        with pytest.raises(WrongKeyError, match="cannot sign a digest"):
            sign_sha256(signer, bytes(32))


def test_a_generated_key_signs_and_is_readable_only_by_its_owner(tmp_path: Path) -> None:
    path = tmp_path / "private/root.pem"
    generate(path)
    assert stat.S_IMODE(path.stat().st_mode) == 0o600
    assert stat.S_IMODE(path.parent.stat().st_mode) == 0o700
    _check("file:private/root.pem", tmp_path)
    _check(f"file:{path}", Path("/nowhere"))
    with pytest.raises(WrongKeyError, match="never overwritten"):
        generate(path)


def test_an_encrypted_key_asks_for_its_passphrase(tmp_path: Path) -> None:
    generate(tmp_path / "root.pem", "sesame")
    asked = []

    def prompt(what: str) -> str:
        asked.append(what)
        return "sesame"

    _check("file:root.pem", tmp_path, prompt)
    assert asked == [f"passphrase of {tmp_path / 'root.pem'}"]
    with pytest.raises(WrongKeyError, match="no readable private key") as caught:
        open_signer("file:root.pem", tmp_path, lambda _: "wrong")
    assert caught.value.hint == "is the passphrase right?"


def test_a_key_in_the_environment(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setenv("ALPHA_KEY", _pem(ec.generate_private_key(ec.SECP256R1())).decode())
    _check("env:ALPHA_KEY", tmp_path)
    monkeypatch.delenv("ALPHA_KEY")
    with pytest.raises(WrongKeyError, match="ALPHA_KEY does not contain a key"):
        open_signer("env:ALPHA_KEY", tmp_path, fail_on_prompt)


@pytest.mark.parametrize("kind", ["rsa", "ed25519"])
def test_rsa_and_ed25519_keys(kind: str, tmp_path: Path) -> None:
    private: rsa.RSAPrivateKey | ed25519.Ed25519PrivateKey
    if kind == "rsa":
        private = rsa.generate_private_key(65537, 2048)
    else:
        private = ed25519.Ed25519PrivateKey.generate()
    pem = private.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    (tmp_path / "key.pem").write_bytes(pem)
    _check("file:key.pem", tmp_path)


@pytest.mark.parametrize(
    ("content", "message"),
    [
        pytest.param(None, "No such file", id="missing"),
        pytest.param(b"", "no readable private key", id="empty"),
        pytest.param(b"-----BEGIN PRIVATE KEY-----\nx", "no readable private key", id="damaged"),
        pytest.param(
            x25519.X25519PrivateKey.generate().private_bytes(
                Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()
            ),
            "unsupported type of key",
            id="not for signing",
        ),
        pytest.param(
            _pem(ec.generate_private_key(ec.SECP256K1())), "unsupported|curve", id="other curve"
        ),
    ],
)
def test_files_without_a_usable_key(content: bytes | None, message: str, tmp_path: Path) -> None:
    if content is not None:
        (tmp_path / "key.pem").write_bytes(content)
    with pytest.raises(WrongKeyError, match=message) as caught:
        open_signer("file:key.pem", tmp_path, fail_on_prompt)
    assert "\n" not in caught.value.message


@pytest.mark.parametrize("uri", ["", "key.pem", "http://x", "test:", "test:Root-1", "pkcs11:x"])
def test_invalid_key_uris(uri: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("PYKCS11LIB", raising=False)
    with pytest.raises(KeysError):
        open_signer(uri, tmp_path, fail_on_prompt)


def test_loading_a_public_key(tmp_path: Path) -> None:
    private = ec.generate_private_key(ec.SECP256R1())
    path = tmp_path / "anna.pub"
    path.write_bytes(
        private.public_key().public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo)
    )
    (tmp_path / "anna.pem").write_bytes(_pem(private))
    assert (
        load_public_key(path).keyid
        == open_signer("file:anna.pem", tmp_path, fail_on_prompt).public_key.keyid
    )
    path.write_bytes(b"x")
    with pytest.raises(WrongKeyError, match="no readable public key"):
        load_public_key(path)


@pytest.mark.parametrize("name", NAMES)
def test_test_keys_are_deterministic_and_recognized(name: str) -> None:
    first, second = make_test_signer(name).public_key, make_test_signer(name).public_key
    assert first.keyid == second.keyid
    assert is_test_key(first)
    first.unrecognized_fields.clear()
    assert is_test_key(first), "recognized even without the marker"


def test_published_test_roots_stay_valid() -> None:
    """Images pin a root with these keys, so their derivation must never change."""
    assert make_test_signer("root-1").public_key.keyid == _FIRST_KEY


def test_generated_keys_are_not_test_keys(tmp_path: Path) -> None:
    assert not is_test_key(generate(tmp_path / "x.pem").public_key)


@pytest.fixture
def token(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> str:
    """Create a SoftHSM token with an ECDSA key (ID 2) and an RSA key for Secure Boot (ID 3)."""
    module = package_tree("tests") / "usr/lib/softhsm/libsofthsm2.so"
    store = tmp_path / "tokens"
    store.mkdir()
    config = tmp_path / "softhsm2.conf"
    config.write_text(f"directories.tokendir = {store}\n")
    monkeypatch.setenv("SOFTHSM2_CONF", str(config))
    monkeypatch.setenv("LD_LIBRARY_PATH", str(_missing_libraries(tmp_path / "libraries")))
    monkeypatch.setenv("PYKCS11LIB", str(module))
    env = {"SOFTHSM2_CONF": str(config)}
    tool = (programs("tests") / "softhsm2-util", "--module", module, "--pin", "1234")
    run([*tool, "--init-token", "--free", "--label", "Anna", "--so-pin", "4321"], env=env)
    for key_id, private in (
        ("02", ec.generate_private_key(ec.SECP256R1())),
        ("03", rsa.generate_private_key(65537, 2048)),
    ):
        pem = tmp_path / f"import-{key_id}.pem"
        pem.write_bytes(_pem(private))
        run([*tool, "--import", pem, "--token", "Anna", "--label", "k", "--id", key_id], env=env)
    return f"pkcs11:token=Anna;id=%02?module-path={module}"


def _missing_libraries(place: Path) -> Path:
    """Return a directory with symlinks to the libraries that this host lacks."""
    place.mkdir(exist_ok=True)
    for name in _LIBRARIES:
        try:
            ctypes.CDLL(name)
        except OSError:
            (place / name).symlink_to(package_tree("tests") / "usr/lib/x86_64-linux-gnu" / name)
    return place


def _in_own_process(script: Path, uri: str, pin: str) -> str:
    env = {
        "LD_LIBRARY_PATH": os.environ["LD_LIBRARY_PATH"],
        "SOFTHSM2_CONF": os.environ["SOFTHSM2_CONF"],
        "PYTHONPATH": os.pathsep.join(entry for entry in sys.path if entry),
        "TOKEN_PIN": "1234",
    }
    done = run([sys.executable, "-B", script, uri, pin], env=env, check=False)
    return done.text + done.stderr.decode()


@pytest.mark.costly
def test_an_rsa_key_on_a_token(token: str, tmp_path: Path) -> None:
    script = tmp_path / "sign.py"
    script.write_text(
        "import hashlib, pathlib, sys\n"
        "from release.signing.keys import KeysError, open_rsa\n"
        "uri, pin = sys.argv[1:]\n"
        "try:\n"
        "    sign = open_rsa(uri, pathlib.Path('/'), lambda what: pin)\n"
        "    assert sign(b'payload') == sign.sign_sha256(hashlib.sha256(b'payload').digest())\n"
        "    print(sign(b'payload').hex())\n"
        "except KeysError as error:\n"
        "    sys.exit(error.render())\n"
    )
    other = token.replace("%02", "%03")
    address = f"file:{tmp_path / 'import-03.pem'}"
    expected = open_rsa(address, tmp_path, fail_on_prompt)(b"payload").hex()
    assert _in_own_process(script, other, "1234").strip() == expected
    assert "rejected the PIN" in _in_own_process(script, other, "9999")
    for uri in (token, other.replace("Anna", "Bob")):
        assert _in_own_process(script, uri, "1234").startswith("error: ")


def test_only_rsa_keys_sign_for_firmware(tmp_path: Path) -> None:
    generate(tmp_path / "x.pem")
    with pytest.raises(WrongKeyError, match="is not an RSA key"):
        open_rsa("file:x.pem", tmp_path, fail_on_prompt)
    with pytest.raises(KeysError, match="is not a key URI"):
        open_rsa("test:root-1", tmp_path, fail_on_prompt)


@pytest.mark.costly
def test_an_ecdsa_key_on_a_token(
    token: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Each case runs in its own process, because a PKCS#11 library reads its settings once."""
    script = tmp_path / "sign.py"
    script.write_text(
        "import hashlib, pathlib, sys\n"
        "from securesystemslib.signer import Signature\n"
        "from release.signing.keys import KeysError, open_signer, sign_bytes, sign_sha256\n"
        "uri, pin = sys.argv[1:]\n"
        "asked = []\n"
        "try:\n"
        "    signer = open_signer(uri, pathlib.Path('/'), lambda what: asked.append(what) or pin)\n"
        "    signature = sign_bytes(signer, b'payload').hex()\n"
        "except KeysError as error:\n"
        "    sys.exit(error.render())\n"
        "key = signer.public_key\n"
        "key.verify_signature(Signature(key.keyid, signature), b'payload')\n"
        "signature = sign_sha256(signer, hashlib.sha256(b'payload').digest()).hex()\n"
        "key.verify_signature(Signature(key.keyid, signature), b'payload')\n"
        "assert len(asked) <= 1, asked\n"
        "print('signed', key.scheme)\n"
    )

    def sign(uri: str, pin: str) -> str:
        return _in_own_process(script, uri, pin)

    assert "signed ecdsa-sha2-nistp256" in sign(token, "1234")
    assert "signed" in sign(f"{token}&pin-source=env:TOKEN_PIN", "unused")
    for uri, pin, reason in (
        (token, "9999", "the token rejected the PIN"),
        (token.replace("Anna", "Bob"), "1234", ""),
        (token.replace("%02", "%07"), "1234", ""),
        (token.replace("libsofthsm2", "nothing"), "1234", ""),
        (
            f"{token}&pin-source=env:UNSET",
            "1234",
            "environment variable UNSET does not contain a PIN",
        ),
        (f"{token}&pin-source=file:/pin", "1234", "unsupported pin-source"),
    ):
        output = sign(uri, pin)
        assert output.startswith("error: "), output
        assert reason in output
        assert "Traceback" not in output
