"""The writing of a result into a directory."""

import stat

import pytest

from services.lib.buildkit import BuildKitError, modes
from services.lib.buildkit.receive import TreeWriter
from services.lib.buildkit_api.session_pb2 import Stat


def entry(path, mode=stat.S_IFREG | 0o644, **fields):
    return Stat(path=path, mode=modes.to_go(mode), **fields)


@pytest.mark.parametrize(
    "bad",
    [
        entry(b"../x"),
        entry(b"/x"),
        entry(b".."),
        entry(b"link/x"),
        entry(b"link"),
        entry(b"hard", link=b"../outside"),
        entry(b"hard", link=b"link"),
    ],
)
def test_nothing_is_written_outside(tmp_path, bad):
    writer = TreeWriter(tmp_path / "top")
    writer.add(entry(b"link", stat.S_IFLNK | 0o777, link=b".."))
    with pytest.raises(BuildKitError, match="invalid entry"):
        writer.add(bad)
    assert [path.name for path in tmp_path.iterdir()] == ["top"]


def test_a_result_replaces_links_and_keeps_other_files(tmp_path):
    top, outside = tmp_path / "top", tmp_path / "outside"
    outside.mkdir()
    writer = TreeWriter(top)
    (top / "d").symlink_to(outside)
    (top / "kept").mkdir()
    writer.add(entry(b"d", stat.S_IFDIR | 0o555, mtime_ns=7))
    number = writer.add(entry(b"d/f", stat.S_IFREG | 0o2750, size=2))
    for data in (b"a", b"b", b""):
        assert writer.incomplete
        writer.write(number, data)
    writer.finish()
    assert ((top / "d/f").read_bytes(), list(outside.iterdir())) == (b"ab", [])
    assert ((top / "d").stat().st_mtime_ns, (top / "d/f").stat().st_mode) == (7, 0o102750)
    with pytest.raises(BuildKitError, match="kept is a directory"):
        writer.add(entry(b"kept"))
    (top / "d").chmod(0o755)


def test_an_interrupted_transfer_leaves_the_old_files(tmp_path):
    old = {"complete": "old", "cut": "old", "link": "old"}
    for name, text in old.items():
        (tmp_path / name).write_text(text)
    writer = TreeWriter(tmp_path)
    complete, cut = (writer.add(entry(name, size=3)) for name in (b"complete", b"cut"))
    writer.add(entry(b"link", link=b"complete"))
    for number, data in ((complete, b"new"), (complete, b""), (cut, b"n")):
        writer.write(number, data)
    writer.close()
    assert {path.name: path.read_text() for path in tmp_path.iterdir()} == old
