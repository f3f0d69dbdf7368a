"""The layout of the system CA store in /etc/ssl/certs, as update-ca-certificates(8) defines it.

The store has a bundle of all trusted certificates, a NAME.pem symlink to each certificate file, and
OpenSSL's subject hash symlinks. The image build and the machines both use this module, so a machine
without changes computes exactly the store that its image ships.

In the bundle, a comment before each certificate names its source. RFC 7468 allows such text. A
certificate without the comment was therefore added by someone else.
"""

from __future__ import annotations

import base64
import hashlib
import os
import re
import ssl
import tempfile
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path, PurePosixPath
from urllib.parse import quote, unquote

from services.lib.certificates.der import split
from services.lib.errors import StrakeError
from services.lib.proc import run
from services.lib.text import textfile

SHIPPED = "/usr/share/ca-certificates"
STORE = "/etc/ssl/certs"
BUNDLE = f"{STORE}/ca-certificates.crt"
SELECTION = "/etc/ca-certificates.conf"
STORE_SUFFIXES = (".pem", ".crt", ".cer")
"""Files in `STORE` with these suffixes are trusted. `openssl rehash` reads the same ones."""

_BEGIN = re.compile(rb"-----BEGIN (?:TRUSTED |X509 )?CERTIFICATE-----")
_BLOCK = re.compile(
    rb"(?:# Source: (\S+)\n)?-----BEGIN (TRUSTED |X509 |)CERTIFICATE-----"
    rb"([A-Za-z0-9+/=\s]*)-----END \2CERTIFICATE-----"
)
_DER_SEQUENCE = b"\x30\x82"
"""How a DER certificate begins: the tag of a SEQUENCE, and the mark of a two-byte length."""


class CertificateError(StrakeError):
    """A file does not contain valid certificates."""


@dataclass(frozen=True, slots=True)
class Certificate:
    """An X.509 certificate. In OpenSSL's "trusted" form, trust settings follow it in `der`."""

    der: bytes
    trusted_form: bool = False

    @property
    def fingerprint(self) -> str:
        return hashlib.sha256(self._certificate).hexdigest()

    @property
    def _certificate(self) -> bytes:
        _, trust_settings = split(self.der)
        return self.der.removesuffix(trust_settings)

    def is_valid(self) -> bool:
        """Return whether OpenSSL reads it. One that it cannot read makes a whole bundle useless."""
        try:
            ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).load_verify_locations(cadata=self._certificate)
        except (ssl.SSLError, ValueError):
            return False
        return True

    def pem(self) -> bytes:
        kind = b"TRUSTED CERTIFICATE" if self.trusted_form else b"CERTIFICATE"
        text = base64.b64encode(self.der)
        body = b"".join(text[at : at + 64] + b"\n" for at in range(0, len(text), 64))
        return b"-----BEGIN %s-----\n%s-----END %s-----\n" % (kind, body, kind)


@dataclass(frozen=True, slots=True)
class Source:
    """A file of certificates: its absolute path, its content, and the certificates to trust."""

    path: str
    content: bytes
    certificates: tuple[Certificate, ...]


def parse(path: str, content: bytes) -> Source:
    """Read a PEM or DER file. PEM blocks of other kinds, such as private keys, are skipped.

    Raises:
        CertificateError: the file is neither PEM nor DER, or a certificate in it is damaged.
    """
    certificates: tuple[Certificate, ...]
    if content.startswith(_DER_SEQUENCE):
        certificates = (Certificate(content),)
        complete = True
    elif b"-----BEGIN " in content:
        certificates = tuple(certificate for _, certificate in read_bundle(content))
        complete = len(certificates) == len(_BEGIN.findall(content))
    else:
        textfile.decode(content, path, CertificateError)  # This names a wrong encoding.
        certificates = ()
        complete = False
    if not complete or not all(certificate.is_valid() for certificate in certificates):
        raise CertificateError(f"{path} is not a valid certificate in PEM or DER format")
    return Source(path, content, certificates)


def read_bundle(content: bytes) -> Iterator[tuple[str, Certificate]]:
    """Yield each certificate with the path of its source, which is empty if no comment names it."""
    for source, kind, body in _BLOCK.findall(content):
        try:
            der = base64.b64decode(body)
        except ValueError:
            continue
        yield unquote(source, errors="surrogateescape"), Certificate(der, kind == b"TRUSTED ")


def bundle(sources: Iterable[Source]) -> bytes:
    """Return the bundle. It is ASCII, and has each certificate once."""
    blocks: dict[str, bytes] = {}
    for source in sources:
        comment = f"# Source: {quote(os.fsencode(source.path))}\n".encode()
        for certificate in source.certificates:
            blocks.setdefault(certificate.fingerprint, comment + certificate.pem())
    return b"".join(blocks.values())


def link_name(path: str) -> str:
    """Return the name of the symlink to a certificate file, as Debian spells it."""
    return PurePosixPath(path).stem.translate(str.maketrans(" ,()", "__==")) + ".pem"


def links(sources: Iterable[Source], taken: Collection[str] = ()) -> dict[str, str]:
    """Return the targets of the store's symlinks by name, avoiding the names in `taken`.

    A source outside `STORE` gets a NAME.pem link. Every source gets the subject hash links, such as
    `4042bcee.0`, which lead to its name in `STORE`.

    Raises:
        ProgramError: openssl failed.
    """
    targets: dict[str, str] = {}
    contents: dict[str, bytes] = {}
    for source in sources:
        directory, _, name = source.path.rpartition("/")
        if directory != STORE:
            name = link_name(source.path)
            stem = name.removesuffix(".pem")
            number = 1
            while name in targets or name in taken:
                number += 1
                name = f"{stem}-{number}.pem"
            targets[name] = source.path
        contents[name] = source.content
    return targets | _hash_links(contents)


def _hash_links(contents: Mapping[str, bytes]) -> dict[str, str]:
    with tempfile.TemporaryDirectory() as scratch:
        for name, content in contents.items():
            Path(scratch, name).write_bytes(content)
        run(["openssl", "rehash", scratch])
        entries = sorted(Path(scratch).iterdir())
        return {entry.name: os.readlink(entry) for entry in entries if entry.is_symlink()}
