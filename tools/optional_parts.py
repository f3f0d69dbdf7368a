"""The parts and packages of the base that a brand can leave out, under `[remove]` in brand.toml.

Everything else stays, because booting, provisioning, updates or rollbacks depend on it.
build-support/macros.py has the Python packages that go with each part.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from services.lib.release import extension_names

_UNITS = "usr/lib/systemd/system"


@dataclass(frozen=True, slots=True)
class Optional:
    """What goes with a part or a package.

    Attributes:
        files: patterns of the base's own files that belong to it.
        needed_by: the parts that cannot work without it.
    """

    files: tuple[str, ...] = ()
    needed_by: tuple[str, ...] = ()


PARTS: Mapping[str, Optional] = {
    "etcd": Optional(
        ("usr/bin/etcd*", f"{_UNITS}/etcd*", "usr/lib/strake/await-etcd"), needed_by=("fleet",)
    ),
    "fleet": Optional(
        (
            "usr/bin/flanneld",
            "usr/bin/fleet*",
            "usr/lib/strake/fleet-*",
            "usr/lib/strake/hide-user-data.nft",
            "usr/lib/systemd/network/01-flannel.network",
            f"{_UNITS}/flannel*",
            f"{_UNITS}/fleet*",
            f"{_UNITS}/strake-cluster-*",
        )
    ),
    "gear": Optional(
        ("etc/ssh/sshd_config.d/gear.conf", "etc/sudoers.d/gear", "usr/bin/gear", f"{_UNITS}/gear*")
    ),
    "rkt": Optional(("usr/bin/rkt",)),
    **{name: Optional() for name in extension_names.STANDARD},
}

PACKAGES: Mapping[str, Optional] = {
    "git": Optional(needed_by=("gear",)),
    "iputils-ping": Optional(),
    "jq": Optional(),
    "less": Optional(),
    "qemu-guest-agent": Optional(
        (
            "usr/lib/strake/guest-agent",
            "usr/lib/udev/rules.d/60-qemu-guest-agent.rules",
            f"{_UNITS}/qemu-guest-agent.service",
        )
    ),
    "rsync": Optional(),
    "systemd-timesyncd": Optional(),
    "vim-tiny": Optional(),
    "wireguard-tools": Optional(),
}


def files(packages: Iterable[str], parts: Iterable[str]) -> list[str]:
    """Return the patterns of the base's own files that go with some packages and parts."""
    entries = (*(PACKAGES[name] for name in packages), *(PARTS[name] for name in parts))
    return [pattern for entry in entries for pattern in entry.files]
