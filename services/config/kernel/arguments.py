"""The rules for added kernel arguments."""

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
_RESERVED = re.compile(
    r"(--|r[ow]|(rd)?init|root(fstype|flags)?|lockdown|dm[-_]mod\.\w+|strake\.[\w.-]+)(=|$)"
)
_FOREIGN = re.compile(r"(coreos|flatcar|ignition|ostree|rd)\.(?!config\.url=)")
_CGROUP_V1 = re.compile(r"systemd\.(unified_cgroup_hierarchy=(0|false|no)|legacy_systemd_cgroup)")


def problem(word: str) -> str:
    """Return why an argument cannot be added, or ""."""
    if not _PLAIN.fullmatch(word):
        return "it must be ASCII text without quotes or backslashes"
    return "it belongs to the verified boot" if _RESERVED.match(word) else ""


def why_ignored(word: str) -> str:
    """Return why an argument has no effect on this system, or "" if no reason is known."""
    if _CGROUP_V1.match(word):
        return "there is only cgroup v2"
    return "only other distributions read it" if _FOREIGN.match(word) else ""


def fixed(cmdline: str) -> list[str]:
    """Return the arguments of a command line that no config can remove."""
    return cmdline.partition(MARKER)[0].split()


def to_add(config: KernelArguments, stored: Sequence[str], present: Sequence[str]) -> list[str]:
    """Return the arguments to store in place of `stored`. `present` need not be stored."""
    kept = [word for word in stored if word not in config.unwanted]
    new = [word for word in config.wanted if word not in present]
    return list(dict.fromkeys((*kept, *new)))
