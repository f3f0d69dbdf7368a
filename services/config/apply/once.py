"""The markers of actions that are done once per instance, as in cloud-init.

A cloud-config is applied on every boot, but appending to a file, setting a password and `runcmd`
must not be repeated. A marker is a JSON list with one entry for each time that its action was done.
"""

from __future__ import annotations

import hashlib
import json
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from services.config.apply.steps import Marker
from services.config.desired import Instance
from services.config.machine import MachineView

DIRECTORY = "/var/lib/strake/config/once"
VOLATILE_DIRECTORY = "/run/strake/config/once"
"""The markers of files that do not survive a reboot either."""


class Entry(NamedTuple):
    """The instance ID, or "" if there was none, and the fingerprint of what was done."""

    instance_id: str
    fingerprint: str

    def matches(self, other: Entry) -> bool:
        """Return whether both are the same action. An unknown ID may be any instance."""
        is_unknown = not self.instance_id or not other.instance_id
        same_instance = is_unknown or self.instance_id == other.instance_id
        return same_instance and self.fingerprint == other.fingerprint


def fingerprint(parts: Iterable[bytes | str], instance: Instance) -> str:
    """Return a digest of `parts` that stays the same if the instance's IP addresses change."""
    digest = hashlib.sha256()
    for part in parts:
        data = part.encode(errors="replace") if isinstance(part, str) else part
        for address in sorted(instance.addresses, key=len, reverse=True):
            data = data.replace(address.encode(), b"")
        digest.update(hashlib.sha256(data).digest())
    return digest.hexdigest()


def path_of(kind: str, subject: str, directory: str = DIRECTORY) -> str:
    """Return the path of the marker for an action on `subject`, such as a file or a user."""
    return f"{directory}/{kind}-{fingerprint([subject], Instance())[:32]}"


def history(machine: MachineView, path: str) -> list[Entry]:
    """Return a marker's entries. A damaged marker counts as one unknown action."""
    if machine.node(path) is None:
        return []
    try:
        entries = [Entry(*map(str, entry)) for entry in json.loads(machine.content(path))]
    except (ValueError, TypeError):
        entries = []
    return entries or [Entry("", "")]


def is_done(machine: MachineView, path: str, entry: Entry) -> bool:
    """Return whether `entry` is the last action that the marker records."""
    entries = history(machine, path)
    return bool(entries) and entries[-1].matches(entry)


def marker(path: str, entries: Sequence[Entry]) -> Marker:
    return Marker(path, (json.dumps(entries) + "\n").encode())
