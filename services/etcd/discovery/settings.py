"""The flags of the discovery service, and their `DISC_*` environment variables.

`--addr`, `--host` and `--etcd` are those of discovery.etcd.io.
"""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from services.etcd.client.errors import OptionError
from services.etcd.discovery.public_url import is_base_url
from services.etcd.urls import Address, address_of, parse_url
from services.lib.cli import flags
from services.lib.cli.durations import duration
from services.lib.cli.flags import Dialect, Flag, FlagError
from services.lib.cli.help import flag_lines
from services.lib.cli.values import integer

_DEFAULT_CLUSTER = ("http://127.0.0.1:2379",)


@dataclass(frozen=True, slots=True)
class Settings:
    """The validated settings. Each field has the name of its flag."""

    listen: Address
    host: str
    data_dir: Path | None
    etcd: tuple[str, ...]
    token_ttl: int
    """The lifetime of a token in seconds, or 0 for no limit."""
    max_tokens: int
    cert_file: str
    key_file: str
    etcd_cafile: str
    etcd_certfile: str
    etcd_keyfile: str
    etcd_user: str


def _address(raw: str) -> Address:
    if "/" in raw or not raw.rpartition(":")[2].isdigit():
        raise ValueError("expected HOST:PORT or :PORT")
    return address_of(f"http://{raw}")


def _public_url(raw: str) -> str:
    if raw and not is_base_url(raw.rstrip("/")):
        raise ValueError("expected a URL such as https://discovery.example.com, without a query")
    return raw.rstrip("/")


def _client_urls(raw: str) -> tuple[str, ...]:
    if "@" in raw:  # The parser would quote the password in the message of a ValueError.
        raise OptionError("invalid value for --etcd: credentials belong in --etcd-user")
    return tuple(parse_url(url.strip().rstrip("/"))[0] for url in raw.split(",")) if raw else ()


def _directory(raw: str) -> Path | None:
    return Path(raw).absolute() if raw else None


def _seconds(raw: str) -> int:
    return math.ceil(duration(raw))


# fmt: off
_FLAGS = flags.with_variables("DISC_", (
    Flag("listen", "Host and port to listen on; also --addr", _address, ":8087", "a"),
    Flag("addr", "", _address),
    Flag("host", "Prefix of the URLs that /new returns; defaults to the URL that the caller used",
         _public_url, "", "h"),
    Flag("data-dir", "Store the tokens in this directory, and serve v3 discovery too", _directory),
    Flag("etcd", "Store the tokens in the cluster at these comma-separated client URLs, which must "
         f"serve the v2 API. Without --data-dir, the default is {_DEFAULT_CLUSTER[0]}",
         _client_urls, (), "e"),
    Flag("token-ttl", "Time after which a new token expires; 0 keeps it forever", _seconds, "168h"),
    Flag("max-tokens", "Number of tokens at which /new is refused; 0 is unlimited", integer, 10000),
    Flag("cert-file", "Serve TLS with this certificate", default=""),
    Flag("key-file", "Private key for --cert-file", default=""),
    Flag("etcd-cafile", "CA bundle that verifies the cluster", default=""),
    Flag("etcd-certfile", "Client certificate to present to the cluster", default=""),
    Flag("etcd-keyfile", "Private key for --etcd-certfile", default=""),
    Flag("etcd-user", "Credentials for the cluster, as NAME:PASSWORD", default=""),
))
# fmt: on
_USAGE = """\
usage: discovery (--data-dir DIR | --etcd URLS) [flags]

Run an etcd discovery service. GET /new?size=3 returns the URL to pass to etcd --discovery on three
machines.

Flags:
"""


def help_text() -> str:
    """Return the output of --help."""
    return _USAGE + "".join(f"  {line}\n" for line in flag_lines(_FLAGS, 98))


def parse(argv: Sequence[str], environ: Mapping[str, str]) -> Settings:
    """Parse the flags, which take precedence over the variables. Raises OptionError."""
    try:
        parsed = flags.parse(argv, _FLAGS, Dialect(combined=True, arguments=False), environ)
    except FlagError as error:
        raise OptionError(error.message, "run with --help to see the flags") from None
    values = parsed.fields
    addr = values.pop("addr")
    # The flag --addr overrides --listen, but its variable applies only if --listen is not set.
    if addr and (parsed.origins["addr"] == "--addr" or "listen" not in parsed.origins):
        values["listen"] = addr
    _check(values)
    if values["data_dir"] is None:
        values["etcd"] = values["etcd"] or _DEFAULT_CLUSTER
    return Settings(**values)


def _check(values: Mapping[str, Any]) -> None:
    for_cluster = [field for field in values if field.startswith("etcd") and values[field]]
    if values["data_dir"] and for_cluster:
        flag = for_cluster[0].replace("_", "-")
        raise OptionError(
            f"--data-dir and --{flag} are mutually exclusive",
            "the tokens are stored either in a directory or in a cluster",
        )
    if bool(values["cert_file"]) != bool(values["key_file"]):
        raise OptionError("--cert-file and --key-file must be given together")
    if bool(values["etcd_certfile"]) != bool(values["etcd_keyfile"]):
        raise OptionError("--etcd-certfile and --etcd-keyfile must be given together")
    if values["etcd_user"] and ":" not in values["etcd_user"]:
        raise OptionError("--etcd-user must be NAME:PASSWORD", "set it in DISC_ETCD_USER")
