from __future__ import annotations

from tests.bench.builds import revert_versions
from tools.debian.lock import Lock
from tools.debian.testkit import locked


def test_versions_are_reverted_but_package_sets_are_kept() -> None:
    library, tool = locked("library", b"2", ("image", "kbuild")), locked("tool", b"1", ("vm",))
    added = locked("added", b"1")
    dates = {"image": 20, "kbuild": 20, "vm": 15}
    current = Lock(20, (), (added, library, tool), {"image": "wishes"}, dates)
    earlier = Lock(10, (), (locked("gone", b"1"), locked("library", b"1"), tool), {})
    assert revert_versions(current, earlier) == Lock(
        10,
        (),
        (added, locked("library", b"1", ("image", "kbuild")), tool),
        {"image": "wishes"},
        {"image": 10, "kbuild": 10, "vm": 15},
    )


def test_debians_kernel_is_reverted_although_its_name_changes() -> None:
    old, new = (locked(f"linux-image-6.12.{n}+deb13-amd64", b"1") for n in (117, 122))
    assert revert_versions(Lock(20, (), (new,), {}), Lock(10, (), (old,), {})).packages == (old,)
