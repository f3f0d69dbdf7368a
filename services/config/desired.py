"""The declarative desired state that all config formats are parsed into.

Paths are absolute and normalized ("/etc/x", no ".."). In optional fields, None keeps the machine's
current value.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from enum import StrEnum

from services.config.limits import MAX_DOWNLOAD_BYTES
from services.lib.text.controls import printable
from services.lib.text.redaction import redact

BOOT_DISK = "/dev/disk/by-id/coreos-boot-disk"
"""The system disk, by the name that it has on Fedora CoreOS."""

DEFAULT_USER = "core"
DEFAULT_RETRY_S = 48.0
"""Long enough for a slow network start or a server restart."""


@dataclass(frozen=True, slots=True)
class Transport:
    """The HTTP settings that a config specifies for downloads."""

    proxies: tuple[tuple[str, str], ...] = ()
    """Proxy URLs under the keys `http` and `https`, and the `no_proxy` list under `no`."""
    ca_bundle: str = ""
    """CA certificates (PEM) that are trusted in addition to the system's."""
    timeout_s: int | None = None
    """The timeout for one response. 0 disables the timeout."""
    total_s: int = 0
    """The time limit for one download, including its retries. 0 disables the limit."""
    retry_s: float | None = DEFAULT_RETRY_S
    """How long to retry a server that is unavailable. None is without end, as in Ignition."""


@dataclass(frozen=True, slots=True)
class Remote:
    """Remote content, which is downloaded before anything is written.

    In a cloud-config, `url` can also be a `file://` URL on the machine.
    """

    url: str
    compression: str = ""
    """Either "gzip" or empty."""
    digest: str = ""
    """The `sha512-…` or `sha256-…` digest of the decompressed content."""
    headers: tuple[tuple[str, str], ...] = ()
    transport: Transport = Transport()
    fallback: bytes | None = None
    """The content to use if the download fails."""
    max_bytes: int = MAX_DOWNLOAD_BYTES
    """The limit on the size, before and after decompression."""


@dataclass(frozen=True, slots=True)
class File:
    """A regular file.

    `user` and `group` are names or numeric IDs. "" keeps the existing owner, or means root for a
    new file.
    """

    path: str
    content: bytes | Remote = b""
    mode: int | None = None
    """None keeps the existing mode, or means 0644 for a new file."""
    user: str = ""
    group: str = ""
    overwrite: bool = True
    """Whether to replace an existing file with different content. If False, that is an error."""
    append: tuple[bytes | Remote, ...] = ()
    """Fragments to append to `content`, or to the existing content if `keep_existing` is set."""
    keep_existing: bool = False
    """Start from the file's existing content, and ignore `content`."""
    own_parents: bool = False
    """Give the directories that are created for the file to its owner, and not to root."""
    once: bool = False
    """Write the file only once per instance, so that later edits on the machine last.

    The file is written again if it is missing, or if the config's entry for it changes.
    """
    fingerprint: str = ""
    """A digest of the config's entries for a `once` file, to detect that they have changed.

    It is computed before downloads replace any `Remote` content with bytes.
    """


@dataclass(frozen=True, slots=True)
class Directory:
    """A directory. Missing parents are created with mode 0755."""

    path: str
    mode: int | None = None
    user: str = ""
    group: str = ""
    overwrite: bool = False


@dataclass(frozen=True, slots=True)
class Link:
    """A symbolic or hard link."""

    path: str
    target: str
    hard: bool = False
    user: str = ""
    group: str = ""
    overwrite: bool = False


@dataclass(frozen=True, slots=True)
class EnvFile:
    """`KEY=value` lines to set in a file, keeping its other lines.

    If the file does not exist, it starts as a copy of the file `base`.
    """

    path: str
    values: tuple[tuple[str, str], ...]
    base: str = ""
    secret: bool = False
    """Whether a value is a password, so that only the file's owner may read the file."""


@dataclass(frozen=True, slots=True)
class DropIn:
    """A systemd drop-in, NAME.conf."""

    name: str
    content: str


