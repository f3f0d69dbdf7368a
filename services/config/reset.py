"""Lists the disks that the machine's config will erase after a factory reset.

`strakectl reset` prints this before it asks. The status is 1 if the list may be incomplete.
"""

from __future__ import annotations

import sys
from collections.abc import Iterator
from functools import partial
from pathlib import Path

from services.config import addresses, fetching, sources
from services.config.apply import wipes
from services.config.desired import Context
from services.config.errors import ConfigError
from services.config.esp import has_esp
from services.config.machine import LocalMachine, MachineView
from services.config.read import is_first_boot_only, read
from services.config.sources import brand_default, locations
from services.config.sources.client import Client
from services.config.sources.metadata import Metadata
from services.lib.cli.exits import report_errors
from services.lib.text.controls import printable

_SEPARATE_VAR = "/state/var.device"
"""It exists if /var has a file system of its own, which a reset does not erase."""


class SystemAfterReset(sources.System):
    """The machine's datasources, as the boot after a reset will find them."""

    def read(self, path: str) -> bytes | None:
        """Read a file, or return None if it is missing or the reset erases it.

        Datasources read copies of /boot and /oem that were made in /run at boot. The originals may
        have changed since, so those are read instead.
        """
        if path.startswith("/var/") and super().read(_SEPARATE_VAR) is None:
            return None
        return super().read(path.replace(locations.BOOT, "/boot").replace(locations.OEM, "/oem"))


def losses(
    metadata: Metadata, system: sources.System, machine: MachineView, root: Path
) -> Iterator[str]:
    """Yield a sentence for each device that loses data. Raises ConfigError or OSError."""
    # A reset forgets that the owner's config has replaced the brand's.
    user_data = metadata.user_data or system.read(brand_default.CONFIG)
    context = Context(addresses=addresses.UNSUBSTITUTED, cmdline=system.value("/proc/cmdline"))
    for data in (metadata.vendor_data, user_data):
        if not data or not is_first_boot_only(data):
            continue
        desired = read(data, context, partial(fetching.fetch, max_retry_s=3)).desired
        if desired is None:
            raise ConfigError("the platform's config is invalid, or a part of it is unavailable")
        # An entry wipes its disk only once. The record of that survives a reset only on the ESP.
        if has_esp(root):
            desired = wipes.without_used(desired, machine, wipes.load_for(desired, root))
        yield from wipes.losses(desired, machine)
    if not metadata.complete:
        raise ConfigError(f"the platform does not answer: {'; '.join(metadata.notes)}")


@report_errors()
def main() -> int:
    """Ask the platform for its config as a boot does, and print the list."""
    system = SystemAfterReset()
    platform = sources.platform(system)
    metadata = sources.local(platform, system)
    if sources.is_online(platform, system):
        metadata = metadata.merge(sources.network(platform, system, Client(platform.metadata_urls)))
    for line in losses(metadata, system, LocalMachine(), Path("/")):
        print(f"WARNING: after the reset, {printable(line)}.", flush=True)
    return 0


if __name__ == "__main__":
    sys.exit(main())
