"""The one desired state behind all formats: what shall be on a machine, in no order of steps.

Names of paths are absolute and cleaned ("/etc/x", no ".."). Where a field may be None, None leaves
the machine's own value alone.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum


@dataclass(frozen=True, slots=True)
class Transport:
    """How content is fetched, where a text says so."""

    proxies: tuple[tuple[str, str], ...] = ()
    """Addresses for `http` and `https`, and for `no` what is asked without, as in `no_proxy`."""
    authorities: str = ""
    """Certificates (PEM) that are trusted beside the system's."""
    timeout_s: int | None = None
    """Of one answer; 0 waits for ever."""


@dataclass(frozen=True, slots=True)
class Remote:
    """Content that is fetched before anything is written."""

    url: str
    compression: str = ""
    """"gzip" or nothing."""
    digest: str = ""
    """`sha512-…` or `sha256-…` of the content, after it is unpacked."""
    headers: tuple[tuple[str, str], ...] = ()
    transport: Transport = Transport()


@dataclass(frozen=True, slots=True)
class File:
    """A file. `user` and `group` are names or numbers as text; "" is root, or what is there."""

    path: str
    content: bytes | Remote = b""
    mode: int | None = None
    """None: 0644, or what is there."""
    user: str = ""
    group: str = ""
    overwrite: bool = True
    """Whether another content that is there may go; if not, it is an error."""
    append: tuple[bytes | Remote, ...] = ()
    """Comes after `content`, or after what is there where `keep` is set."""
    keep: bool = False
    """The present content is the beginning; `content` does not count."""


@dataclass(frozen=True, slots=True)
class Directory:
    """A directory; its parents are made with 0755."""

    path: str
    mode: int | None = None
    user: str = ""
    group: str = ""
    overwrite: bool = False


@dataclass(frozen=True, slots=True)
class Link:
    """A symbolic link, or a hard one."""

    path: str
    target: str
    hard: bool = False
    user: str = ""
    group: str = ""
    overwrite: bool = False


@dataclass(frozen=True, slots=True)
class Settings:
    """Lines `KEY=value` in a file that has others, too. A new one begins as `base`."""

    path: str
    values: tuple[tuple[str, str], ...]
    base: str = ""


@dataclass(frozen=True, slots=True)
class DropIn:
    """NAME.conf of a unit."""

    name: str
    content: str


@dataclass(frozen=True, slots=True)
class Unit:
    """A unit of systemd, or (.network, .netdev, .link) a file of systemd-networkd."""

    name: str
    content: str | None = None
    drop_ins: tuple[DropIn, ...] = ()
    enabled: bool | None = None
    masked: bool | None = None
    runtime: bool = False
    """Written below /run: it is gone after a restart, unless it is applied again."""
    command: str = ""
    """`start`, `restart` …: done after all units are written, in their order."""


@dataclass(frozen=True, slots=True)
class Group:
    """A group of users."""

    name: str
    number: int | None = None
    password: str | None = None
    system: bool = False
    exists: bool = True


@dataclass(frozen=True, slots=True)
class User:
    """Somebody. Of a user who is there, only what is given changes; keys are added."""

    name: str
    password: str | None = None
    """As /etc/shadow has it; "" lets in without one."""
    keys: tuple[str, ...] = ()
    number: int | None = None
    comment: str | None = None
    home: str | None = None
    create_home: bool = True
    primary_group: str | None = None
    groups: tuple[str, ...] = ()
    own_group: bool = True
    shell: str | None = None
    system: bool = False
    exists: bool = True
    key_urls: tuple[str, ...] = ()
    """Where further keys are listed, in the JSON of GitHub's API."""


@dataclass(frozen=True, slots=True)
class Partition:
    """A partition of a further disk; `number` 0 is the next free one. Sizes are in MiB."""

    number: int = 0
    label: str | None = None
    start: int | None = None
    size: int | None = None
    """0 takes all that is free."""
    kind: str = ""
    """GUID of its type."""
    guid: str = ""
    replace: bool = False
    resize: bool = False
    exists: bool = True


@dataclass(frozen=True, slots=True)
class Disk:
    """A disk that is not the system's own."""

    device: str
    wipe: bool = False
    partitions: tuple[Partition, ...] = ()


@dataclass(frozen=True, slots=True)
class Filesystem:
    """A file system (ext4, vfat, swap) on a partition or disk."""

    device: str
    kind: str
    path: str = ""
    """Where it is while files are written; mounted later by a unit of the user's."""
    label: str | None = None
    uuid: str | None = None
    wipe: bool = False
    options: tuple[str, ...] = ()
    mount_options: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Desired:
    """All of it. Lists are in the order of the text."""

    once: bool = False
    """Applied at the first boot only, all or nothing (Ignition); else always, as far as it goes."""
    hostname: str | None = None
    groups: tuple[Group, ...] = ()
    users: tuple[User, ...] = ()
    disks: tuple[Disk, ...] = ()
    filesystems: tuple[Filesystem, ...] = ()
    directories: tuple[Directory, ...] = ()
    files: tuple[File, ...] = ()
    links: tuple[Link, ...] = ()
    settings: tuple[Settings, ...] = ()
    units: tuple[Unit, ...] = ()
    script: str | None = None
    """A program (`#!`) that is run once all else is there."""


class Level(StrEnum):
    """How bad a finding is."""

    ERROR = "error"
    WARNING = "warning"
    INFO = "info"


@dataclass(frozen=True, slots=True)
class Finding:
    """What the author of a text should know. `line` counts from 1; 0 is the whole text."""

    level: Level
    line: int
    text: str
    """One line, whatever value it repeats."""

    def __post_init__(self) -> None:
        if "\n" in self.text or len(self.text) > 500:
            text = " ".join(self.text.split())
            object.__setattr__(self, "text", text if len(text) <= 500 else f"{text[:499]}…")

    def __str__(self) -> str:
        return f"line {self.line}: {self.level}: {self.text}"


@dataclass(frozen=True, slots=True)
class Reading:
    """What a reader made of a text. None: with an error in it, the text means nothing."""

    desired: Desired | None
    findings: tuple[Finding, ...] = ()
    keys: tuple[str, ...] = ()
    """Public keys for `core` in a text that is applied whole or not at all: where nothing of it is,
    for a reason in it or in the machine, its owner can still log in and look."""


@dataclass(frozen=True, slots=True)
class Context:
    """What a text may refer to: the machine's own name, addresses and kernel arguments."""

    hostname: str = ""
    addresses: Mapping[str, str] = field(default_factory=dict)
    """`private_ipv4`, `public_ipv4`, `private_ipv6`, `public_ipv6`, as far as they are known."""
    kernel_line: str = ""
    """/proc/cmdline. It is signed: a text that wants what it has already can be fulfilled."""
    units: frozenset[str] | None = None
    """Names of all units that the release brings, so that a text can be told of others."""
