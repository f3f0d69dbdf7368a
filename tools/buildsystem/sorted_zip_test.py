import io
import zipfile

import pytest

from tools.buildsystem.sorted_zip import normalised


def _zip(names: list[str], mode: int = 0o755) -> bytes:
    target = io.BytesIO(b"#!/usr/bin/env python3\n")
    target.seek(0, io.SEEK_END)
    with zipfile.ZipFile(target, "a") as made:
        for name in names:
            info = zipfile.ZipInfo(name, (1980, 1, 1, 0, 0, 0))
            info.external_attr = mode << 16
            made.writestr(info, b"" if name.endswith("/") else name.encode())
    return target.getvalue()


def test_the_order_of_members_does_not_matter() -> None:
    one, other = _zip(["b/", "b/x", "a"]), _zip(["a", "b/", "b/x"])
    assert one != other
    assert normalised(one) == normalised(other)


@pytest.mark.parametrize("umask", [0o002, 0o027, 0o077])
@pytest.mark.parametrize("mode", [0o666, 0o777])
def test_the_umask_does_not_matter(umask: int, mode: int) -> None:
    assert normalised(_zip(["a"], mode & ~umask)) == normalised(_zip(["a"], mode & ~0o022))


def test_members_and_the_shebang_are_preserved() -> None:
    made = normalised(_zip(["b/", "b/x", "a"]))
    assert made.startswith(b"#!/usr/bin/env python3\nPK")
    with zipfile.ZipFile(io.BytesIO(made)) as file:
        assert file.namelist() == ["a", "b/", "b/x"]
        assert file.read("b/x") == b"b/x"
        assert {info.external_attr >> 16 for info in file.infolist()} == {0o755}
