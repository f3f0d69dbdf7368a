"""Finds the owner's sysctl.d(5) settings that are not in force.

systemd-sysctl skips most of them silently. So each setting in the owner's files is compared with
/proc/sys, unless it is a pattern or begins with `-`. For example, a misspelled `vm.swapiness = 10`
is reported with "the kernel has no such setting".

The parameter `root` is the machine's root directory, which tests replace.
"""

from __future__ import annotations

import os
import re
import socket
import stat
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
"""The kernel rounds these values up, so they are not compared."""
_OF_CONTAINER_NETWORK = r"net/ipv[46]/(?:conf|neigh)/(?:podman|docker|cni|flannel|br-)"
"""The settings of interfaces that exist only once a container network is in use."""
_MAX_PROBLEMS = 20


class _Setting(NamedTuple):
    name: str
    value: str
    file: str
    is_owners: bool


def is_needed(root: Path) -> bool:
    """Return whether `collect` has to be run with privileges. This test itself needs none.

    That is so if a setting is not in force, or if this process may not read one of them.
    """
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
        if is_optional:
            continue
        if explanation := _why_not_in_force(root, key, setting, last[key]):
            reason, hint = explanation
            message = f"{setting.name} of {setting.file} is not in force: {reason}"
            yield Problem(KIND, message, hint, "warning", setting.name)


def _why_not_in_force(
    root: Path, key: str, setting: _Setting, last: _Setting
) -> tuple[str, str] | None:
    """Return the reason why the owner's `setting` is not in force and a hint, or None if it is.

    None is also returned if the kernel does not show the value. `key` is the path below /proc/sys.
    `last` is the setting for that key that is applied last, which may be in a file of the image.

    An unprivileged process that cannot read the value raises PermissionError, so that `is_needed`
    asks for a privileged run.
    """
    path = root / "proc/sys" / key
    if not path.exists():
        return _why_missing(root, key, setting.value)
    try:
        is_write_only = not path.stat().st_mode & stat.S_IRUSR
        present = None if is_write_only else path.read_text(errors="replace")
    except OSError:
        if os.geteuid():
            raise PermissionError from None
        return None  # The kernel does not show it, or wants a capability for that.
    if present is None or key in _ROUNDED_UP or _agrees(setting.value, present):
        return None
    if not last.is_owners:
        return f"{last.file} comes later, and sets it too", "rename your file so that it sorts last"
    words = present.split()
    is_numeric = all(word.lstrip("-").isdigit() for word in words)
    is_public = path.stat().st_mode & stat.S_IROTH and is_numeric
    reason = f"the kernel has {' '.join(words) if is_public and words else 'another value'}"
    return reason, "apply it, and see any error: sudo sysctl --system"


def _why_missing(root: Path, key: str, value: str) -> tuple[str, str] | None:
    """Return the reason why /proc/sys lacks `key` and a hint, or None if that is no problem."""
    module = next((name for prefix, name in MODULES.items() if key.startswith(prefix)), "")
    can_load = module and any(root.glob("usr/lib/modules/*/modules.dep"))
    if can_load and not (root / "sys/module" / module).exists():
        # Most modules load as soon as their feature is used, and the setting is applied then. The
        # exception is br_netfilter: bridges work without it, but their traffic is not filtered.
        # That is no problem only if the owner's value is 0, which turns the filtering off.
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
    """Return whether the kernel has the wanted value, although it may print it differently.

    `0x10` agrees with `16`, and an IPv6 address with its long form. `4096 87380` agrees with `4096
    87380 6291456`, because the kernel keeps the fields that were not given. A value with a comma is
    a list of ports, so `80,81,82` agrees with `80-82`.
    """
    given = wanted.split()
    shown = present.split()
    if "," in wanted or "," in present:
        return _ports(wanted) == _ports(present)
    return [_number(word) for word in given] == [_number(word) for word in shown[: len(given)]]


def _number(word: str) -> int | str:
    """Return a number or an IPv6 address as an integer, and any other word as it is."""
    with suppress(OSError, ValueError):
        return int.from_bytes(socket.inet_pton(socket.AF_INET6, word))
    try:
        base = 8 if re.fullmatch("0[0-7]+", word) else 0  # With 0, a prefix such as 0x decides.
        return int(word, base)
    except ValueError:
        return word


def _ports(text: str) -> set[int]:
    ranges = re.findall(r"(\d{1,5})(?:-(\d{1,5}))?", text)
    return {port for first, last in ranges for port in range(int(first), int(last or first) + 1)}


def _path(name: str) -> str:
    """Return a setting's path below /proc/sys, such as `vm/swappiness` for `vm.swappiness`.

    If the first separator is a dot, dots and slashes swap their meanings:
    `net.ipv4.conf.eth0/5.forwarding` is `net/ipv4/conf/eth0.5/forwarding`.
    """
    has_dots = re.match(r"[^/]*\.", name)
    return (name.translate(str.maketrans("./", "/.")) if has_dots else name).lstrip("/")


def _settings(root: Path) -> Iterator[_Setting]:
    """Yield all settings in the order in which they apply, or none if the owner has no file."""
    files = _files(root)
    own = [path for path in files if _is_owners(root, path)]
    if not own:
        return
    for path in files:
        shown = f"/{path.resolve().relative_to(root.resolve())}"
        for line in path.read_text("utf-8-sig", "replace").splitlines():
            name, equals, value = (part.strip() for part in line.partition("="))
            if equals and not name.startswith(("#", ";")):
                yield _Setting(name, value, shown, path in own)


def _files(root: Path) -> list[Path]:
    """Return the sysctl.d files that are in effect, in the order in which they apply."""
    by_name = {}
    for directory in _DIRECTORIES:
        place = root / directory / "sysctl.d"
        if not place.is_dir():
            continue
        for name in os.listdir(place):
            if name.endswith(".conf") and not name.startswith("."):
                by_name[name] = place / name
    return [path for _, path in sorted(by_name.items()) if path.is_file()]


def _is_owners(root: Path, path: Path) -> bool:
    """Return whether the owner has written or changed a file.

    A regular file in /usr/lib never is the owner's: it belongs to the image or to an extension. Any
    other file may be, and so may the target of a link in /usr/lib, such as /etc/sysctl.conf. For
    those, the modification time decides, because all files of the image have the time of the build.
    """
    may_be_owners = path.is_symlink() or not path.is_relative_to(root / "usr/lib")
    return may_be_owners and path.stat().st_mtime != system.build_time(root)
