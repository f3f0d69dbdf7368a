"""Generates the inventory of an image from its root tree, and adds a brand's files to it.

Only what a check reads is recorded, so most changes to the image leave the inventory as it is.
A directory whose contents are not all recorded has an entry named `UNLISTED`.
"""

from __future__ import annotations

import re
import tarfile
from collections.abc import Iterable
from pathlib import Path, PurePosixPath

from services.config.machine import Node
from services.config.predict import directives
from services.config.predict.accounts import Accounts
from services.config.predict.inventory import UNLISTED, ZRAM_COMPRESSORS, Inventory
from services.lib.release import extension_names
from services.lib.systemd import unit_file

_LISTED = re.compile(
    r"""/(?:[^/]+|usr/[^/]+|usr/(?:lib|share)/[^/]+
    |etc/(?!ssl/certs/).*|etc/ssl/certs/ca-certificates\.crt
    |usr/(?:bin|sbin|libexec|share/(?:coreos|zoneinfo))/.*
    |usr/lib/(?:coreos|openssh|podman|systemd|sysusers\.d|strake(?!/python/)|[^/]+/systemd)(?:/.*)?
    )""",
    re.VERBOSE,
)
"""The paths that get an entry in the inventory."""
_RECORDED = re.compile(
    r"""/etc/(?:environment|fstab|g?shadow|group|hosts|login\.defs|nsswitch\.conf|passwd
        |ssh/sshd_config(?:\.d/.*)?|sudoers(?:\.d/.*)?)
    |/usr/lib/(?:strake/sshd_config|systemd/system/ssh\.socket(?:\.d/.*)?|sysusers\.d/.*)""",
    re.VERBOSE,
)
"""The files whose text is stored too, without comments and blank lines."""
_UNIT = re.compile(r"/(?:etc|usr/lib)/systemd/(?:system|user)/.*")
_TMPFILES = re.compile(r"/usr/lib/tmpfiles\.d/[^/]+\.conf")
_VOLATILE = ("/boot", "/dev", "/oem", "/proc", "/run", "/state", "/sys", "/tmp")
"""Mount points whose contents the image does not determine."""

_FILE_SYSTEMS = {
    "9P_FS": "9p", "AUTOFS_FS": "autofs", "BINFMT_MISC": "binfmt_misc", "BPF_SYSCALL": "bpf",
    "BTRFS_FS": "btrfs", "CEPH_FS": "ceph", "CGROUPS": "cgroup cgroup2", "CIFS": "cifs smb3",
    "CONFIGFS_FS": "configfs", "DEBUG_FS": "debugfs", "DEVTMPFS": "devtmpfs",
    "EFIVAR_FS": "efivarfs", "EROFS_FS": "erofs", "EXFAT_FS": "exfat", "EXT4_FS": "ext3 ext4",
    "EXT4_USE_FOR_EXT2": "ext2", "F2FS_FS": "f2fs", "FUSE_FS": "fuse fuseblk fusectl",
    "HUGETLBFS": "hugetlbfs", "ISO9660_FS": "iso9660", "MSDOS_FS": "msdos", "NFSD": "nfsd",
    "NFS_FS": "nfs", "NFS_V4": "nfs4", "NTFS3_FS": "ntfs3", "OVERLAY_FS": "overlay",
    "POSIX_MQUEUE": "mqueue", "PROC_FS": "proc", "PSTORE": "pstore", "SECURITYFS": "securityfs",
    "SQUASHFS": "squashfs", "SYSFS": "sysfs", "TMPFS": "ramfs tmpfs", "TRACING": "tracefs",
    "UDF_FS": "udf", "UNIX98_PTYS": "devpts", "VBOXSF_FS": "vboxsf", "VFAT_FS": "vfat",
    "VIRTIO_FS": "virtiofs", "XFS_FS": "xfs",
}  # fmt: skip
"""The names in /proc/filesystems that each kernel option provides."""

_COMPRESSORS = {
    "ZRAM_BACKEND_842": "842", "ZRAM_BACKEND_DEFLATE": "deflate", "ZRAM_BACKEND_LZ4": "lz4",
    "ZRAM_BACKEND_LZ4HC": "lz4hc", "ZRAM_BACKEND_LZO": "lzo lzo-rle", "ZRAM_BACKEND_ZSTD": "zstd",
}  # fmt: skip
_PROC_FILESYSTEMS = "/proc/filesystems"
_DIRECTORY = Node("directory", 0o755)


def scan(root_tar: Path) -> Inventory:
    """Return the inventory of a built root tree, after systemd-tmpfiles has populated /var."""
    inventory = Inventory()
    inventory.add("/", _DIRECTORY)
    tmpfiles: list[str] = []
    with tarfile.open(root_tar) as archive:
        for member in archive:
            path = str(PurePosixPath("/", member.name))
            wanted = _LISTED.fullmatch(path)
            data = b""
            if (member.isreg() or member.islnk()) and (wanted or _TMPFILES.fullmatch(path)):
                stream = archive.extractfile(member)
                data = stream.read() if stream else b""
            if _TMPFILES.fullmatch(path):
                tmpfiles += data.decode().splitlines()
            _add_member(inventory, path, member, data)
    for directory in _VOLATILE:
        inventory.add(f"{directory}/{UNLISTED}", Node("file"))
    _add_tmpfiles(inventory, tmpfiles)
    return inventory


