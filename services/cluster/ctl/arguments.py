"""Arguments and output that the commands of a secure cluster share."""

from __future__ import annotations

import json
import math
import re
from collections.abc import Sequence
from pathlib import Path

from services.cluster.setup import lifetimes
from services.fleet.client.api import Client, Json
from services.fleet.client.errors import ApiError, FleetError
from services.fleet.ctl.flags import Arguments, UsageError
from services.lib.cli.flags import Flag
from services.lib.cli.table import table_lines
from services.lib.cli.values import boolean
from services.lib.errors import StrakeError
from services.lib.text import textfile

CONFIG_FLAGS = (
    Flag("butane", "Print a Butane file instead of a cloud-config", boolean),
    Flag(
        "ssh-key",
        "Authorize the public keys in this file for the user core",
        repeated=True,
    ),
)
_WAIT_S = 60.0
"""A member may have to start a process for signing, or to wait for an election."""


def call(client: Client, method: str, path: str, body: Json | None = None) -> Json:
    """Call a route below `cluster/`. Raises ApiError."""
    try:
        return client.call(method, f"cluster/{path}", body, wait=_WAIT_S)
    except ApiError as error:
        # A route's own 404 has a hint. One without means that the server lacks the route.
        if error.code == 404 and not error.hint:
            hint = "this command is for clusters that were made with `cluster init`"
            raise ApiError("This is not a secure cluster", error.code, hint) from error
        raise


def expect(flags: Arguments, what: str = "") -> str:
    """Return the command's only argument, which messages call `what`. Raises UsageError.

    Without `what`, check that the command has no arguments, and return "".
    """
    expected_count = 1 if what else 0
    if len(flags.args) != expected_count or "" in flags.args:
        raise UsageError(f"expected one {what}" if what else "this command takes no arguments")
    return str(flags.args[0]) if what else ""


def seconds(text: str, flag: str) -> int:
    """Parse a duration such as `30m`, `1h30m` or `7d`. Raises UsageError."""
    try:
        return math.ceil(lifetimes.parse(text))
    except StrakeError as error:
        raise UsageError(f"{flag}: {error.message}") from None


def read_file(name: str) -> str:
    """Raises FleetError."""
    return textfile.read(Path(name).expanduser(), FleetError)


def ssh_keys(flags: Arguments) -> list[str]:
    """Return the keys of `--ssh-key`. Raises FleetError."""
    keys = []
    for name in flags.ssh_key:
        lines = [line.strip() for line in read_file(name).splitlines()]
        entries = [line for line in lines if line and not line.startswith("#")]
        # A key looks like `ssh-ed25519 AAAA...`, and may have options before it.
        are_keys = all(re.search(r"(^| )(ssh|ecdsa|sk)-\S+ +AAAA", line) for line in entries)
        if not entries or not are_keys:
            raise FleetError(f"{name} is not a file of public SSH keys")
        keys += entries
    return keys


def print_list(
    flags: Arguments, objects: Sequence[Json], legend: str, rows: Sequence[Sequence[object]]
) -> int:
    """Print `objects` with `--json`, and otherwise `rows` as a table."""
    if flags.json:
        print(json.dumps(objects, indent=2))
    else:
        cells = [["-" if cell in (None, "") else str(cell) for cell in row] for row in rows]
        for line in table_lines(cells if flags.no_legend else [legend.split(), *cells], tabs=True):
            print(line)
    return 0
