"""The settings and defaults of etcd 0.4 and etcd 2, which configs written for CoreOS rely on.

The image's `/usr/bin/etcd` selects this parser with `ETCD_LEGACY_SETTINGS=true`. Translating when
the server starts, instead of when a config is applied, covers every config format and any unit. It
also leaves nothing in /etc that an older release would have to understand.
"""

from __future__ import annotations

import platform
import re
import socket
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import replace

from services.etcd.client.options import sources
from services.etcd.client.options.sources import ParsedFlags, Setting, Settings
from services.etcd.client.options.table import BY_NAME
from services.lib.cli.flags import Flag, with_variables
from services.lib.systemd import machine_id

LEGACY_PORT = 4001
"""The client port of etcd 0.4."""

_SWITCHES = "debug snapshot v vv vvv verbose very-verbose very-very-verbose".split()
_WITH_VALUE = """addr bind-addr peer-addr peer-bind-addr ca-file peer-ca-file snapshotcount
    cluster-active-size cluster-remove-delay cluster-sync-interval graphite-host http-read-timeout
    http-write-timeout log-package-levels max-result-buffer max-retry-attempts peer-election-timeout
    peer-heartbeat-interval peers peers-file retry-interval trace""".split()
FLAGS = with_variables(
    "ETCD_", (*(Flag(name, alone="true") for name in _SWITCHES), *map(Flag, _WITH_VALUE))
)
_ADDRESS = re.compile(r"(?:(https?)://)?([\w.-]*|\[[\da-fA-F:.]+\])(?::([0-9]{1,5}))?", re.ASCII)
_COVERS_LOCAL_PORT = re.compile(r"http://(0\.0\.0\.0|\[::\]|127\.0\.0\.1|localhost):2379")
_SIDES = (
    ("", "advertise-client-urls", "listen-client-urls", "127.0.0.1:4001"),
    ("peer-", "initial-advertise-peer-urls", "listen-peer-urls", "127.0.0.1:7001"),
)
"""One row for the client settings, and one for the peer settings.

In etcd 0.4, `addr` is the address to advertise, and `bind-addr` is the one to listen on. A row has
the prefix of these two names, the flag that replaces each of them, and the default of `addr`.
"""


def parse(argv: Sequence[str], environ: Mapping[str, str]) -> ParsedFlags:
    """Parse the settings like `sources.parse`, but also accept the old ones. Raises OptionError.

    A current setting takes precedence over the old one that it replaces. Old settings that have no
    effect are added to `unknown`, so that the server names them in its log.
    """
    if argv and argv[-1].startswith("-") and argv[-1].lstrip("-") in _WITH_VALUE:
        argv = [*argv, ""]  # systemd drops a variable that is empty
    given, unused = translate(sources.read(argv, environ, FLAGS))
    parsed = sources.convert(given)
    if parsed.wants_help or parsed.wants_version:
        return parsed
    return replace(_with_defaults(parsed), unknown=(*parsed.unknown, *unused))


def translate(given: Settings) -> tuple[Settings, list[str]]:
    """Replace the old settings with current ones, and also return those that have no effect."""
    old_names = [flag.name for flag in FLAGS]
    old = {name: given[name].text for name in old_names if name in given and given[name].text}
    current = {name: setting for name, setting in given.items() if name not in old_names}
    new, unused = _translate(old, set(current))
    return current | {name: Setting(text, BY_NAME[name].env) for name, text in new.items()}, unused


def _translate(old: Mapping[str, str], current: set[str]) -> tuple[dict[str, str], list[str]]:
    """Return the flags that replace old settings, and the old settings that have no effect."""
    new: dict[str, str] = {}
    used = set()

    def use(source: str, flag: str, value: str) -> None:
        """Set `flag` on behalf of the old setting `source`, unless the flag has a value already."""
        if source in old and value and flag not in current and flag not in new:
            new[flag] = value
            used.add(source)

    for side, advertise, listen, default in _SIDES:
        has_tls = f"{side}cert-file" in current
        addr = f"{side}addr"
        bind = f"{side}bind-addr"
        # With only `bind-addr`, the member advertises the default of `addr`.
        fallback = default if bind in old else ""
        advertised = _url(old.get(addr, fallback), has_tls)
        use(addr if addr in old else bind, advertise, advertised)
        if advertised:
            port = advertised.rpartition(":")[2]
            bound = _url(old.get(bind, ""), has_tls, default_host="0.0.0.0", default_port=port)
            use(bind, listen, bound)
            # This takes effect only if `bind-addr` has not just set the flag.
            on_all_interfaces = re.sub(r"//.*:", f"//{_any_address(advertised)}:", advertised)
            use(addr, listen, on_all_interfaces)
        if has_tls:
            use(f"{side}ca-file", f"{side}trusted-ca-file", old.get(f"{side}ca-file", ""))
    url = new.get("listen-client-urls", "")
    if url.startswith("http:") and not _COVERS_LOCAL_PORT.fullmatch(url):
        new["listen-client-urls"] += ",http://localhost:2379"  # for fleet, locksmith and etcdctl
    use("snapshotcount", "snapshot-count", old.get("snapshotcount", ""))
    if old.get("debug", "").lower() in ("1", "t", "true"):
        use("debug", "log-level", "debug")
    return new, [name for name in old if name not in used]


def _url(address: str, has_tls: bool, default_host: str = "", default_port: str = "") -> str:
    """Convert `HOST:PORT` to a URL. Return "" if it is malformed or incomplete."""
    match = _ADDRESS.fullmatch(address)
    if not address or match is None:
        return ""
    scheme = match[1] or ("https" if has_tls else "http")
    host = match[2] or default_host
    port = match[3] or default_port
    return f"{scheme}://{host}:{port}" if host and port else ""


def _any_address(url: str) -> str:
    """Return the wildcard address of a URL's family. `addr` alone listens on all interfaces."""
    return "[::]" if "[" in url else "0.0.0.0"


def _with_defaults(parsed: ParsedFlags) -> ParsedFlags:
    values = dict(parsed.values)
    if "enable_v2" not in parsed.given:
        values["enable_v2"] = True
    if values["enable_v2"] and "listen_client_urls" not in parsed.given and _is_free(LEGACY_PORT):
        values["listen_client_urls"] += (f"http://localhost:{LEGACY_PORT}",)
    if values["discovery"] and values["name"] in _shared_names():
        # Machines that share a config and have no host name need different member names.
        values["name"] = machine_id.find() or values["name"]
    return replace(parsed, values=values)


def _shared_names() -> set[str]:
    """Return the member names that machines have if they were given no host name."""
    names = {"default", "localhost"}
    with suppress(OSError, KeyError):
        names.add(platform.freedesktop_os_release()["DEFAULT_HOSTNAME"])
    return names


def _is_free(port: int) -> bool:
    """Return whether the port is unused. A port that nobody asked for must not stop the member."""
    try:
        socket.create_server(("127.0.0.1", port)).close()
    except OSError:
        return False
    return True
