"""What the commands that change this machine's place in a cluster share."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path

from services.fleet import addresses
from services.fleet.client.errors import FleetError
from services.fleet.ctl.flags import UsageError
from services.lib.errors import StrakeError

say = partial(print, flush=True)
_UNIT_FILE = Path("/usr/lib/systemd/system/fleet-join.service")
"""Exists on a machine of this system, and not on a workstation that only has fleetctl."""


@contextmanager
def reporting(action: str) -> Iterator[None]:
    """Turn every expected error into a FleetError that begins with "Unable to ACTION"."""
    try:
        yield
    except UsageError:
        raise
    except StrakeError as error:
        raise FleetError(f"Unable to {action}: {error.message}", error.hint) from error
    except OSError as error:
        reason = ": ".join(str(part) for part in (error.filename, error.strerror or error) if part)
        raise FleetError(f"Unable to {action}: {reason}") from error


def require_root(machine: str) -> None:
    """Raise StrakeError unless this is root on a machine. `machine` says which it should be."""
    if not _UNIT_FILE.exists():
        raise StrakeError(f"{_UNIT_FILE.name} is missing", f"run this on {machine}")
    if os.geteuid() != 0:
        raise StrakeError("only root can do this", "run the command with sudo")


def hosts(*lists: str) -> tuple[str, ...]:
    """Parse lists of addresses with commas or spaces. Raises UsageError."""
    words = " ".join(lists).replace(",", " ").split()
    try:
        return tuple(dict.fromkeys(map(addresses.parse, words)))
    except addresses.AddressError as error:
        raise UsageError(error.message, error.hint) from None
