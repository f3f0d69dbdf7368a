"""The environment in which a scenario runs the commands of a vendor that it has made up."""

import os
from collections.abc import Mapping

from tools.vm import evidence

_HOST_SETTINGS = (
    evidence.VARIABLE,
    "STRAKE_ACCEL",
    "STRAKE_MIRROR",
    "STRAKE_DEBIAN_MIRROR",
    "STRAKE_DEBIAN_SNAPSHOT",
    "STRAKE_PYTHON",
)


def vendor_environment(caller: Mapping[str, str] = os.environ) -> dict[str, str]:
    """Keep what builds need on this host, but not the caller's brand, keys and repository."""
    return {
        name: value
        for name, value in caller.items()
        if name in _HOST_SETTINGS or not name.startswith("STRAKE_")
    }
