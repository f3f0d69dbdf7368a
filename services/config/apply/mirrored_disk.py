"""Mirrors the system disk, with /usr/lib/strake/mirror.

STATE is in use when a config is read. So provisioning leaves a request and reboots, and preinit
turns STATE into an array with one disk. The other disks are added to the array when the rest of the
config is applied. If an installer has set up the mirror, it has done all of that already.
"""

from __future__ import annotations

from pathlib import Path

from services.config.apply.steps import Run
from services.config.commands import run
from services.config.desired import DesiredState
from services.config.errors import ConfigError
from services.lib.disk import luks, mirrored_disk


def prepare(desired: DesiredState, root: Path, *, at_boot: bool) -> bool:
    """Request the array, if a config needs one. Return whether to reboot. Raises ConfigError."""
    if not desired.mirror or mirrored_disk.array(root):
        return False
    try:
        if not at_boot:
            raise ConfigError("only a config that is applied at boot can do that")
        if (root / luks.ENCRYPTED_STATE.relative_to("/")).exists():
            raise ConfigError("STATE is encrypted already; mirror a new installation")
        # preinit leaves these files, with the reason, if there is no STATE or the mirror failed.
        for flag in ("volatile", "mirror-failed"):
            if (path := root / "run/strake" / flag).exists():
                raise ConfigError(" ".join(path.read_text(errors="replace").split()))
        run(mirrored_disk.PROGRAM, "request", *desired.mirror)
    except ConfigError as error:
        reason = error.message.removeprefix("error: ")
        raise ConfigError(f"cannot mirror the system disk: {reason}") from error
    return True


def withdraw(root: Path) -> None:
    """Take back the request of a config that is rejected after all."""
    (root / mirrored_disk.REQUEST.relative_to("/")).unlink(missing_ok=True)


def steps(desired: DesiredState) -> list[Run]:
    """Return the step that adds the disks that the mirror has never had.

    The command is that of `prepare`. Once the array exists, it adds disks and leaves no request.
    """
    return [Run((mirrored_disk.PROGRAM, "request", *desired.mirror))] if desired.mirror else []
