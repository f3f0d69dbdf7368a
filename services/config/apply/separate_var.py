"""Plans the move of /var to a file system of its own.

/var is in use when a config is read. So provisioning prepares the disks, leaves a request and
reboots. /usr/lib/strake/mount-var copies /var, and the config is then applied. STATE is the
machine's writable partition, which has /var until then.
"""

from __future__ import annotations

from dataclasses import replace

from services.config.desired import DesiredState, Filesystem
from services.config.machine import MachineView

PATH = "/var"
REQUEST = "/state/var.request"
_RECORD = "/state/var.device"
"""The request exists before the move, and the record after it.

Both files have one line: the file system's UUID, its type, and its mount options.
"""
_ENCRYPTED = "/run/strake/encrypted"
_OBSTACLES = {
    "/run/strake/volatile": "this machine keeps no state",
    _ENCRYPTED: "it would stay unencrypted, unlike STATE",
    "/run/strake/var-failed": "it could not be copied; see `journalctl -k -g preinit`",
}
"""The flag files that rule out a separate /var, each with the reason."""


def pending(desired: DesiredState, machine: MachineView) -> Filesystem | None:
    """Return the file system that /var has yet to move to."""
    return None if machine.node(_RECORD) else _filesystem(desired)


def check(desired: DesiredState, machine: MachineView, refusals: list[str]) -> None:
    """Refuse a separate /var that this machine cannot get."""
    if not (filesystem := _filesystem(desired)):
        return
    reasons = [reason for flag, reason in _OBSTACLES.items() if machine.node(flag)]
    if desired.state_volume:
        reasons.append(_OBSTACLES[_ENCRYPTED])
    if machine.node(_RECORD):
        volume = machine.volume(filesystem.device)
        if not volume or volume.uuid.encode() not in machine.content(_RECORD).split()[:1]:
            reasons.append("it is already on another file system")
        elif filesystem.wipe:
            reasons.append("that file system is in use and cannot be wiped")
    refusals += [f"cannot move /var to {filesystem.device}: {reason}" for reason in reasons]


def disks_only(desired: DesiredState) -> DesiredState:
    """Return the part of a config that is applied before the reboot."""
    return DesiredState(
        first_boot_only=True,
        disks=desired.disks,
        arrays=desired.arrays,
        volumes=desired.volumes,
        filesystems=tuple(replace(entry, path="") for entry in desired.filesystems),
    )


def request(filesystem: Filesystem, uuid: str) -> bytes:
    """Return the content of the request."""
    return f"{uuid} {filesystem.kind} {','.join(filesystem.mount_options) or 'defaults'}\n".encode()


def _filesystem(desired: DesiredState) -> Filesystem | None:
    return next((entry for entry in desired.filesystems if entry.path == PATH), None)
