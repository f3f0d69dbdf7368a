"""Plans the encrypted volumes of a config. `services.config.encryption` carries out the steps."""

from __future__ import annotations

import re
from collections.abc import Iterator

from services.config.apply.steps import ListVolume, MakeLink, Run, Step, Write
from services.config.desired import DesiredState, Luks
from services.lib.systemd import systemctl

_UNITS = "/etc/systemd/system"
_REMOTE = "remote-cryptsetup.target"
_TANG = """[Unit]
Wants=network-online.target
After=network-online.target

[Service]
ExecStartPre=/usr/bin/strakectl encryption open {name}
StandardError=journal+console
"""
"""A drop-in for the unit of a volume that is bound to Tang. It opens it once the network is up."""


def at_boot(desired: DesiredState) -> Iterator[Step]:
    """Yield the steps that make later boots open the volumes."""
    for volume in desired.volumes:
        yield ListVolume(volume)
        if volume.tang:
            text = _TANG.format(name=volume.name)
            yield Write(f"{_UNITS}/{_unit(volume)}.d/tang.conf", text.encode(), 0o644)
    if any(volume.tang for volume in desired.volumes):
        yield MakeLink(
            f"{_UNITS}/multi-user.target.wants/{_REMOTE}", f"/usr/lib/systemd/system/{_REMOTE}"
        )


def start(desired: DesiredState) -> Iterator[Step]:
    """Yield the steps that hand the open volumes to systemd, which closes them at shutdown."""
    if desired.volumes:
        yield Run(systemctl.command("daemon-reload"), critical=False)
        units = map(_unit, desired.volumes)
        yield Run(systemctl.command("--no-block", "start", *units), critical=False)


def _unit(volume: Luks) -> str:
    """Return the unit that opens a volume. The name is escaped as by systemd-escape."""
    escaped = re.sub(r"[^\w.]", lambda match: f"\\x{ord(match[0]):02x}", volume.name)
    return f"systemd-cryptsetup@{escaped}.service"
