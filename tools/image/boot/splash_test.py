import struct

import pytest

from tools.image.boot import splash
from tools.image.errors import ImageError


def picture(height=1, compression=0):
    header = struct.pack("<IiiHHI20x", 40, 1, height, 1, 24, compression)
    return struct.pack("<2sI4xI", b"BM", 58, 54) + header + bytes(4)


def test_a_plain_picture_is_taken():
    assert splash.checked(picture()) == picture()


@pytest.mark.parametrize(
    ("data", "problem"),
    [
        (b"\x89PNG", "not a BMP"),
        (picture()[:-1], "not a BMP"),
        (picture(compression=1), "compressed"),
        (picture(height=-1), "reverse order"),
    ],
)
def test_what_the_stub_would_not_show_is_refused(data, problem):
    with pytest.raises(ImageError, match=problem):
        splash.checked(data)