def add_overlay(inventory: Inventory, overlay: Path) -> None:
    """Add the files of a brand's overlay directory."""
    for file in sorted(overlay.rglob("*")):
        path = f"/{file.relative_to(overlay)}"
        if file.is_file():
            _add_parents(inventory, path)
            node = Node("file", 0o755 if file.stat().st_mode & 0o100 else 0o644)
            inventory.add(path, node, content=_relevant(path, file.read_bytes()))
            if path.startswith("/usr/lib/sysusers.d/"):
                _add_accounts(inventory, file.read_text())


def add_extensions(inventory: Inventory, names: Iterable[str]) -> None:
    """Record the names of the extensions that a brand publishes."""
    _add_parents(inventory, extension_names.PUBLISHED)
    inventory.add(extension_names.PUBLISHED, Node("file", 0o644), content="\n".join(names).encode())


def add_modules(inventory: Inventory, root_tar: Path) -> None:
    """List the file systems of a tree whose kernel loads them on demand, from its config."""
    with tarfile.open(root_tar) as archive:
        for member in archive:
            if PurePosixPath("/", member.name).match("/usr/lib/modules/*/config"):
                stream = archive.extractfile(member)
                config = stream.read().decode() if stream else ""
                add_kernel_features(inventory, config.replace("=m\n", "=y\n"))


def add_kernel_features(inventory: Inventory, kernel_config: str) -> None:
    """Apply a kernel configuration or fragment to the lists of file systems and compressors."""
    options = re.findall(r"^CONFIG_(\w+)=([yn])", kernel_config, re.MULTILINE)
    for path, table in ((_PROC_FILESYSTEMS, _FILE_SYSTEMS), (ZRAM_COMPRESSORS, _COMPRESSORS)):
        names = set(inventory.contents.get(path, b"").decode().split())
        for option, value in options:
            provided = set(table.get(option, "").split())
            names = names | provided if value == "y" else names - provided
        inventory.add(path, Node("file", 0o444), content=_lines(sorted(names)))
    for directory in ("/sys/block", "/sys/block/zram0"):
        inventory.add(directory, _DIRECTORY)
        inventory.add(f"{directory}/{UNLISTED}", Node("file"))


def _add_member(inventory: Inventory, path: str, member: tarfile.TarInfo, data: bytes) -> None:
    kind = "directory" if member.isdir() else "link" if member.issym() else "file"
    node = Node(kind, member.mode & 0o7777, member.uid, member.gid)
    parent = path.rpartition("/")[0]
    if _LISTED.fullmatch(path):
        content = _relevant(path, data) if kind == "file" else None
        inventory.add(path, node, target=member.linkname, content=content)
    elif _LISTED.fullmatch(parent):
        inventory.add(f"{parent}/{UNLISTED}", Node("file"))


def _relevant(path: str, data: bytes) -> bytes | None:
    """Return the part of a file that checks read, or None if they read none."""
    if directives.LIBRARY.fullmatch(path):
        return " ".join(sorted(directives.extract(data))).encode()
    if _RECORDED.fullmatch(path):
        lines = [line for line in data.decode().splitlines() if line.strip() and line[0] != "#"]
        # The day of a password's last change is that of the build, so it is replaced by day 1.
        if path == "/etc/shadow":
            lines = [re.sub(r"^([^:]*:[^:]*):[1-9]\d*", r"\1:1", line) for line in lines]
        return _lines(lines)
    if _UNIT.fullmatch(path) and data:
        entries = unit_file.entries(data.decode(errors="replace"))
        return _lines(entry.line for entry in entries if entry.section == "Install") or None
    return None if data else b""  # that a file is empty is always recorded


def _lines(lines: Iterable[str]) -> bytes:
    return "".join(f"{line}\n" for line in lines).encode()


def _add_parents(inventory: Inventory, path: str) -> None:
    for parent in PurePosixPath(path).parents:
        inventory.nodes.setdefault(str(parent), _DIRECTORY)


def _add_accounts(inventory: Inventory, sysusers: str) -> None:
    """Add the accounts of a sysusers.d(5) file. In an image, all of them have fixed IDs."""
    for kind, name, number in re.findall(r"(?m)^([gu])!?\s+(\S+)\s+(\d+)", sysusers):
        inventory.contents["/etc/group"] += f"{name}:x:{number}:\n".encode()
        if kind == "u":
            line = f"{name}:x:{number}:{number}::/:/usr/sbin/nologin\n"
            inventory.contents["/etc/passwd"] += line.encode()


def _add_tmpfiles(inventory: Inventory, lines: Iterable[str]) -> None:
    """Add the directories, links and copies that tmpfiles.d(5) lines create."""
    accounts = Accounts.parse(lambda path: inventory.content(path).decode())
    for line in lines:
        kind, path, mode, user, group, _, argument, *_ = line.split() + ["-"] * 7
        # L makes a link, C a copy, and the other letters a directory.
        if kind[0] not in "dDqQvLC" or "%" in path or path in inventory.nodes:
            continue
        _add_parents(inventory, path)
        if kind[0] == "L":
            inventory.add(path, Node("link", 0o777), target=argument)
            continue
        owner = accounts.uid(user) or 0, accounts.gid(group) or 0
        bits = int(mode, 8) if mode.isdigit() else 0o755
        inventory.add(path, Node("file" if kind[0] == "C" else "directory", bits, *owner))
