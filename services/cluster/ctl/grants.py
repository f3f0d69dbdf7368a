"""`fleetctl grant`: the keys in etcd that applications on workers may use.

etcd adds permissions up, so a narrow grant never takes anything away from a wider one. For example,
if `/app/` is writable, workers can write to `/app/config/` even if that is granted read-only. The
commands refuse or warn of such overlaps. `grants.covering` returns the wider grant that includes a
prefix, or "" if there is none.
"""

from __future__ import annotations

import sys
from urllib.parse import quote

from services.cluster.ca import grants
from services.cluster.ctl import arguments
from services.fleet.client.api import Client
from services.fleet.ctl.command_table import JSON, NO_LEGEND
from services.fleet.ctl.flags import Arguments
from services.lib.cli.commands import Command, in_package
from services.lib.cli.flags import Flag
from services.lib.cli.values import boolean

COMMANDS = in_package(
    "services.cluster.ctl",
    Command(
        "add",
        "PREFIX",
        "Let every worker read and write the keys that start with PREFIX",
        "grants:add",
        (Flag("read-only", "Let workers only read the keys", boolean),),
    ),
    Command("list", "", "List the granted prefixes", "grants:show", (NO_LEGEND, JSON)),
    Command("revoke", "PREFIX", "Take a grant back; the keys stay", "grants:revoke"),
)


def add(client: Client, flags: Arguments) -> int:
    prefix = arguments.expect(flags, "prefix")
    others = granted(client)
    arguments.call(client, "PUT", _path(prefix), {"readOnly": flags.read_only})
    access = "read" if flags.read_only else "read and write"
    print(f"Workers may {access} the keys that start with {prefix}")
    for other, read_only in others.items():
        is_inside_new_grant = other.startswith(prefix) and other != prefix
        if flags.read_only and not read_only and is_inside_new_grant:
            _warn(f"workers may still write the keys that start with {other}, by another grant")
    return 0


def show(client: Client, flags: Arguments) -> int:
    arguments.expect(flags)
    all_grants = granted(client)
    objects = []
    rows = []
    for prefix, read_only in all_grants.items():
        wider = grants.covering(prefix, all_grants, writable=True) if read_only else ""
        writable_by = {"writableBy": wider} if wider else {}
        objects.append({"prefix": prefix, "readOnly": read_only} | writable_by)
        rows.append([prefix, "read-only" if read_only and not wider else "read-write"])
        if wider:
            _warn(
                f"{prefix} was granted read-only, but the grant of {wider} lets workers write there"
            )
    return arguments.print_list(flags, objects, "PREFIX ACCESS", rows)


def revoke(client: Client, flags: Arguments) -> int:
    prefix = arguments.expect(flags, "prefix")
    arguments.call(client, "DELETE", _path(prefix))
    print(f"Grant of {prefix} revoked")
    if wider := grants.covering(prefix, granted(client)):
        _warn(f"workers can still use these keys, because {wider} is granted")
    return 0


def granted(client: Client) -> dict[str, bool]:
    """Return whether each granted prefix is read-only. Raises ApiError."""
    found = arguments.call(client, "GET", "grants")["grants"]
    return {grant["prefix"]: grant["readOnly"] for grant in found}


def _warn(text: str) -> None:
    print(f"WARNING: {text}", file=sys.stderr)


def _path(prefix: str) -> str:
    return f"grants/{quote(prefix, safe='', errors='surrogateescape')}"
