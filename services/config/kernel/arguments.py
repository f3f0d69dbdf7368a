"""The rules for the kernel arguments that a config adds.

The signed arguments come first on the command line, and cannot be changed. Added ones come from an
add-on, which is a small EFI file that extends the command line of the unified kernel image (UKI).
"""

from __future__ import annotations

import re
from collections.abc import Sequence

from services.config.desired import KernelArguments

MARKER = "strake.added"
"""Precedes the arguments that provisioning has added, which a later config may remove."""
MAX_BYTES = 1000
"""The kernel keeps 2048 bytes of its command line, and the signed arguments come first."""
ADDON = re.compile(r"/boot/loader/addons/(\w[\w.-]{0,99}\.addon\.efi)", re.ASCII)
"""The path at which a config supplies an add-on of its own."""

_PLAIN = re.compile(r"[!#-&(-\[\]-~]+")
"""Printable ASCII, without spaces, quotes and backslashes."""
_RESERVED = re.compile(
    r"(--|r[ow]|(rd)?init|root(fstype|flags)?|dm[-_]mod\.\w+|strake\.[\w.-]+)(=|$)"
)
_FOREIGN = re.compile(r"(coreos|flatcar|ignition|ostree|rd)\.(?!config\.url=)")
"""The arguments of other distributions, except for those like ignition.config.url=."""
_OF_INITRD_NETWORK = re.compile(r"(ip|nameserver|vlan|bond|bridge|team|ifname|bootdev|BOOTIF)=")
_CGROUP_V1 = re.compile(r"systemd\.(unified_cgroup_hierarchy=(0|false|no)|legacy_systemd_cgroup)")
_SECURITY_MODULES = ("landlock", "lockdown", "yama", "selinux")
_NO_SELINUX = "can turn off SELinux, which keeps containers from the host's files and secrets"


def problem(word: str) -> str:
    """Return why an argument cannot be added, or ""."""
    if not _PLAIN.fullmatch(word):
        return "it must be ASCII text without quotes or backslashes"
    name, _, value = word.partition("=")
    if name == "lockdown" and value not in ("integrity", "confidentiality"):
        return "lockdown can only be made stricter, with lockdown=confidentiality"
    if name == "lsm" and "lockdown" not in value.split(","):
        return f"lockdown cannot be turned off: keep {','.join(_SECURITY_MODULES)} in the list"
    return "it belongs to the verified boot" if _RESERVED.match(word) else ""


def why_ignored(word: str) -> str:
    """Return why an argument has no effect on this system, or "" if no reason is known."""
    if _CGROUP_V1.match(word):
        return "there is only cgroup v2"
    if _OF_INITRD_NETWORK.match(word):
        return "only the initrd of other distributions reads it; use a file in /etc/systemd/network"
    return "only other distributions read it" if _FOREIGN.match(word) else ""


def security_warning(word: str, *, is_metal: bool) -> str:
    """Return a warning if an argument for the security modules may surprise its author, or "".

    The warning continues a sentence that begins with the argument. For example, `lsm=lockdown,yama`
    "turns off landlock, selinux". `selinux=0` works on the metal flavor, but has no effect on the
    default kernel.
    """
    name, _, value = word.partition("=")
    if name == "lsm":
        return _module_list_warning(value.split(","), is_metal=is_metal)
    if name in ("enforcing", "selinux") and value != "1":
        return _NO_SELINUX if is_metal else "has no effect: SELinux is always enforcing"
    if name == "security" and value != "selinux":
        return "has no effect: the built-in lsm= overrides it" if is_metal else _NO_SELINUX
    return ""


def _module_list_warning(listed: list[str], *, is_metal: bool) -> str:
    if lost := [module for module in _SECURITY_MODULES if module not in listed]:
        return f"turns off {', '.join(lost)}: it replaces the kernel's whole list"
    added = [module for module in listed if module not in (*_SECURITY_MODULES, "capability")]
    if added and not is_metal:
        return f"names {', '.join(added)}, which the default kernel lacks"
    return ""


def fixed(cmdline: str) -> list[str]:
    """Return the arguments of a command line that no config can remove."""
    return cmdline.partition(MARKER)[0].split()


def to_add(config: KernelArguments, stored: Sequence[str], present: Sequence[str]) -> list[str]:
    """Return all arguments that the add-on is to have once a config is applied.

    `stored` are the arguments that earlier configs have added. They stay, unless this config lists
    them as unwanted. The config's wanted arguments follow, except for those in `present`, which
    the kernel gets anyway.

    For example, `nosmt debug` is stored, and the config wants `quiet` and does not want `debug`.
    The result is `nosmt quiet`.
    """
    kept = [word for word in stored if word not in config.unwanted]
    new = [word for word in config.wanted if word not in present]
    return list(dict.fromkeys((*kept, *new)))
