"""The time of modification that all files of an image have."""

from __future__ import annotations

import re
import zlib
from collections.abc import Mapping
from datetime import UTC, datetime, timedelta

from services.lib.release.version import parse_version
from tools.image.tree.nodes import Node, content

_BEFORE_BUILD_0 = datetime(2025, 12, 31, tzinfo=UTC)
_BRANCH_S = 6 * 3600
_PATCH_S = 600


def of(tree: Mapping[str, Node]) -> int:
    """Return a time that grows with the version, and differs between builds of one version.

    Python's bytecode and web servers take a file of the same time and size for the same file.

    Each build number has a day, each branch six hours of it, and each patch ten minutes. The
    contents of the tree select a second within those ten minutes.
    """
    version_ids = re.findall(
        r'(?m)^VERSION_ID="?([\d.]+)', content(tree, "usr/lib/os-release").decode()
    )
    version = parse_version(version_ids[0])
    start_of_day = int((_BEFORE_BUILD_0 + timedelta(days=version.build)).timestamp())
    digests = sorted(node.blob.sha256 for node in tree.values() if node.blob)
    variation_s = zlib.crc32("".join(digests).encode()) % _PATCH_S
    return start_of_day + version.branch * _BRANCH_S + version.patch * _PATCH_S + variation_s
