"""A derived extension has another level, and a hash tree that matches."""

from uuid import UUID

import pytest

from services.lib.disk import gpt, verity
from tests.harness.releases.extension import with_level
from tools.image.sysext_step import write_image


def test_the_level_is_replaced(tmp_path):
    data, old, new = (tmp_path / name for name in ("data", "old.raw", "new.raw"))
    data.write_bytes(b"ID=acme\nSYSEXT_LEVEL=324\n".ljust(3 * verity.BLOCK, b"x"))
    info, tree = verity.tree(data, b"salt", UUID(int=1))
    write_image(old, data, tree, info, "seed")
    with_level(old, new, 324, 325)
    image = new.read_bytes()
    part = gpt.decode(image, len(image) // gpt.SECTOR).partitions[0]
    data.write_bytes(image[part.offset : part.offset + 3 * verity.BLOCK])
    assert data.read_bytes().startswith(b"ID=acme\nSYSEXT_LEVEL=325\n")
    assert verity.tree(data, b"salt", UUID(int=1))[0].partition_uuid == part.uuid
    with pytest.raises(ValueError, match="differs in length"):
        with_level(old, new, 324, 1000)