@dataclass(frozen=True, slots=True)
class Unit:
    """A systemd unit, or a systemd-networkd file (.network, .netdev or .link)."""

    name: str
    content: str | None = None
    drop_ins: tuple[DropIn, ...] = ()
    enabled: bool | None = None
    masked: bool | None = None
    runtime: bool = False
    """Write the unit under /run, so that it does not survive a reboot."""
    command: str = ""
    """A systemctl verb such as `start`. Commands run in order, after all units are written."""


@dataclass(frozen=True, slots=True)
class Group:
    """A Unix group."""

    name: str
    gid: int | None = None
    password: str | None = None
    system: bool = False
    exists: bool = True
    members: tuple[str, ...] = ()
    """Users to add to the group, after all users have been created."""


@dataclass(frozen=True, slots=True)
class User:
    """A user account. For an existing user, only the given fields change, and keys are added."""

    name: str
    password: str | None = None
    """The password hash, as in /etc/shadow. "" allows login without a password."""
    keys: tuple[str, ...] = ()
    uid: int | None = None
    comment: str | None = None
    home: str | None = None
    create_home: bool = True
    primary_group: str | None = None
    groups: tuple[str, ...] = ()
    create_user_group: bool = True
    shell: str | None = None
    system: bool = False
    exists: bool = True
    key_urls: tuple[str, ...] = ()
    """URLs that list additional SSH keys, one per line or in the JSON format of GitHub's API."""
    expires: str | None = None
    """The date, as YYYY-MM-DD, on which the account is disabled."""
    inactive_days: int | None = None
    """The days from the expiry of the password until the account is disabled."""
    sudo_rules: tuple[str, ...] | None = None
    """Lines for sudoers, without the user name."""
    create_groups: bool = True
    """Create missing groups. If False, a missing group is an error."""
    keys_only: bool = False
    """Whether the config's entry for this user was skipped because of a problem.

    No account is created then. If the account exists, it still gets the entry's SSH keys.
    """


@dataclass(frozen=True, slots=True)
class Password:
    """A change to the password of an existing or configured user, made once per instance."""

    user: str
    secret: str | None = field(default=None, repr=False)
    hashed: bool = False
    locked: bool = False
    expired: bool = False
    """The user must choose a new password at the next login."""


class Frequency(StrEnum):
    """How often a script runs."""

    BOOT = "boot"
    INSTANCE = "instance"
    MACHINE = "machine"
    """Only once, even if the disk is cloned for another instance."""


@dataclass(frozen=True, slots=True)
class Command:
    """Shell code from one entry of `bootcmd` or `runcmd`. `line` is its line in the config."""

    text: str
    line: int = 0


@dataclass(frozen=True, slots=True)
class Script:
    """A cloud-init script. Provisioning waits for it and reports its result."""

    name: str
    """`bootcmd`, `runcmd`, or `per-instance` or `per-once` for a MIME part."""
    frequency: Frequency
    commands: tuple[Command, ...] = ()
    """Commands that share one shell."""
    program: str = ""
    """A `#!` script, in place of `commands`."""
    early: bool = False
    """Run before users are created and files are written, and not after everything else."""


@dataclass(frozen=True, slots=True)
class Instance:
    """The identity that decides whether a once-per-instance action has already been done."""

    id: str = ""
    """The platform's instance ID, or "" if it has none."""
    addresses: tuple[str, ...] = ()
    """The instance's IP addresses, which are ignored when two configs are compared.

    A `runcmd` with `$private_ipv4` does not run again just because the address has changed.
    """
    adopted: bool = False
    """Whether the machine was provisioned by a release that had no once-per-instance actions.

    Such a machine is already in use. An update to a release that supports `runcmd` must not run
    those commands, or any other once-per-instance action, as if the machine were new.
    """


