"""The address under which this machine last registered.

After a move, the old registration lasts until its lease expires. This tells it from that of
another machine with the same ID.
"""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path

from services.lib import files

PATH = Path("/var/lib/fleet/last-address")
_BOOT_ID = Path("/proc/sys/kernel/random/boot_id")


class LastAddress:
    """A file with the address and the ID of the boot in which it was saved.

    A copy of the disk has the same file, so it proves something only if it is from this boot.
    """

    def __init__(self, path: Path, boot_id: Path = _BOOT_ID) -> None:
        self._path = path
        self._boot = "unknown"
        self._saved_boot = ""
        self.address = ""
        with suppress(OSError, ValueError):
            self._boot = boot_id.read_text().strip()
            self.address, self._saved_boot = path.read_text().split()

    @property
    def is_of_this_boot(self) -> bool:
        return self._saved_boot == self._boot

    def save(self, address: str) -> None:
        is_saved = address == self.address and self.is_of_this_boot
        if address and not is_saved:
            self.address = address
            self._saved_boot = self._boot
            with suppress(OSError):
                files.write(self._path, f"{address} {self._boot}\n".encode(), mode=0o644)
