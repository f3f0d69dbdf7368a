"""Where a repository is read from, and with which certificates.

This follows containers-registries.conf(5), version 2, and containers-certs.d(5).

For example, registries.conf has a `[[registry]]` table with the prefix `registry.example.com/os`
and a mirror at `mirror.lan/cache`. The repository `registry.example.com/os/updates` is then read
from `mirror.lan/cache/updates` first, and from its own registry second. If several prefixes match,
the longest one applies.
"""

from __future__ import annotations

import os
import ssl
import tomllib
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

from services.lib.http.tls import client_context
from services.lib.oci import reference as references
from services.lib.oci.reference import OciError, Reference
from services.lib.text import textfile


@dataclass(frozen=True, slots=True)
class Places:
    """The directories of podman's settings. `auth_file` replaces the search for auth.json."""

    etc: Path = Path("/etc")
    run: Path = Path("/run")
    home: Path = field(default_factory=lambda: Path(os.path.expanduser("~")))
    environment: Mapping[str, str] = field(default_factory=lambda: os.environ, repr=False)
    auth_file: str = ""

    @property
    def user_config(self) -> Path:
        """The user's directory of podman's settings."""
        return Path(self.environment.get("XDG_CONFIG_HOME") or self.home / ".config", "containers")


@dataclass(frozen=True, slots=True)
class Endpoint:
    """A repository to try. With `insecure`, it needs no TLS and no valid certificate."""

    reference: Reference
    insecure: bool = False


def endpoints(wanted: Reference, places: Places, *, push: bool = False) -> list[Endpoint]:
    """Return the mirrors of a repository, and then the repository itself. A push has no mirrors.

    Raises:
        OciError: registries.conf is malformed, or blocks the registry.
    """
    tables = _tables(places)
    prefixes = [prefix for prefix in tables if _matched(prefix, wanted)]
    if not prefixes:
        return [Endpoint(wanted)]
    prefix = max(prefixes, key=len)
    path, table = tables[prefix]
    if table.get("blocked"):
        raise OciError(
            f"{wanted} is blocked in {path}", "remove `blocked`, or use another registry"
        )
    if push:
        return [Endpoint(wanted, table.get("insecure") is True)]
    rest = wanted.repository.removeprefix(_matched(prefix, wanted))
    # The repository is read by its tag, so mirrors that serve only digests are left out.
    mirrors = [] if table.get("mirror-by-digest-only") else table.get("mirror", [])
    try:
        return [
            Endpoint(_moved(wanted, entry.get("location"), rest), entry.get("insecure") is True)
            for entry in (*mirrors, table)
            if entry.get("pull-from-mirror") != "digest-only"
        ]
    except (OciError, AttributeError, TypeError) as error:
        raise OciError(f"{path}: the entry for {prefix} has an invalid location") from error


def tls_context(endpoint: Endpoint, places: Places) -> ssl.SSLContext:
    """Return a context with the system's CAs, and the CAs and client certificate in certs.d.

    Raises:
        OciError: one of those files is not valid.
    """
    context = client_context()
    if endpoint.insecure:
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
    parents = (places.user_config, places.etc / "containers", places.etc / "docker")
    folders = (parent / "certs.d" / endpoint.reference.host for parent in parents)
    folder = next(filter(os.path.isdir, folders), None)
    files = sorted(folder.glob("*")) if folder else []
    for path in files:
        try:
            if path.suffix == ".crt":
                context.load_verify_locations(path)
            elif path.suffix == ".cert":
                context.load_cert_chain(path, path.with_suffix(".key"), password="")
        except OSError as error:
            raise OciError(
                f"{path} cannot be loaded: {error.strerror}",
                "a CA is NAME.crt, and a client certificate is NAME.cert with NAME.key, all in PEM",
            ) from error
    return context


def settings(places: Places) -> Iterator[tuple[Path, dict[str, Any]]]:
    """Yield registries.conf and its drop-ins, in order of increasing precedence.

    If the user has a registries.conf, the system's file and drop-ins are not read at all.
    """
    system = places.etc / "containers"
    own = places.user_config
    folders = [own] if os.path.exists(own / "registries.conf") else [system, own]
    drop_ins = (
        path
        for folder in folders
        if os.path.isdir(folder)
        for path in sorted(folder.glob("registries.conf.d/*.conf"))
    )
    for path in filter(os.path.exists, (folders[0] / "registries.conf", *drop_ins)):
        try:
            yield path, tomllib.loads(textfile.read(path, OciError))
        except tomllib.TOMLDecodeError as error:
            raise OciError(f"{path} is not valid TOML: {error}", "correct the file") from error


def _tables(places: Places) -> dict[str, tuple[Path, dict[str, Any]]]:
    """Return each `[[registry]]` table with its file, by prefix.

    If two files have a table for the same prefix, that of the later file is used.
    """
    tables = {}
    for path, document in settings(places):
        try:
            for table in document.get("registry", ()):
                tables[(table.get("prefix") or table["location"]).rstrip("/")] = path, table
        except (KeyError, AttributeError, TypeError) as error:
            raise OciError(f"{path}: each [[registry]] needs a prefix or a location") from error
    return tables


def _matched(prefix: str, wanted: Reference) -> str:
    """Return the start of the repository's name that a prefix covers, or "".

    `example.com/os` covers `example.com/os/updates`, but not `example.com/os2`. A wildcard such as
    `*.example.com` covers the host of `eu.example.com/os`.
    """
    if prefix.startswith("*."):
        return wanted.host if wanted.host.partition(":")[0].endswith(prefix[1:]) else ""
    return prefix if f"{wanted.repository}/".startswith(f"{prefix}/") else ""


def _moved(wanted: Reference, location: str | None, rest: str) -> Reference:
    """Return `wanted` with `location` in place of the prefix that matched.

    `rest` is the part of the name after that prefix, such as `/updates`. `plain`, the choice of
    HTTP without TLS, is kept only if the host stays the same.
    """
    if not location:
        return wanted
    moved = references.parse(f"oci://{location.rstrip('/')}{rest}")
    return replace(moved, tag=wanted.tag, plain=wanted.plain and moved.host == wanted.host)
