"""UDF images, the format of the provisioning disk that Azure attaches at first boot."""

from __future__ import annotations

import io
from collections.abc import Mapping

from pycdlib.pycdlib import PyCdlib


def image(label: str, files: Mapping[str, bytes]) -> bytes:
    """Return a UDF image with `files` in its root directory.

    pycdlib always writes an ISO 9660 file system too (a UDF bridge disc). That file system is left
    empty and unlabelled, so a reader finds the files only if it mounts the image as UDF.
    """
    disc = PyCdlib()
    disc.new(vol_ident=label, udf="2.60")
    disc.pvd.volume_identifier = b" " * 32
    for name, data in files.items():
        disc.add_fp(io.BytesIO(data), len(data), udf_path=f"/{name}")
    output = io.BytesIO()
    disc.write_fp(output)
    disc.close()
    return output.getvalue()
