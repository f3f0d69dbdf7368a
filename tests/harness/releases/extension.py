"""Derive the system extension of a derived release, without rebuilding it."""

import tempfile
from collections.abc import Iterator
from pathlib import Path
from uuid import UUID

from services.lib.disk import verity
from services.update.delta.image_blocks import Layout
from tools.image.sysext_step import write_image


def with_level(image: Path, target: Path, old: int, new: int) -> None:
    """Write a copy of a built extension that has another SYSEXT_LEVEL, and a matching hash tree.

    The extension-release file is too short to be compressed, so it is patched in place.

    Raises:
        ValueError: the image does not have the level `old`, or `new` differs in length.
    """
    with image.open("rb") as file:

        def read(start: int, length: int) -> Iterator[bytes]:
            file.seek(start)
            yield file.read(length)

        layout = Layout.read(read, image.stat().st_size)
        (data,) = read(layout.data_offset, layout.blocks * verity.BLOCK)
    before, after = (f"\nSYSEXT_LEVEL={level}\n".encode() for level in (old, new))
    if data.count(before) != 1 or len(before) != len(after):
        raise ValueError(f"{image} does not have the level {old}, or {new} differs in length")
    with tempfile.TemporaryDirectory(dir=target.parent) as scratch:
        patched = Path(scratch, "usr.erofs")
        patched.write_bytes(data.replace(before, after))
        info, tree = verity.tree(patched, layout.salt, UUID(int=new))
        write_image(target, patched, tree, info, target.name)
