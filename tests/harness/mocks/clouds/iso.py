"""ISO 9660 images with Joliet file names, like those of `genisoimage -joliet`."""

from __future__ import annotations

import io
import re
from collections.abc import Mapping
from pathlib import PurePosixPath

from pycdlib.pycdlib import PyCdlib


def image(label: str, files: Mapping[str, bytes]) -> bytes:
    """Return an ISO 9660 image of `files`, whose paths may include directories."""
    disc = PyCdlib()
    disc.new(interchange_level=3, vol_ident=label, joliet=3)
    paths = {PurePosixPath("/", name): data for name, data in files.items()}
    for directory in sorted({parent for path in paths for parent in path.parents if parent.name}):
        disc.add_directory(_iso_path(directory), joliet_path=str(directory))
    for path, data in paths.items():
        disc.add_fp(io.BytesIO(data), len(data), f"{_iso_path(path)};1", joliet_path=str(path))
    output = io.BytesIO()
    disc.write_fp(output)
    disc.close()
    return output.getvalue()


def _iso_path(path: PurePosixPath) -> str:
    """Restrict a path to the character set of plain ISO 9660."""
    return re.sub(r"[^A-Z0-9_./]", "_", str(path).upper())