@dataclass(frozen=True, slots=True)
class Partition:
    """A partition of a disk.

    `number` 0 picks the next free number. Sizes are in MiB.
    """

    number: int = 0
    label: str | None = None
    start: int | None = None
    size: int | None = None
    """0 uses all available space."""
    type_guid: str = ""
    guid: str = ""
    replace: bool = False
    """Ignition's `wipePartitionEntry`: an existing partition that differs may be deleted."""
    resize: bool = False
    exists: bool = True


@dataclass(frozen=True, slots=True)
class Disk:
    """A disk and the partitions that it should have."""

    device: str
    wipe: bool = False
    partitions: tuple[Partition, ...] = ()


@dataclass(frozen=True, slots=True)
class Raid:
    """A software RAID array. The last `spares` of its devices are spares."""

    name: str
    level: str
    devices: tuple[str, ...]
    spares: int = 0
    options: tuple[str, ...] = ()

    @property
    def path(self) -> str:
        """The array's block device."""
        return f"/dev/md/{self.name}"

    @property
    def paths(self) -> tuple[str, ...]:
        """All names of that device."""
        return self.path, f"/dev/disk/by-id/md-name-any:{self.name}"

    @property
    def active_devices(self) -> int:
        """The number of devices that are not spares."""
        return len(self.devices) - self.spares


@dataclass(frozen=True, slots=True)
class Filesystem:
    """A filesystem or swap space on a block device. The kind "none" asks for none."""

    device: str
    kind: str
    path: str = ""
    """The mount point while files are written. A permanent mount needs a mount unit."""
    label: str | None = None
    uuid: str | None = None
    wipe: bool = False
    options: tuple[str, ...] = ()
    mount_options: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Tang:
    """A Tang server, with the thumbprint of the key that must have signed its advertisement."""

    url: str
    thumbprint: str
    advertisement: bytes | Remote
    offline: bool = False
    """The config contains the advertisement, so the server need not be reachable yet."""


@dataclass(frozen=True, slots=True)
class Luks:
    """A LUKS2 volume, which is opened as /dev/mapper/NAME."""

    name: str
    device: str
    key: bytes | Remote | None = field(default=None, repr=False)
    """The content of the key file. Without it, and without TPM or Tang, a key is generated."""
    label: str | None = None
    uuid: str | None = None
    wipe: bool = False
    discard: bool = False
    options: tuple[str, ...] = ()
    open_options: tuple[str, ...] = ()
    tpm: bool = False
    pcrs: str = ""
    """The PCRs that the TPM checks, such as "0+7"."""
    tang: tuple[Tang, ...] = ()
    threshold: int = 1
    """How many must agree to unlock the volume, counting the TPM and each Tang server as one."""

    @property
    def is_bound(self) -> bool:
        """Whether the TPM or Tang unlocks the volume at boot, and not a stored key file."""
        return self.tpm or bool(self.tang)

    @staticmethod
    def paths(name: str) -> tuple[str, str]:
        """Return the paths of the open volume with this name."""
        return f"/dev/mapper/{name}", f"/dev/disk/by-id/dm-name-{name}"


@dataclass(frozen=True, slots=True)
class KernelArguments:
    """The arguments that the kernel should and should not have."""

    wanted: tuple[str, ...] = ()
    unwanted: tuple[str, ...] = ()
    addons: tuple[tuple[str, bytes], ...] = ()
    """The UKI add-ons that the config contains, each with its file name."""


