"""The files in the state directory that record unfinished and past changes of a machine's role.

The script `fleet-joined` reads them too. An older release ignores them.
"""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum
from pathlib import Path

from services.lib import files
from services.lib.machine.identity import Paths


class Stage(StrEnum):
    """Why a machine has no confirmed place in the cluster."""

    FOUNDER = "founder"
    """It is one of the members that are starting a new cluster."""
    NEW = "new"
    """It is being added to a running cluster as a member."""
    AGAIN = "again"
    """The cluster has admitted it before, so fleetd may run during the join.

    Examples are a member that has lost etcd's data, and a worker that is being made a member.
    """


@dataclass(frozen=True, slots=True)
class Marker:
    """A file with one word. The methods raise OSError."""

    name: str

    def path(self, paths: Paths) -> Path:
        return paths.directory / self.name

    def get(self, paths: Paths) -> str:
        """Return the word, or "" if the file does not exist."""
        try:
            return self.path(paths).read_text().strip()
        except FileNotFoundError:
            return ""

    def set(self, paths: Paths, word: str = "yes") -> None:
        paths.directory.mkdir(parents=True, exist_ok=True)
        files.write(self.path(paths), f"{word}\n".encode(), mode=0o644)

    def clear(self, paths: Paths) -> None:
        if self.path(paths).exists():
            self.path(paths).unlink()
            files.sync_directory(paths.directory)


JOINING = Marker("joining")
"""A join is unfinished. The word is its `Stage`."""
HAD_DATA = Marker("had-data")
"""etcd has run here as a member, so it must not start without its data."""
REGISTERED = Marker("registered")
"""The address that this machine has registered with the discovery service of a new cluster."""
WANTED_ROLE = Marker("wanted-role")
"""The role that an administrator has ordered, until the machine has it."""
OVERRIDES_SEED = Marker("overrides-seed")
"""A command has changed the machine's role or cluster, so its seed no longer applies.

The *seed* is the file from the machine's config that says which cluster to join, and in which role.
"""
LEFT = Marker("left")
"""The machine has left its cluster, and must not join again by itself."""
CLONE = Marker("clone")
"""This machine is a copy of a running member, and stays out. The word is that member's address."""
