"""How a program on the same machine reaches an etcd server, judging by the server's settings."""

from __future__ import annotations

import binascii
import os
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from services.etcd.client.errors import OptionError
from services.etcd.client.options import legacy, sources
from services.lib.certificates import der
from services.lib.cli.flags import Dialect
from services.lib.cli.values import words

DEFAULT_URL = "http://127.0.0.1:2379"
DATA_DIRECTORY = "/var/lib/etcd"
"""Where `etcd.service` keeps its data."""

_LOOPBACK = re.compile(r"//(127\.[\d.]+|localhost|\[::1\])(:|/|$)")
_HOST = re.compile(r"(?<=//)(\[[^\]]*\]|[^:/]*)")
_CERTIFICATES = ("client-", "", "peer-client-", "peer-")
"""The prefixes of the certificate settings, in order of preference for a client."""
# The DER tag of a certificate's extensions, and the encodings of two object IDs.
_EXTENSIONS = 0xA3
_EXTENDED_KEY_USAGE = bytes.fromhex("551d25")
_CLIENT_AUTH = bytes.fromhex("2b06010505070302")


@dataclass(frozen=True, slots=True)
class LocalEtcd:
    """The settings of a member or a proxy, unparsed, by the names of their flags."""

    options: Mapping[str, str]

    @classmethod
    def read(cls, arguments: Sequence[str], environ: Mapping[str, str]) -> LocalEtcd:
        """Read a command line and its environment, and any config file that they name.

        Nothing is rejected, because the command may be a wrapper with flags of its own.
        """
        # The empty word at the end is the value of a last flag that has none.
        argv = [*(word for word in arguments if word != "--"), ""]
        # An unknown flag counts as an argument, and is ignored.
        dialect = Dialect(unknown_after=0, extra_dashes=True)
        try:
            given, _ = legacy.translate(sources.read(argv, environ, legacy.FLAGS, dialect))
            if "config-file" in given:
                given, _ = sources.read_file(Path(given["config-file"].text.strip("\"'")))
        except OptionError:
            given = {}  # The server cannot start either, and says why.
        return cls(
            {name: setting.text.strip("\"'") for name, setting in given.items() if setting.text}
        )

    @property
    def data_directory(self) -> Path:
        return Path(self.options.get("data-dir", DATA_DIRECTORY))

    @property
    def client_urls(self) -> tuple[str, ...]:
        """The URLs at which it serves clients, best first."""
        listening = [
            url.replace("//0.0.0.0", "//127.0.0.1").replace("//[::]", "//[::1]")
            for url in words(self.options.get("listen-client-urls", DEFAULT_URL))
        ]
        # Loopback without TLS needs no certificate, so it comes first. The advertised URLs follow,
        # because the server's certificate is valid for them, but may not be for the listen URLs.
        plain = [url for url in listening if url.startswith("http:") and _LOOPBACK.search(url)]
        advertised = words(self.options.get("advertise-client-urls", ""))
        return tuple(dict.fromkeys((*plain, *advertised, *listening)))

    @property
    def cluster_urls(self) -> tuple[str, ...]:
        """The hosts of the initial members, with this member's client scheme and port."""
        advertised = words(self.options.get("advertise-client-urls", ""))
        entries = words(self.options.get("initial-cluster", "")) if advertised else ()
        hosts = (_HOST.search(entry) for entry in entries if not _LOOPBACK.search(entry))
        return tuple(_HOST.sub(host[0], advertised[0], count=1) for host in hosts if host)

    @property
    def uses_tls(self) -> bool:
        return any(url.startswith(("https:", "unixs:")) for url in self.client_urls)

    @property
    def ca_file(self) -> str:
        """The cluster's CA. Without client authentication, only the peer settings name it."""
        return self.options.get("trusted-ca-file", self.options.get("peer-trusted-ca-file", ""))

    @property
    def is_self_signed(self) -> bool:
        """Whether it generates its certificate, which no CA can then verify."""
        generates = self.options.get("auto-tls", "").lower() in ("1", "t", "true")
        return generates and "cert-file" not in self.options

    def client_certificate(self) -> tuple[str, str]:
        """Return the files of a certificate and key that a client may present, or empty strings."""
        for prefix in _CERTIFICATES:
            if (file := self.options.get(f"{prefix}cert-file")) and allows_client_use(Path(file)):
                return file, self.options.get(f"{prefix}key-file", "")
        return "", ""

    def is_proxy(self) -> bool:
        """Return whether it is a proxy, by its settings or because the cluster was full.

        A member's data takes precedence over both, as it does in the server.
        """
        if os.path.exists(self.data_directory / "member" / "identity"):
            return False
        is_set = self.options.get("proxy", "off").lower() not in ("off", "false")
        return is_set or os.path.exists(self.data_directory / "proxy" / "cluster")

    def has_data(self) -> bool:
        """Return whether it has ever run. A directory that cannot be read counts as used."""
        try:
            return bool(os.listdir(self.data_directory))
        except OSError as error:
            return isinstance(error, PermissionError)


def allows_client_use(path: Path) -> bool:
    """Return False for a certificate that is restricted to other uses, such as a server's.

    This reads the DER encoding (RFC 5280, 4.2.1.12), because `cryptography` is slow to load.
    """
    try:
        pem = path.read_bytes().partition(b"-----BEGIN CERTIFICATE-----")[2].partition(b"-----")[0]
        certificate = der.split(binascii.a2b_base64(pem))[0]
        signed_part = der.split(certificate)[0]
        fields = der.elements(signed_part)
    except (OSError, ValueError):
        return True
    extensions = der.split(dict(fields).get(_EXTENSIONS, b""))[0]
    for _, extension in der.elements(extensions):
        # An extension is its object ID, an optional flag `critical`, and its value.
        parts = [content for _, content in der.elements(extension)]
        if parts[:1] == [_EXTENDED_KEY_USAGE]:
            uses = der.split(parts[-1])[0]
            return any(use == _CLIENT_AUTH for _, use in der.elements(uses))
    return True
