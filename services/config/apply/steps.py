"""Steps on a machine: small, in order, each with what a person is told of it."""

from __future__ import annotations

import shlex
from dataclasses import dataclass

from services.config.desired import Filesystem


@dataclass(frozen=True, slots=True)
class Owner:
    """Names or numbers as text. "" is whoever owns what is there, else root."""

    user: str = ""
    group: str = ""


@dataclass(frozen=True, slots=True)
class Write:
    """A file with this content takes the place of whatever is there."""

    path: str
    content: bytes
    mode: int | None = None
    owner: Owner = Owner()
    append: bool = False
    """What is there comes first. For disks that are not mounted while the plan is made."""
    exclusive: bool = False
    """Other content that is there is an error. For the same disks."""

    def __str__(self) -> str:
        return f"write {self.path} ({len(self.content)} bytes)"


@dataclass(frozen=True, slots=True)
class MakeDirectory:
    """A directory with its parents."""

    path: str
    mode: int | None = None
    owner: Owner = Owner()

    def __str__(self) -> str:
        return f"make the directory {self.path}"


@dataclass(frozen=True, slots=True)
class MakeLink:
    """A link takes the place of whatever is there, a directory with content apart."""

    path: str
    target: str
    hard: bool = False
    owner: Owner = Owner()

    def __str__(self) -> str:
        return f"link {self.path} to {self.target}"


@dataclass(frozen=True, slots=True)
class Remove:
    """A file or link goes."""

    path: str

    def __str__(self) -> str:
        return f"remove {self.path}"


@dataclass(frozen=True, slots=True)
class SetHostname:
    """The machine's name, now and at the next starts."""

    name: str

    def __str__(self) -> str:
        return f"call this machine {self.name}"


@dataclass(frozen=True, slots=True)
class Run:
    """A program of the system. `vital`: what follows makes no sense if it fails."""

    argv: tuple[str, ...]
    vital: bool = True
    secret: bool = False
    """Its arguments hold a password hash, and are shown to nobody."""
    text: str = ""
    """What it reads."""
    undo: tuple[str, ...] = ()
    """The command that takes it back."""

    def __str__(self) -> str:
        return f"run {self.argv[0] if self.secret else shlex.join(self.argv)}"


@dataclass(frozen=True, slots=True)
class EnsureFilesystem:
    """A partition that an earlier step made is formatted, unless it holds this file system."""

    wanted: Filesystem

    def __str__(self) -> str:
        return f"have {self.wanted.kind} on {self.wanted.device}"


Step = Write | MakeDirectory | MakeLink | Remove | SetHostname | Run | EnsureFilesystem
