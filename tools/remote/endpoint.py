"""The settings for a remote execution server: its URL, credentials and platform properties."""

import ipaddress
import json
import re
from dataclasses import asdict, dataclass
from pathlib import Path
from urllib.parse import urlsplit

from services.lib.cli.durations import duration
from services.lib.text import textfile
from tools.remote.errors import RemoteError

DEFAULT_TIMEOUT_S = 60.0

_URL_HINT = "use grpc://HOST:PORT, or grpcs://HOST:PORT for TLS"


@dataclass(frozen=True, slots=True)
class Endpoint:
    """A remote execution server. It names the files with credentials, and holds no secret.

    Attributes:
        url: `grpc://HOST:PORT[/INSTANCE]`, or the same with `grpcs` for TLS.
        ca_file: the certificates to trust. If it is empty, the public CAs are trusted.
        token_file: the file with a bearer token, or empty.
        properties: platform properties as `NAME=VALUE`, by which a server selects a worker.
        timeout: the seconds to wait for a server that has gone away.
        step_timeout: the seconds that a step may run. With 0, the server's default applies.

    Raises:
        RemoteError: the settings are malformed or contradict each other.
    """

    url: str
    ca_file: str = ""
    token_file: str = ""
    properties: tuple[str, ...] = ()
    timeout: float = DEFAULT_TIMEOUT_S
    step_timeout: float = 0.0

    def __post_init__(self) -> None:
        host = _host(self.url)
        if self.ca_file and not self.tls:
            raise RemoteError(
                f"a CA certificate is set, but {self.url} does not use TLS", "use grpcs://"
            )
        if self.token_file and not self.tls and not is_loopback(host):
            raise RemoteError(f"the token would be sent to {self.url} unencrypted", "use grpcs://")
        for text in self.properties:
            if not re.match(r"[^=]+=", text):
                raise RemoteError(f"the platform property {text!r} is not NAME=VALUE")

    @property
    def tls(self) -> bool:
        """Whether the connection uses TLS."""
        return urlsplit(self.url).scheme == "grpcs"

    @property
    def address(self) -> str:
        """The host and the port."""
        return urlsplit(self.url).netloc

    @property
    def instance(self) -> str:
        """The instance name, which is usually empty."""
        return urlsplit(self.url).path.strip("/")

    def platform(self) -> list[tuple[str, str]]:
        """Return the platform properties in the sorted order that the API requires."""
        pairs = (text.partition("=") for text in self.properties)
        return sorted({(name, value) for name, _, value in pairs})

    def dump(self) -> str:
        """Return the settings as JSON, for `load`."""
        return json.dumps(asdict(self), sort_keys=True)

    @classmethod
    def load(cls, text: str) -> Endpoint:
        """Return the settings that `dump` wrote."""
        raw = json.loads(text)
        return cls(**{**raw, "properties": tuple(raw["properties"])})


def _host(url: str) -> str:
    if "@" in url:  # Do not repeat the URL, which may contain a password.
        raise RemoteError("the remote URL must not contain credentials", "use --remote-token-file")
    try:
        parts = urlsplit(url)
        plain = not re.search(r"[\s?#]", url)
        if plain and parts.scheme in ("grpc", "grpcs") and parts.hostname and parts.port:
            return parts.hostname
    except ValueError:
        pass
    raise RemoteError(f"{url!r} is not the URL of a remote execution server", _URL_HINT)


def parse_step_timeout(text: str) -> float:
    """Return the seconds of `--remote-step-timeout`, or 0 if it is not set. Raises RemoteError."""
    try:
        return duration(text, bare_seconds=True) if text else 0.0
    except ValueError as error:
        raise RemoteError(f"{text!r} is not a valid --remote-step-timeout", str(error)) from error


def is_loopback(host: str) -> bool:
    """Return whether a host name or IP address can only mean this host."""
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"


def read_token(path: Path) -> str:
    """Return the bearer token in a file.

    Raises:
        RemoteError: the file is unreadable, or does not hold exactly one token.
    """
    token = textfile.read(path, RemoteError).strip()
    if not re.fullmatch(r"[!-~]+", token):
        raise RemoteError(f"{path} does not contain a token", "it must hold one word of ASCII text")
    return token
