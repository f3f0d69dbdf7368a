from __future__ import annotations

import stat

import pytest

from tools.elf.testkit import Sample, build, file_entry, link_entry
from tools.elf.tree import Tree, TreeEntry
from tools.image.boot import initrd
from tools.image.boot.cpio import Member, directory, encode
from tools.image.errors import ImageError

LIBRARIES = "/usr/lib/x86_64-linux-gnu"
LOADER = "/lib64/ld-linux-x86-64.so.2"


def tree(**more: TreeEntry) -> Tree:
    """Return a merged-/usr tree with ld.so, and a shell and libc that are behind symlinks."""
    return Tree(
        {
            "/lib": link_entry("usr/lib"),
            "/lib64": link_entry("usr/lib64"),
            "/usr/lib64/ld-linux-x86-64.so.2": link_entry("../lib/x86_64-linux-gnu/ld.so.1"),
            f"{LIBRARIES}/ld.so.1": file_entry(build(Sample(soname="ld.so"))),
            f"{LIBRARIES}/libc.so.6": link_entry("libc-2.41.so"),
            f"{LIBRARIES}/libc-2.41.so": file_entry(build(Sample(soname="libc.so.6"))),
            "/usr/bin/sh": link_entry("dash"),
            "/usr/bin/dash": file_entry(build(Sample(interpreter=LOADER, needed=("libc.so.6",)))),
            "/usr/sbin/script": file_entry(b"#!/bin/sh\n"),
            **{f"/usr/bin/{name}": entry for name, entry in more.items()},
        }
    )


def paths(members: list[Member]) -> dict[str, str]:
    """Map the path of each symlink to its target, and of each file to an empty string."""
    return {
        member.path: member.data.decode() if stat.S_ISLNK(member.mode) else ""
        for member in members
        if not stat.S_ISDIR(member.mode)
    }


def test_includes_interpreter_and_libraries() -> None:
    assert paths(initrd.members(tree(), ["sh"])) == {
        "usr/bin/sh": "/usr/bin/dash",
        "usr/bin/dash": "",
        "usr/lib64/ld-linux-x86-64.so.2": f"{LIBRARIES}/ld.so.1",
        f"{LIBRARIES[1:]}/ld.so.1": "",
        f"{LIBRARIES[1:]}/libc.so.6": f"{LIBRARIES}/libc-2.41.so",
        f"{LIBRARIES[1:]}/libc-2.41.so": "",
    }


def test_includes_parent_directories() -> None:
    members = initrd.members(tree(), ["sh", "script"])
    folders = {m.path for m in members if stat.S_ISDIR(m.mode)}
    assert folders == {"usr", "usr/bin", "usr/sbin", "usr/lib", "usr/lib64", LIBRARIES[1:]}


@pytest.mark.parametrize(
    ("names", "message"),
    [
        (["nobody"], "no program nobody"),
        (["odd"], "needs libodd.so"),
        (["strange"], "no /lib64/other.so"),
    ],
)
def test_error_names_the_missing_file(names: list[str], message: str) -> None:
    odd = file_entry(build(Sample(interpreter=LOADER, needed=("libodd.so",))))
    strange = file_entry(build(Sample(interpreter="/lib64/other.so")))
    with pytest.raises(ImageError, match=message):
        initrd.members(tree(odd=odd, strange=strange), names)


def test_cpio_newc_encoding() -> None:
    data = b"".join(encode([Member("b", 0o100644, b"xyz"), directory("a")]))
    assert data[:6] == b"070701"
    fields = [int(data[6 + 8 * i : 14 + 8 * i], 16) for i in range(13)]
    assert fields == [1, 0o040755, 0, 0, 2, 0, 0, 0, 0, 0, 0, 2, 0]
    assert data[110:112] == b"a\0"
    second = data[112:]
    assert [int(second[6 + 8 * i : 14 + 8 * i], 16) for i in (0, 1, 6)] == [2, 0o100644, 3]
    assert second[110:116] == b"b\0xyz\0"
    assert data.endswith(b"TRAILER!!!\0\0\0\0")
    assert len(data) % 4 == 0
