from dataclasses import replace
from types import SimpleNamespace

import pytest

from tests.bench.builds import BenchError, changed_bytes, revert_versions, with_debians_kernel
from tools.debian.lock import Lock
from tools.debian.resolve import Candidates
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


def test_only_changed_packages_of_the_sets_are_counted() -> None:
    same, tool = locked("same", b"1"), locked("tool", b"22", ("vm",))
    current = Lock(20, (), (locked("library", b"333"), same, tool), {})
    earlier = Lock(10, (), (locked("library", b"1"), same, locked("tool", b"1", ("vm",))), {})
    assert changed_bytes(current, earlier, ("image", "metal")) == 3


def test_a_lock_without_debians_kernel_gets_that_of_its_source() -> None:
    stanzas = (
        f"Package: linux-image-6.12.{n}+deb13-{kind}\nVersion: 6.12.{n}-1\nArchitecture: amd64\n"
        f"Filename: pool/linux.deb\nSHA256: {'0' * 64}\nSize: 1\n"
        for n in (117, 124)
        for kind in ("cloud-amd64", "amd64")
    )
    suite = SimpleNamespace(name="trixie", archive="debian")
    candidates = Candidates([SimpleNamespace(suite=suite, packages="\n".join(stanzas))])

    def completed(version: str) -> Lock:
        source = replace(locked("linux-source-6.12", b"1"), version=version)
        return with_debians_kernel(Lock(10, (), (source,), {}), lambda: candidates)

    lock = completed("6.12.117-1")
    assert [one.name for one in lock.subset("metal")] == ["linux-image-6.12.117+deb13-amd64"]
    assert with_debians_kernel(lock, lambda: candidates) == lock
    with pytest.raises(BenchError, match="no build of Linux 6.12.11-1"):
        completed("6.12.11-1")
