"""The selection of a context's files."""

import os

import pytest

from services.lib.buildkit import BuildKitError
from services.lib.buildkit.walk import follow_links, walk

FILES = ("a-b", "a/b", "a/c.log", "d/e/f.log", "d/e/keep", "top.log", "é/[x]")


@pytest.fixture
def top(tmp_path):
    for name in FILES:
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).touch()
    return tmp_path


def paths(top, **filters):
    return [path for path, _ in walk(str(top), **filters)]


def test_entries_come_depth_first_in_the_order_of_their_bytes(tmp_path):
    (tmp_path / "a").mkdir()
    for name in (b"a/b", b"a-b", b"\xff", "\U0001f600".encode(), b"B"):
        (tmp_path / os.fsdecode(name)).touch()
    assert paths(tmp_path) == ["B", "a", "a/b", "a-b", "\U0001f600", "\udcff"]


@pytest.mark.parametrize(
    ("patterns", "left_out"),
    [
        (["*.log"], ["top.log"]),
        (["*/*.log"], ["a/c.log"]),
        (["**/*.log"], ["a/c.log", "d/e/f.log", "top.log"]),
        (["**.log"], ["a/c.log", "d/e/f.log", "top.log"]),
        (["a"], ["a/b", "a/c.log"]),
        (["./a/", " a?b "], ["a-b", "a/b", "a/c.log"]),
        (["d/**"], ["d/e/f.log", "d/e/keep"]),
        (["d", "!d/e/keep"], ["d/e/f.log"]),
        (["d", "!**/keep"], ["d/e/f.log"]),
        (["!d/e/keep", "d"], ["d/e/f.log", "d/e/keep"]),
        (["*", "!a", "a/*.log"], ["a-b", "a/c.log", "d/e/f.log", "d/e/keep", "top.log", "é/[x]"]),
        (["[^a-d]*"], ["top.log", "é/[x]"]),
        (["é/[[]x]"], ["é/[x]"]),
        ([r"é/\[x\]"], ["é/[x]"]),
    ],
)
def test_ignore_patterns(top, patterns, left_out):
    found = paths(top, exclude=patterns)
    assert [name for name in FILES if name not in found] == left_out


def test_an_ignored_directory_is_sent_only_for_an_exception_in_it(top):
    assert paths(top, exclude=["*", "!**/keep"]) == ["d", "d/e", "d/e/keep"]
    assert paths(top, include=["d/e/f.log", "a/none"]) == ["d", "d/e", "d/e/f.log"]


def test_an_ignored_directory_is_not_read(top, monkeypatch):
    read, scandir = [], os.scandir
    monkeypatch.setattr(os, "scandir", lambda path: read.append(path) or scandir(path))
    paths(top, exclude=["d", "é", "!a/*"])
    assert read == [str(top), str(top / "a")]


@pytest.mark.parametrize("pattern", ["[a", "a\\", "!", "[z-a]"])
def test_an_invalid_pattern_is_named(top, pattern):
    with pytest.raises(BuildKitError, match="is not valid"):
        paths(top, exclude=[pattern])


def test_links_are_followed_within_the_context(top):
    links = {"one": "two", "two": "/d/e", "out": "../../a/b", "loop": "loop/x"}
    for name, target in links.items():
        (top / name).symlink_to(target)
    assert paths(top, follow=["one/keep"]) == ["d", "d/e", "d/e/keep", "one", "two"]
    assert paths(top, follow=["ou*"]) == ["a", "a/b", "out"]
    assert follow_links(str(top), ["loop"]) == ["loop"]
    assert paths(top, follow=["a", "."]) == paths(top)
