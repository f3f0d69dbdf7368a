"""Rebuilding a disk image from the blocks of another one, and from range requests."""

import io
import random

import pytest

from services.lib.disk.verity import BLOCK
from services.update.delta import image_blocks
from services.update.errors import IntegrityError
from services.update.extensions.testkit import disk_image

DATA = random.Random(1).randbytes(400 * BLOCK)


def rebuild(published, *sources):
    """Return the rebuilt image and the number of bytes that were downloaded."""
    lengths = []

    def fetch(start, length):
        lengths.append(length)
        yield published[start : start + length]

    plan = image_blocks.plan(fetch, len(published), [io.BytesIO(each) for each in sources])
    expected, target = sum(lengths) + plan.bytes, io.BytesIO(bytes(len(published)))
    image_blocks.write(plan, fetch, target, lambda _: None)
    assert sum(lengths) == expected
    return target.getvalue(), expected


@pytest.mark.parametrize(
    "data",
    [DATA, b"x" * BLOCK + DATA, DATA[BLOCK:], DATA[:-1] + b"x", DATA + bytes(2 * BLOCK)],
    ids=["same", "shifted", "shorter", "changed", "zeros"],
)
def test_only_new_blocks_are_downloaded(tmp_path, data):
    new = disk_image(tmp_path, data)
    rebuilt, downloaded = rebuild(new, disk_image(tmp_path, DATA))
    assert rebuilt == new
    assert downloaded < 20 * BLOCK


def test_without_a_source_everything_is_downloaded(tmp_path):
    new = disk_image(tmp_path, DATA)
    assert rebuild(new)[0] == new


@pytest.mark.parametrize("block", [0, 100, 416, 417, 419])
def test_a_damaged_table_block_or_tree_is_noticed(tmp_path, block):
    image = bytearray(disk_image(tmp_path, DATA))
    image[block * BLOCK : (block + 1) * BLOCK] = b"\xff" * BLOCK
    with pytest.raises(IntegrityError):
        rebuild(bytes(image))


@pytest.mark.parametrize("image", [b"", b"hsqs" + DATA], ids=["empty", "squashfs"])
def test_an_image_of_another_format(image):
    with pytest.raises(IntegrityError, match="the image has no"):
        rebuild(image)
