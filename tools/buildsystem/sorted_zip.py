"""Make a zip file reproducible by sorting its members and giving them fixed permissions.

pex writes members in directory order, with permissions that depend on the umask at the time pex was
installed. Usage: sorted_zip.py FILE. Any prefix before the first member (a `#!` line) is kept.
"""

import io
import stat
import sys
import zipfile
from pathlib import Path

_MEMBER = b"PK\x03\x04"
"""The signature with which each member of a zip file begins."""


def normalised(data: bytes) -> bytes:
    """Return the archive with its members sorted by name, uncompressed, with modes 644 or 755."""
    target = io.BytesIO()
    target.write(data[: data.index(_MEMBER)])
    with zipfile.ZipFile(io.BytesIO(data)) as source, zipfile.ZipFile(target, "a") as archive:
        for member in sorted(source.infolist(), key=lambda info: info.filename):
            # The upper 16 bits are the Unix mode, and the lower ones are attributes of MS-DOS.
            mode, dos_flags = divmod(member.external_attr, 1 << 16)
            permissions = 0o755 if mode & stat.S_IXUSR else 0o644
            member.external_attr = (stat.S_IFMT(mode) | permissions) << 16 | dos_flags
            archive.writestr(member, source.read(member), zipfile.ZIP_STORED)
    return target.getvalue()


if __name__ == "__main__":
    path = Path(sys.argv[1])
    path.write_bytes(normalised(path.read_bytes()))