@dataclass(frozen=True, slots=True)
class DesiredState:
    """The complete desired state. Lists are in config order."""

    first_boot_only: bool = False
    """True: apply on the first boot only, all or nothing (Ignition).

    False: apply on every boot, best effort (cloud-config).
    """
    hostname: str | None = None
    kernel: KernelArguments | None = None
    groups: tuple[Group, ...] = ()
    users: tuple[User, ...] = ()
    disks: tuple[Disk, ...] = ()
    arrays: tuple[Raid, ...] = ()
    volumes: tuple[Luks, ...] = ()
    state_volume: Luks | None = None
    """If it is set, STATE, the partition with /var and /etc, is encrypted and bound to the TPM."""
    mirror: tuple[str, ...] = ()
    """The disks that the system is mirrored on, including the one that it is installed on."""
    filesystems: tuple[Filesystem, ...] = ()
    directories: tuple[Directory, ...] = ()
    files: tuple[File, ...] = ()
    links: tuple[Link, ...] = ()
    env_files: tuple[EnvFile, ...] = ()
    units: tuple[Unit, ...] = ()
    script: str | None = None
    """A `#!` script that runs after everything else is applied."""
    passwords: tuple[Password, ...] = ()
    scripts: tuple[Script, ...] = ()
    default_user: str | None = None
    """A user who gets the platform's SSH keys, in addition to `core`."""
    renumber_core: bool = False
    """On a new machine, give `core` the UID and GID 500, as on Flatcar, in place of 1000.

    A config that was written for Flatcar may give 1000 to a user of its own.
    """
    instance: Instance = Instance()
    """The instance that is being provisioned. It comes from the platform, not from the config."""


class Level(StrEnum):
    """The severity of a finding."""

    ERROR = "error"
    WARNING = "warning"
    INFO = "info"


@dataclass(frozen=True, slots=True)
class Finding:
    """An error, warning or note about a config. `line` is 1-based, or 0 for the whole config."""

    level: Level
    line: int
    text: str
    """The message. It may quote any value, so it is redacted and cut to one short line."""

    def __post_init__(self) -> None:
        text = redact(self.text[:10_000])
        if "\n" in text or len(text) > 500:
            text = " ".join(text.split())
        text = "\t".join(map(printable, text.split("\t")))
        object.__setattr__(self, "text", text if len(text) <= 500 else f"{text[:499]}…")

    def __str__(self) -> str:
        return f"line {self.line}: {self.level}: {self.text}"


@dataclass(frozen=True, slots=True)
class ValidRemainder:
    """The entries of a rejected config that have no error. They are checked, but never applied."""

    desired: DesiredState
    findings: tuple[Finding, ...]
    omitted: frozenset[str]
    """The paths and names of the entries that have errors."""


@dataclass(frozen=True, slots=True)
class ParseResult:
    """The result of parsing a config. `desired` is None if the config is rejected."""

    desired: DesiredState | None
    findings: tuple[Finding, ...] = ()
    keys: tuple[str, ...] = ()
    """SSH keys for `core`.

    They are installed even if the config is rejected or fails, so that the user can log in and
    investigate.
    """
    complete: bool = True
    """False if a part of a multipart message was rejected.

    `desired` then lacks the users of that part, so their SSH keys must not be removed as stale.
    """
    remainder: Callable[[], ValidRemainder] | None = field(default=None, compare=False)
    """For a rejected config, works out what can still be checked. Raises LimitError."""
    lines: Mapping[str, int] = field(default_factory=dict, compare=False)
    """The config's line for each path that does not occur in the config's text.

    For example, a file that Butane takes from `storage.trees` gets the line of its tree.
    """


@dataclass(frozen=True, slots=True)
class Context:
    """The facts about the machine that a config can depend on."""

    hostname: str = ""
    addresses: Mapping[str, str] = field(default_factory=dict)
    """The known values of `private_ipv4`, `public_ipv4`, `private_ipv6` and `public_ipv6`."""
    cmdline: str = ""
    """The kernel command line. `kernelArguments` cannot remove its signed part."""
    macs: tuple[str, ...] = ()
    """The MAC addresses of the interfaces that a config means by eth0, eth1 and so on.

    It is empty if the interfaces really have those names, and not names such as ens3.
    """
    generated_macs: tuple[str, ...] = ()
    """The names of the bonds and bridges that keep the MAC address that was generated for them.

    A bond that is translated from NetworkManager's key files normally takes the address of a
    member. Earlier releases let systemd-networkd generate an address instead, and a machine in
    service must keep that address.
    """
    is_offline: bool = False
    """Leave out the configs and CA certificates that would have to be downloaded."""
