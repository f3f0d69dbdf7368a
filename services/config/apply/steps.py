"""The step types of a plan. `str(step)` describes a step for dry runs and error messages."""

from __future__ import annotations

import re
import shlex
from dataclasses import dataclass, field

from services.config.desired import Disk, Filesystem, Luks, Raid, Script


@dataclass(frozen=True, slots=True)
class Owner:
    """A user and a group, by name or numeric ID. "" keeps the existing owner, or means root."""

    user: str = ""
    group: str = ""


@dataclass(frozen=True, slots=True)
class Marker:
    """A file that records that a step has been done, so that later boots skip it."""

    path: str
    content: bytes


@dataclass(frozen=True, slots=True)
class Write:
    """A step that creates or replaces a file."""

    path: str
    content: bytes
    mode: int | None = None
    owner: Owner = Owner()
    append: bool = False
    """Append to the existing content. Used for filesystems that are not mounted during planning."""
    exclusive: bool = False
    """Fail if the file exists with different content. Used for the same filesystems as `append`."""
    resumed: bool = False
    """With `append`, do nothing if the file ends with the content already."""
    own_parents: bool = False
    """Give missing parent directories to `owner`."""
    validate: tuple[str, ...] = ()
    """A command that must accept the content on its standard input first."""
    marker: Marker | None = None

    def __str__(self) -> str:
        return f"write {self.path} ({len(self.content)} bytes)"


@dataclass(frozen=True, slots=True)
class MakeDirectory:
    """A step that creates a directory and its parents."""

    path: str
    mode: int | None = None
    owner: Owner = Owner()

    def __str__(self) -> str:
        return f"create directory {self.path}"


@dataclass(frozen=True, slots=True)
class MakeLink:
    """A step that creates a link, replacing any existing file or link."""

    path: str
    target: str
    hard: bool = False
    owner: Owner = Owner()

    def __str__(self) -> str:
        return f"link {self.path} to {self.target}"


@dataclass(frozen=True, slots=True)
class Remove:
    """A step that removes a file or link."""

    path: str

    def __str__(self) -> str:
        return f"remove {self.path}"


@dataclass(frozen=True, slots=True)
class SetHostname:
    """A step that sets both the running and the persistent hostname."""

    name: str

    def __str__(self) -> str:
        return f"set the hostname to {self.name}"


@dataclass(frozen=True, slots=True)
class Run:
    """A step that runs a command. If a `critical` command fails, an atomic run is rolled back."""

    argv: tuple[str, ...]
    critical: bool = True
    secret: bool = False
    """The arguments contain a password hash and must not be logged."""
    stdin: str = field(default="", repr=False)
    undo: tuple[str, ...] = ()
    """The command that reverts this step."""
    marker: Marker | None = None

    def __str__(self) -> str:
        return f"run {self.argv[0] if self.secret else shlex.join(self.argv)}"

    def processes(self) -> list[tuple[tuple[str, ...], str]]:
        """Return the arguments and the input of each process that carries out the step.

        A password hash goes to the standard input of a second process, because the journal records
        the arguments of every process that logs. For example, `useradd --password HASH ann` becomes
        `useradd ann` and `chpasswd`. A `usermod` or `groupmod` without other options is dropped.
        """
        if not (self.secret and "--password" in self.argv[:-2]):
            return [(self.argv, self.stdin)]
        at = self.argv.index("--password")
        program = self.argv[0]
        name = self.argv[-1]
        hashed = self.argv[at + 1]
        without_password = (*self.argv[:at], *self.argv[at + 2 :])
        # A short value such as `*` is no secret. A colon or a line break would corrupt the input of
        # chpasswd, so such a value is left for the program to refuse.
        if not re.fullmatch(r"[^:\n]{4,}", hashed):
            return [(self.argv, self.stdin)]
        setter = "chgpasswd" if program.startswith("group") else "chpasswd"
        set_password = ((setter, "--encrypted"), f"{name}:{hashed}\n")
        has_other_options = len(without_password) > 2
        if program.endswith("add") or has_other_options:
            return [(without_password, ""), set_password]
        return [set_password]


@dataclass(frozen=True, slots=True)
class EnsureFilesystem:
    """A step that formats a newly created partition, unless it already has this filesystem."""

    filesystem: Filesystem

    def __str__(self) -> str:
        return f"create {self.filesystem.kind} on {self.filesystem.device}"


@dataclass(frozen=True, slots=True)
class RecordWipes:
    """A step that records that entries have used their permission to wipe."""

    entries: tuple[Disk | Luks | Filesystem, ...]

    def __str__(self) -> str:
        return "record which disks have been wiped"


@dataclass(frozen=True, slots=True)
class EnsureArray:
    """A step that creates or reuses a RAID array. `overwrite` lets it replace other data."""

    array: Raid
    overwrite: bool = False

    def __str__(self) -> str:
        return f"set up {self.array.path} as {self.array.level} on {', '.join(self.array.devices)}"


@dataclass(frozen=True, slots=True)
class EnsureVolume:
    """A step that creates or reuses a LUKS volume on an additional disk, and opens it."""

    volume: Luks

    def __str__(self) -> str:
        return f"set up the encrypted volume {self.volume.name} on {self.volume.device}"


@dataclass(frozen=True, slots=True)
class ListVolume:
    """A step that lists a LUKS volume in /etc/crypttab, by the UUID that it has by then."""

    volume: Luks

    def __str__(self) -> str:
        return f"add {self.volume.name} to /etc/crypttab"


@dataclass(frozen=True, slots=True)
class ConfigureState:
    """A step that gives the encrypted STATE the key file and the flags of a config."""

    volume: Luks

    def __str__(self) -> str:
        return "set up the encrypted STATE"


@dataclass(frozen=True, slots=True)
class RunScript:
    """A step that runs a cloud-init script as a transient unit, and waits for it."""

    script: Script
    instance_id: str = ""
    marker: Marker | None = None
    """It is written before the script starts, because the script may reboot the machine."""
    timeout_s: int = 0
    """The time limit, or 0 for none."""

    def __str__(self) -> str:
        return f"run {self.script.name}"


@dataclass(frozen=True, slots=True)
class WriteMarker:
    """A step that only writes a marker."""

    marker: Marker

    def __str__(self) -> str:
        return f"write {self.marker.path}"


@dataclass(frozen=True, slots=True)
class Commit:
    """A step that syncs all earlier changes and then renames `staged` to `path`.

    A rename needs no free space, so it cannot fail on a disk that has filled up in the meantime.
    """

    staged: str
    path: str

    def __str__(self) -> str:
        return f"write {self.path}"


Step = (
    Write
    | MakeDirectory
    | MakeLink
    | Remove
    | SetHostname
    | Run
    | EnsureArray
    | EnsureFilesystem
    | EnsureVolume
    | ListVolume
    | ConfigureState
    | RunScript
    | WriteMarker
    | Commit
    | RecordWipes
)
