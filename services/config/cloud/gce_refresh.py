"""Applies Google's current metadata to a running machine: SSH keys and local routes.

/usr/lib/strake/watch-gce runs it at boot and after each change. Passthrough load balancers and
alias IP ranges deliver packets with their own destination address, which the machine accepts only
if it has a local route for it.

The routes are on the loopback interface. systemd-networkd does not manage that one, whereas it
removes all foreign routes from the others whenever it restarts.
"""

from __future__ import annotations

import ipaddress
import json
import os
import sys
from collections.abc import Collection, Iterator
from pathlib import Path

from services.config import sources
from services.config.apply.accounts import KeyStore
from services.config.sources import gce
from services.config.sources.client import Client
from services.config.sources.decoding import is_true
from services.lib import files
from services.lib.errors import StrakeError
from services.lib.proc import run

_KEYS = Path(KeyStore("platform").directory, "core")
_OURS = ("table", "local", "dev", "lo", "proto", "66")
"""Selects this program's routes. Google's own agent marks its routes with the same protocol."""
_QUERY_TIMEOUT_S = 30


def update_keys(path: Path, keys: Collection[str], *, prune: bool) -> bool:
    """Store the keys, and return whether they changed. Without `prune`, no key is removed."""
    present = path.read_text(errors="replace").splitlines() if path.exists() else []
    wanted = list(dict.fromkeys(keys if prune else (*present, *keys)))
    if wanted == present:
        return False
    if wanted:
        path.parent.mkdir(parents=True, exist_ok=True)
        files.write(path, "".join(f"{key}\n" for key in wanted).encode(), mode=0o644)
    else:
        path.unlink()
        files.sync_directory(path.parent)
    return True


def route_changes(present: Collection[str], wanted: Collection[str]) -> list[tuple[str, str]]:
    """Return the `ip route` verbs, with their networks, that turn `present` into `wanted`."""
    return [
        *(("add", network) for network in wanted if network not in present),
        *(("delete", network) for network in present if network not in wanted),
    ]


def _present_routes() -> Iterator[str]:
    for family in ("-4", "-6"):
        # It fails if IPv6 is disabled, and then there are no such routes.
        listing = run(["ip", family, "-json", "route", "show", *_OURS], check=False).text
        for route in json.loads(listing.strip() or "[]"):
            yield str(ipaddress.ip_network(route["dst"]))


def _update_routes(wanted: Collection[str]) -> Iterator[str]:
    """Add and delete routes, and yield the problems."""
    for verb, network in route_changes(list(_present_routes()), wanted):
        try:
            run(["ip", "route", verb, "local", network, *_OURS])
            print(f"{'added' if verb == 'add' else 'deleted'} the local route {network}")
        except StrakeError as error:
            yield f"cannot {verb} the local route {network}: {error.message}"


def main() -> int:
    """Query the metadata and apply it. Return 1 if that should be tried again."""
    system = sources.System()
    current = sources.platform(system)
    if current.name != "gce":
        print("this machine is not on Google Compute Engine", file=sys.stderr)
        return 1
    online = sources.network(
        current, system, Client(current.metadata_urls, total_timeout=_QUERY_TIMEOUT_S)
    )
    metadata = sources.local(current, system).merge(online)
    problems = [] if metadata.complete else list(metadata.notes)
    try:
        if update_keys(_KEYS, metadata.keys, prune=metadata.complete):
            print(f"updated the SSH keys of core: the metadata has {len(metadata.keys)}")
    except OSError as error:
        problems.append(f"cannot store the SSH keys: {error}")
    if online.complete:
        # The owner can set IP_ALIASES=no in a drop-in, to get no routes for alias IP ranges.
        aliases = is_true(os.environ.get("IP_ALIASES", "yes"))
        routes = online.local_routes.items()
        problems += _update_routes([net for net, kind in routes if aliases or kind != gce.ALIASES])
    # The prefixes are the journal's priorities: 5 is a notice, and 3 is an error.
    if metadata.complete:
        for note in metadata.notes:
            print(f"<5>{note}")
    for problem in problems:
        print(f"<3>{problem}")
    return 1 if problems else 0


if __name__ == "__main__":
    sys.exit(main())
