"""The boot logo, which systemd's stub shows from the UKI's section `.splash`.

The stub shows nothing, and says nothing, if it cannot read the picture.
"""

from __future__ import annotations

import struct

from services.lib.text.sizes import mebibytes
from tools.image.errors import ImageError

_HEADER = struct.Struct("<2sI8xIiixxHI")
"""The magic and size of the file, then the DIB header's size, width, height, depth, compression."""
_UNCOMPRESSED = 0
_BIT_FIELDS = 3
_MAX_BYTES = 32 << 20


def checked(picture: bytes) -> bytes:
    """Return a BMP file. Raises ImageError if the stub would not show it."""
    fields = _HEADER.unpack_from(picture.ljust(_HEADER.size, b"\0"))
    magic, size, header_size, width, height, depth, compression = fields
    # The DIB header must be at least a BITMAPINFOHEADER, which has 40 bytes. A negative height
    # means that the rows are stored from the top down.
    if magic != b"BM" or size != len(picture) or header_size < 40:
        problem = "is not a BMP file"
    elif compression != _UNCOMPRESSED and not (compression == _BIT_FIELDS and depth in (16, 32)):
        problem = "is compressed"
    elif width <= 0 or height <= 0:
        problem = "has its rows in reverse order"
    elif size > _MAX_BYTES:
        problem = f"is larger than {mebibytes(_MAX_BYTES)}"
    else:
        return picture
    raise ImageError(f"the boot_logo {problem}", "save it as an uncompressed BMP file with 24 bits")
