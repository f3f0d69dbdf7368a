"""Finds the owner's sysctl.d(5) settings that are not in force.

systemd-sysctl skips most of them silently. So each setting in the owner's files is compared with
/proc/sys, unless it is a pattern or begins with `-`. For example, a misspelled `vm.swapiness = 10`
is reported with "the kernel has no such setting".
"""

from __future__ import annotations

import os
import re
import socket
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from services.health import system
from services.lib.machine.problems import Problem

KIND = "sysctl"

MODULES = {
    "dev/raid/": "md_mod",
    "fs/nfs/nlm_": "lockd",
    "fs/nfs/nsm_": "lockd",
    "fs/nfs/": "nfs",
    "fs/xfs/": "xfs",
    "net/bridge/": "br_netfilter",
    "net/ipv4/vs/": "ip_vs",
    "net/mpls/": "mpls_router",
    "net/netfilter/nf_conntrack_frag6_": "nf_defrag_ipv6",
    "net/netfilter/": "nf_conntrack",
    "net/nf_conntrack_max": "nf_conntrack",
    "net/sctp/": "sctp",
    "sunrpc/": "sunrpc",
}
"""The prefixes of the settings that exist only while a module is loaded, and that module.

In the metal flavor, a udev rule applies such settings when their module loads.
"""
_DIRECTORIES = ("usr/lib", "usr/local/lib", "run", "etc")
"""A file replaces those with the same name in the directories before it."""
_ROUNDED_UP = ("fs/pipe-max-size", "net/netfilter/nf_conntrack_buckets")
_OF_CONTAINER_NETWORK = r"net/ipv[46]/(?:conf|neigh)/(?:podman|docker|cni|flannel|br-)"
_MAX_PROBLEMS = 20


class _Setting(NamedTuple):
    name: str
    value: str
    file: str
    is_owners: bool


def is_needed(root: Path) -> bool:
    """Return whether a setting is not in force, or only root can tell."""
    try:
        return any(_compare(root))
    except PermissionError:
        return True


def collect(root: Path) -> list[Problem]:
    """Return the settings that are not in force. Messages quote only numbers, never a secret."""
    return list(_compare(root))[:_MAX_PROBLEMS]


def _compare(root: Path) -> Iterator[Problem]:
    """Yield the owner's settings that are not in force. May raise PermissionError."""
    # For each path below /proc/sys: the last setting of all, and the owner's last one.
    last: dict[str, _Setting] = {}
    owners: dict[str, _Setting] = {}
    for setting in _settings(root):
        key = _path(setting.name.removeprefix("-"))
        last[key] = setting
        if setting.is_owners:
            owners[key] = setting
    for key, setting in owners.items():
        is_optional = setting.name.startswith("-") or any(char in key for char in "*?[")
        if not is_optional and (found := _why_not_in_force(root, key, setting, last[key])):
            message = f"{setting.name} of {setting.file} is not in force: {found[0]}"
            yield Problem(KIND, message, found[1], "warning", setting.name)


def _why_not_in_force(
    root: Path, key: str, setting: _Setting, last: _Setting
) -> tuple[str, str] | None:
    """Return the reason and a hint."""
    path = root / "proc/sys" / key
    if not path.exists():
        return _why_missing(root, key, setting.value)
    try:
        present = path.read_text(errors="replace") if path.stat().st_mode & 0o400 else None
    except OSError:
        if os.geteuid():
            raise PermissionError from None
        return None  # The kernel does not show it, or wants a capability for that.
    if present is None or key in _ROUNDED_UP or _agrees(setting.value, present):
        return None
    if not last.is_owners:
        return f"{last.file} comes later, and sets it too", "rename your file so that it sorts last"
    words = present.split()
    is_public = path.stat().st_mode & 0o004 and all(word.lstrip("-").isdigit() for word in words)
    reason = f"the kernel has {' '.join(words) if is_public and words else 'another value'}"
    return reason, "apply it, and see any error: sudo sysctl --system"


def _why_missing(root: Path, key: str, value: str) -> tuple[str, str] | None:
    module = next((name for prefix, name in MODULES.items() if key.startswith(prefix)), "")
    can_load = module and any(root.glob("usr/lib/modules/*/modules.dep"))
    if can_load and not (root / "sys/module" / module).exists():
        # Other modules load as soon as their feature is used. br_netfilter does not: bridges work
        # without it, but their traffic is not filtered.
        if module != "br_netfilter" or value == "0":
            return None
        hint = f"name it in a file of /etc/modules-load.d, and run: sudo modprobe {module}"
        return f"the module {module} is not loaded", hint
    if re.match(_OF_CONTAINER_NETWORK, key):
        return None
    return (
        "the kernel has no such setting",
        "correct the name, or put a - before it if it is optional",
    )


def _agrees(wanted: str, present: str) -> bool:
    """Return whether the kernel has the wanted value.

    The kernel may print a number in another base or an IPv6 address in full, and keeps the fields
    that were not given.
    """
    given, shown = wanted.split(), present.split()
    if "," in wanted or "," in present:
        return _ports(wanted) == _ports(present)
    return [_number(word) for word in given] == [_number(word) for word in shown[: len(given)]]


def _number(word: str) -> int | str:
    with suppress(OSError, ValueError):
        return int.from_bytes(socket.inet_pton(socket.AF_INET6, word))
    try:
        return int(word, 8 if re.fullmatch("0[0-7]+", word) else 0)
    except ValueError:
        return word


def _ports(text: str) -> set[int]:
    ranges = re.findall(r"(\d{1,5})(?:-(\d{1,5}))?", text)
    return {port for first, last in ranges for port in range(int(first), int(last or first) + 1)}


def _path(name: str) -> str:
    """Return a setting's path below /proc/sys, such as `vm/swappiness` for `vm.swappiness`."""
    has_dots = re.match(r"[^/]*\.", name)
    return (name.translate(str.maketrans("./", "/.")) if has_dots else name).lstrip("/")


def _settings(root: Path) -> Iterator[_Setting]:
    """Yield all settings in the order in which they apply, or none if the owner has no file."""
    by_name = {}
    for directory in _DIRECTORIES:
        place = root / directory / "sysctl.d"
        for name in os.listdir(place) if place.is_dir() else ():
            if name.endswith(".conf") and not name.startswith("."):
                by_name[name] = place / name
    files = [path for _, path in sorted(by_name.items()) if path.is_file()]
    own = [path for path in files if _is_owners(root, path)]
    if not own:
        return
    for path in files:
        shown = f"/{path.resolve().relative_to(root.resolve())}"
        for line in path.read_text("utf-8-sig", "replace").splitlines():
            name, equals, value = (part.strip() for part in line.partition("="))
            if equals and not name.startswith(("#", ";")):
                yield _Setting(name, value, shown, path in own)


def _is_owners(root: Path, path: Path) -> bool:
    """Return whether the owner has written or changed a file.

    A file in /usr/lib belongs to the image or to an extension. A link there can still lead to one
    of the owner's, such as /etc/sysctl.conf.
    """
    is_writable = path.is_symlink() or not path.is_relative_to(root / "usr/lib")
    return is_writable and path.stat().st_mtime != system.build_time(root)
