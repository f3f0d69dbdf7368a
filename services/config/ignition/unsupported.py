"""Rejects the Ignition features that a read-only root and a signed kernel cannot support.

These checks run before anything is written, so a machine is never left half provisioned. The
messages suggest alternatives.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from typing import Any

from services.config import ssh_keys, writable_paths
from services.config.ignition import luks, raid, schema, values
from services.config.ignition.report import Path, Report
from services.lib import flavors
from services.lib.systemd import unit_file

Object = Mapping[str, Any]

_OWN_LABELS = frozenset({"ESP", "OEM", "ROOT-A", "ROOT-B", "STATE"})
_SYSTEM_NAMES = frozenset(
    {
        *_OWN_LABELS,
        "BIOS-BOOT", "EFI-SYSTEM", "OEM-CONFIG", "ROOT", "USR-A", "USR-B",
        "boot", "esp", "prep", "reserved", "root",
    }
)  # fmt: skip
"""The labels of system partitions in this image, Container Linux, Flatcar and Fedora CoreOS."""
_BOOT_DISK = "/dev/disk/by-id/coreos-boot-disk"
_HASH = re.compile(r"[$*!_]|[./0-9A-Za-z]{13}$")
"""Matches a password field of /etc/shadow: a crypt(5) hash or a locked password."""
_BY_LABEL = re.compile(r"/dev/disk/by-(?:part)?label/(.+)")

_METAL_ONLY: Mapping[tuple[str, str], Callable[[Any], str]] = {
    ("Filesystem", "format"): lambda kind: {
        "btrfs": "no btrfs in this image: use ext4, or the metal flavor",
        "xfs": "no mkfs.xfs in this image: use ext4, a mount unit for a disk that already has XFS, "
        "or the metal flavor",
    }.get(kind, ""),
    ("Storage", "raid"): lambda arrays: "raid is not supported by this image: use the metal flavor"
    if arrays
    else "",
}
_SYSTEM_DISK = (
    "the partitions of the system disk are fixed: remove them from the config; STATE, which holds "
    "/var, grows automatically, and an additional disk can be mounted below /var"
)


def _path(path: str) -> str:
    reason = writable_paths.why_unwritable(path) if path.startswith("/") else ""
    return f"{path} cannot be written: {reason}" if reason else ""


def _mount_point(path: str) -> str:
    if path in ("/media", "/mnt"):
        return f"nothing can be mounted at {path}: it is a mount point of STATE; mount below it"
    reason = writable_paths.why_unwritable(path) if path.startswith("/") else ""
    if writable_paths.resolve(path).startswith("/var") and reason:
        reason = (
            f"it is on STATE, which grows with its disk; mount below {writable_paths.resolve(path)}"
        )
    return f"nothing can be mounted at {path}: {reason}" if reason else ""


def _device(device: str) -> str:
    match = _BY_LABEL.fullmatch(device)
    system = device == _BOOT_DISK or (match and match[1] in _SYSTEM_NAMES)
    return f"{device}: {_SYSTEM_DISK}" if system else ""


_LIMITS: Mapping[tuple[str, str], Callable[[Any], str]] = {
    ("Directory", "path"): lambda path: ""
    if writable_paths.is_standard_directory(path)
    else _path(path),
    ("Disk", "device"): _device,
    ("File", "path"): _path,
    ("Filesystem", "device"): _device,
    ("Filesystem", "path"): _mount_point,
    ("Link", "path"): _path,
    ("Luks", "device"): _device,
    ("Partition", "label"): lambda label: (
        f"the label {label} is reserved for a system partition: use another"
        if label in _OWN_LABELS
        else ""
    ),
    ("Raid", "devices"): lambda devices: next(filter(None, map(_device, devices)), ""),
}


def check(tree: Object, cmdline: str, report: Report) -> None:
    """Report errors for unsupported features, and warnings for settings that have no effect."""
    created_labels = {
        partition.get("label")
        for disk in tree.get("storage", {}).get("disks", ())
        for partition in disk.get("partitions", ())
        if not _device(disk.get("device", ""))
    }
    reported = {
        _mount_point(entry.get("path", ""))
        for entry in tree.get("storage", {}).get("filesystems", ())
    }
    luks.check_limits(tree, report)
    raid.check(tree, report)
    is_metal = flavors.of_command_line(cmdline) == flavors.METAL
    limits = _LIMITS if is_metal else {**_LIMITS, **_METAL_ONLY}
    on_state = [*luks.state_entries(tree), *luks.state_filesystems(tree)]
    for kind, path, value in schema.objects(tree, schema.SPEC_3):
        if value in on_state:
            continue
        for key, item in value.items():
            limit = limits.get((kind, key))
            if (
                limit
                and (problem := limit(item))
                and not _is_created_by_config(item, created_labels)
            ):
                report.error((*path, key), problem)
        if kind == "File" and (reason := writable_paths.why_ignored(value.get("path", ""))):
            report.warn((*path, "path"), f"{value['path']} has no effect: {reason}")
        if kind == "User":
            _check_user(value, path, report)
        if kind == "Unit" and (problem := mount_problem(value)) and problem not in reported:
            report.error((*path, "name"), problem)
        if kind == "KernelArguments":
            _check_kernel(value, path, cmdline, report)


def _check_user(value: Object, path: Path, report: Report) -> None:
    """Warn about SSH keys and password hashes that will not allow a login."""
    for index, key in enumerate(value.get("sshAuthorizedKeys", ())):
        if key.strip() and not key.startswith("#") and not ssh_keys.is_public_key(key):
            report.warn((*path, "sshAuthorizedKeys", index), f'"{key[:60]}" is not a public key')
    password = value.get("passwordHash", "")
    if password and not _HASH.match(password):
        report.warn(
            (*path, "passwordHash"),
            f"the password of {value.get('name')} is not a hash: use `openssl passwd -6`",
        )


def _is_created_by_config(device: object, created_labels: set[str | None]) -> bool:
    """Return whether `device` is the label path of a partition that the config itself creates."""
    match = _BY_LABEL.fullmatch(device) if isinstance(device, str) else None
    return match is not None and match[1] in created_labels - _OWN_LABELS


def mount_problem(unit: Object) -> str:
    """Return why a mount unit would fail, or "". systemd does not mount through symlinks."""
    name = unit.get("name", "")
    if not name.endswith((".mount", ".automount")) or not unit.get("contents"):
        return ""
    settings = unit_file.settings(unit["contents"])
    where = settings.get("Mount", settings.get("Automount", {})).get("Where", "")
    if not where.startswith("/"):
        return ""
    where = values.normalize(where)
    if reason := _mount_point(where):
        return reason
    real = writable_paths.resolve(where)
    if real == where:
        return ""
    better = escape_path(real) + "." + name.rpartition(".")[2]
    return f"{where} is behind a symlink, so systemd cannot mount it: use Where={real} in {better}"


def escape_path(path: str) -> str:
    """Escape a path for use in a unit name, like `systemd-escape --path`."""
    text = path.strip("/").encode()
    plain = re.sub(rb"^\.|[^\w:./]", lambda match: b"\\x%02x" % match[0][0], text)
    return plain.replace(b"/", b"-").decode() or "-"


def _check_kernel(value: Object, path: Path, cmdline: str, report: Report) -> None:
    """Reject `kernelArguments` that would change the kernel command line, which is signed."""
    present = cmdline.split()
    advice = "it is signed; put runtime kernel settings in /etc/sysctl.d"
    for key, should_exist in (("shouldExist", True), ("shouldNotExist", False)):
        verb = "added to" if should_exist else "removed from"
        for index, argument in enumerate(value.get(key, ())):
            wrong = [word for word in argument.split() if (word in present) is not should_exist]
            if wrong:
                report.error(
                    (*path, key, index),
                    f"{' '.join(wrong)} cannot be {verb} the kernel command line: {advice}",
                )
