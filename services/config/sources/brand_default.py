"""The default config that a brand has put into the image, for a machine that is given none.

Once the owner has supplied a config, the default is never used again. The owner's config may be on
a drive that is removed after the first boot, so a marker file records that there has been one.
"""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

from services.config.sources.metadata import Metadata
from services.config.sources.system import System
from services.lib import files

CONFIG = "/usr/lib/strake/default-config"
_REPLACED = "/var/lib/strake/config/default-replaced"


def complete(metadata: Metadata, system: System, root: Path = Path("/")) -> Metadata:
    """Return the result of all datasources, with the default config if none of them has user data.

    The default config is not used if a datasource has failed, because that datasource may have user
    data. Nor is it used on a live system, which runs from memory, because a config may format
    disks.

    Raises:
        OSError: the marker that the owner has given a config cannot be written.
    """
    default = system.read(CONFIG)
    if not default or system.read(_REPLACED) is not None:
        return metadata
    if metadata.user_data:
        marker = root / _REPLACED.lstrip("/")
        marker.parent.mkdir(parents=True, exist_ok=True)
        files.write(marker, b"The owner's config has replaced the default one.\n")
        return metadata
    is_live = system.arguments.get("strake.state") == "memory"
    if is_live or not metadata.complete:
        return metadata
    return replace(metadata, user_data=default)
