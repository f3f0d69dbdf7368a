from __future__ import annotations

import base64
import contextlib
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.harness.programs import programs
from tools.debian import signature, testkit
from tools.debian.errors import SignatureError

TEXT = "Codename: stable\nDate: today\n"


def verify(signed: bytes, *keys: Path) -> str:
    gpgv = (str(programs("resolve") / "gpgv"),)
    return signature.verify(signed, keys, "InRelease", gpgv)


@pytest.fixture(scope="module")
def key(tmp_path_factory: pytest.TempPathFactory) -> Iterator[testkit.Key]:
    with testkit.signing_key(tmp_path_factory.mktemp("key")) as made:
        yield made


@pytest.fixture(scope="module")
def other(tmp_path_factory: pytest.TempPathFactory) -> Iterator[testkit.Key]:
    with testkit.signing_key(tmp_path_factory.mktemp("other"), "Other") as made:
        yield made


def test_returns_the_signed_text(key: testkit.Key) -> None:
    assert verify(testkit.sign(TEXT, key), key.public) == TEXT


def test_one_pinned_key_of_several_is_enough(key: testkit.Key, other: testkit.Key) -> None:
    signed = testkit.sign(TEXT, key)
    assert verify(signed, other.public, key.public) == TEXT


def test_rejects_another_key(key: testkit.Key, other: testkit.Key) -> None:
    with pytest.raises(SignatureError, match=f"not by a key in {key.public.parent}"):
        verify(testkit.sign(TEXT, other), key.public)


def test_rejects_a_changed_text(key: testkit.Key) -> None:
    signed = testkit.sign(TEXT, key).replace(b"today", b"never")
    with pytest.raises(SignatureError, match="does not match the content"):
        verify(signed, key.public)


@pytest.mark.parametrize(
    "signed",
    [b"", TEXT.encode(), b"-----BEGIN PGP SIGNED MESSAGE-----\n\n" + TEXT.encode()],
    ids=["empty", "unsigned", "signature cut off"],
)
def test_rejects_unsigned_files(signed: bytes, key: testkit.Key) -> None:
    with pytest.raises(SignatureError):
        verify(signed, key.public)


@pytest.mark.parametrize("before", [True, False], ids=["before", "after"])
def test_text_outside_the_signature_is_ignored(before: bool, key: testkit.Key) -> None:
    signed, extra = testkit.sign(TEXT, key), b"Codename: evil\n"
    whole = extra + signed if before else signed + extra
    # Newer versions of gpgv reject such a file, which is also safe.
    with contextlib.suppress(SignatureError):
        assert verify(whole, key.public) == TEXT


def test_dearmour_gives_the_packets(tmp_path: Path) -> None:
    path = tmp_path / "key.asc"
    body = base64.b64encode(b"packets").decode()
    begin, end = "-----BEGIN PGP PUBLIC KEY BLOCK-----", "-----END PGP PUBLIC KEY BLOCK-----"
    path.write_text(f"{begin}\nComment: x\n\n{body}\n=AAAA\n{end}\n")
    assert signature.dearmour(path) == b"packets"


def test_dearmour_rejects_other_files(tmp_path: Path) -> None:
    (tmp_path / "key.asc").write_text("no key")
    with pytest.raises(SignatureError, match="not an armoured public key"):
        signature.dearmour(tmp_path / "key.asc")
