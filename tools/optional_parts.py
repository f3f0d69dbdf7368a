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
class Removable:
    """What goes with a part or a package.

    Attributes:
        files: patterns of the base's own files that belong to it.
        needed_by: the parts that cannot work without it.
    """

    files: tuple[str, ...] = ()
    needed_by: tuple[str, ...] = ()


PARTS: Mapping[str, Removable] = {
    "etcd": Removable(
        ("usr/bin/etcd*", f"{_UNITS}/etcd*", "usr/lib/strake/await-etcd"), needed_by=("fleet",)
    ),
    "fleet": Removable(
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
    "gear": Removable(
        ("etc/ssh/sshd_config.d/gear.conf", "etc/sudoers.d/gear", "usr/bin/gear", f"{_UNITS}/gear*")
    ),
    "rkt": Removable(("usr/bin/rkt",)),
    **{name: Removable() for name in extension_names.STANDARD},
}

PACKAGES: Mapping[str, Removable] = {
    "git": Removable(needed_by=("gear",)),
    "iputils-ping": Removable(),
    "jq": Removable(),
    "less": Removable(),
    "qemu-guest-agent": Removable(
        (
            "usr/lib/strake/guest-agent",
            "usr/lib/udev/rules.d/60-qemu-guest-agent.rules",
            f"{_UNITS}/qemu-guest-agent.service",
        )
    ),
    "rsync": Removable(),
    "systemd-timesyncd": Removable(),
    "vim-tiny": Removable(),
    "wireguard-tools": Removable(),
}


def files(packages: Iterable[str], parts: Iterable[str]) -> list[str]:
    """Return the patterns of the base's own files that go with some packages and parts."""
    entries = (*(PACKAGES[name] for name in packages), *(PARTS[name] for name in parts))
    return [pattern for entry in entries for pattern in entry.files]
