"""Rejects the Ignition features that a read-only root and a signed kernel cannot support.

These checks run before anything is written, so a machine is never left half provisioned. The
messages suggest alternatives.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Mapping
from typing import Any

from services.config import ssh_keys, writable_paths
from services.config.desired import BOOT_DISK
from services.config.ignition import kernel, luks, mirrored_disk, raid, schema, system_disk, values
from services.config.ignition.convert import convert_disk
from services.config.ignition.report import Path, Report
from services.lib.release import flavors
from services.lib.systemd import unit_file

Object = Mapping[str, Any]
_Limits = Mapping[tuple[str, str], Callable[[Any], str]]
"""For a type and a key, the function that says why a value is not supported, or returns ""."""

_OWN_LABELS = frozenset({"ESP", "OEM", "ROOT-A", "ROOT-B", "STATE"})
_SYSTEM_NAMES = frozenset(
    {
        *_OWN_LABELS,
        "BIOS-BOOT", "EFI-SYSTEM", "OEM-CONFIG", "ROOT", "USR-A", "USR-B",
        "boot", "esp", "prep", "reserved", "root",
    }
)  # fmt: skip
"""The labels of system partitions in this image, Container Linux, Flatcar and Fedora CoreOS."""
_HASH = re.compile(r"[$*!_]|[./0-9A-Za-z]{13}$")
"""Matches a password field of /etc/shadow: a crypt(5) hash or a locked password."""
_BY_LABEL = re.compile(r"/dev/disk/by-(?:part)?label/(.+)")
_TOO_LATE_FOR_DRIVERS = (
    "affects the drivers of the machine's devices only after a reboot: use kernel arguments, "
    "such as modprobe.blacklist=NAME or NAME.OPTION=VALUE"
)

_METAL_ONLY: _Limits = {
    ("Filesystem", "format"): lambda kind: {
        "btrfs": "no btrfs in this image: use ext4, or the metal flavor",
        "xfs": "no mkfs.xfs in this image: use ext4, a mount unit for a disk that already has XFS, "
        "or the metal flavor",
    }.get(kind, ""),
    ("Storage", "raid"): lambda arrays: (
        "raid is not supported by this image: use the metal flavor" if arrays else ""
    ),
}
_SYSTEM_DISK = (
    "the partitions of the system disk are fixed: STATE, which holds /var, grows automatically; "
    "another disk or a new partition can be mounted below /var"
)


def _path(path: str) -> str:
    """Return why a path cannot be written, or "". `rules` reports a relative path."""
    reason = writable_paths.why_unwritable(path) if path.startswith("/") else ""
    return f"{path} cannot be written: {reason}" if reason else ""


def _mount_point(path: str) -> str:
    """Return why nothing can be mounted at a path, or ""."""
    if path in ("/media", "/mnt"):
        return f"nothing can be mounted at {path}: it is a mount point of STATE; mount below it"
    if path == "/srv":  # Unlike /home and /opt, it has nothing that a mount would hide.
        return ""
    if path == "/var":
        return "a separate /var needs an entry in storage.filesystems, and no mount unit"
    reason = writable_paths.why_unwritable(path) if path.startswith("/") else ""
    if writable_paths.resolve(path).startswith("/var") and reason:  # It is a link such as /home.
        reason = (
            f"it is on STATE, which grows with its disk; mount below {writable_paths.resolve(path)}"
        )
    return f"nothing can be mounted at {path}: {reason}" if reason else ""


def _device(device: str) -> str:
    """Return a refusal if a device is the system disk or one of its partitions, or else ""."""
    match = _BY_LABEL.fullmatch(device)
    system = device == BOOT_DISK or (match and match[1] in _SYSTEM_NAMES)
    return f"{device}: {_SYSTEM_DISK}" if system else ""


_LIMITS: _Limits = {
    ("Directory", "path"): lambda path: (
        "" if writable_paths.is_standard_directory(path) else _path(path)
    ),
    ("Disk", "device"): lambda device: "" if device == BOOT_DISK else _device(device),
    ("File", "path"): _path,
    ("Filesystem", "device"): _device,
    ("Filesystem", "path"): lambda path: "" if path == "/var" else _mount_point(path),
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
    created_labels = system_disk.created_labels(tree)
    # A mount unit does not repeat the problem of its entry in `storage.filesystems`.
    reported = {
        _mount_point(entry.get("path", ""))
        for entry in tree.get("storage", {}).get("filesystems", ())
    }
    luks.check_limits(tree, report)
    raid.check(tree, report)
    kernel.check(tree, cmdline, report)
    system_disk.check_var(tree, bool(luks.state_entries(tree)), report)
    is_metal = flavors.of_command_line(cmdline) == flavors.METAL
    mirrored_disk.check(tree, is_metal, report)
    limits = _LIMITS if is_metal else {**_LIMITS, **_METAL_ONLY}
    checked = _checked_elsewhere(tree)
    for kind, path, value in schema.objects(tree, schema.SPEC_3):
        if value in checked:
            continue
        for key, problem in _exceeded_limits(kind, value, limits, checked):
            if not _is_created_by_config(value[key], created_labels):
                report.error((*path, key), problem)
        if kind == "File":
            _check_file(value, path, report, has_modules=is_metal)
        elif kind == "User":
            _check_user(value, path, report)
        elif kind == "Unit":
            problem = mount_problem(value)
            if problem and problem not in reported:
                report.error((*path, "name"), problem)
        elif kind == "Disk" and value.get("device") == BOOT_DISK:
            system_disk.check_disk(convert_disk(value), path, report)


def _checked_elsewhere(tree: Object) -> list[Object]:
    """Return the entries that other modules check, and to which the general limits do not apply."""
    checked: list[Object] = [
        *luks.state_entries(tree),
        *luks.state_filesystems(tree),
        *kernel.addon_files(tree),
    ]
    checked += [*system_disk.state_partitions(tree), *system_disk.var_units(tree)]
    checked += mirrored_disk.entries(tree)
    return checked


def _exceeded_limits(
    kind: str, value: Object, limits: _Limits, checked: list[Object]
) -> Iterator[tuple[str, str]]:
    """Yield each key of an object whose value is not supported, with the problem."""
    for key, item in value.items():
        # The arrays of a mirrored system disk are left to `mirrored_disk.check`.
        is_mirror = key == "raid" and all(array in checked for array in item)
        limit = None if is_mirror else limits.get((kind, key))
        if limit and (problem := limit(item)):
            yield key, problem


def _check_file(value: Object, path: Path, report: Report, *, has_modules: bool) -> None:
    """Warn about a file that has no effect, or none until a reboot."""
    written = value.get("path", "")
    if reason := writable_paths.why_ignored(written, has_modules=has_modules):
        report.warn((*path, "path"), f"{written} has no effect: {reason}")
    elif writable_paths.within(written, "/etc/modprobe.d"):
        report.warn((*path, "path"), f"{written} {_TOO_LATE_FOR_DRIVERS}")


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
