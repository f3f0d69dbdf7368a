"""The repository's own packages.toml, packages.lock and keys."""

from __future__ import annotations

import hashlib
from pathlib import Path

import pytest

from tools.debian import commands, lock, package_list, signature, sources

REPOSITORY = Path(__file__).parents[2]
ROOT = REPOSITORY / "os" / "packages"

SETS = (
    "bios",
    "buildkit",
    "cockpit",
    "crossbuild",
    "diff",
    "dkms",
    "docker",
    "formats",
    "grub",
    "image",
    "kbuild",
    "kubernetes",
    "metal",
    "mkimage",
    "peers",
    "plainhost",
    "pybuild",
    "resolve",
    "shim",
    "source",
    "toolbox",
    "vm",
    "vm-arm64",
)

FINGERPRINTS = {
    "bookworm-automatic.asc": "B8B80B5B623EAB6AD8775C45B7C5D7D6350947F8",
    "bookworm-security-automatic.asc": "05AB90340C0C5E797F44A8C8254CF3B5AEC0A8F0",
    "trixie-automatic.asc": "04B54C3CDCA79751B16BC6B5225629DF75B188BD",
    "trixie-security-automatic.asc": "5E04A1E3223A19A20706E20F9904613D4CCE68C6",
    "trixie-stable.asc": "41587F7DB8C774BCCF131416762F67A0B2C39DE4",
}


@pytest.fixture(scope="module")
def locked() -> lock.Lock:
    return lock.load(ROOT / "packages.lock")


@pytest.mark.parametrize("architecture", lock.ARCHITECTURES)
def test_the_source_lock_belongs_to_the_lock(architecture: str) -> None:
    path = commands.lock_path(REPOSITORY, architecture)
    packages, locked = lock.load(path).packages, sources.load(path.with_name(sources.FILE))
    assert locked.packages == sources.fingerprint(packages), "run ./strake lock --keep-versions"
    assert {each.arch for each in packages} == {architecture, "all"}


def test_the_lock_has_every_set(locked: lock.Lock) -> None:
    assert locked.sets == SETS


@pytest.mark.parametrize(
    "path", commands.package_list_paths(REPOSITORY), ids=lambda path: path.stem
)
def test_each_lock_is_current_and_canonical(path: Path) -> None:
    for architecture in commands.architectures_of(path):
        text = commands.lock_file_of(path, architecture).read_text("utf-8")
        locked = lock.parse(text, path.stem)
        assert package_list.load(path, architecture).stale(locked.wanted) == ()
        assert lock.dump(locked) == text
        assert "://" not in text
        assert locked.epoch == max(suite.date for suite in locked.suites)


@pytest.mark.parametrize("name", ["image", "docker"])
def test_no_package_manager_in_the_image(name: str, locked: lock.Lock) -> None:
    unwanted = {"apt", "debconf", "dpkg", "gnupg", "perl-base"}
    assert unwanted.isdisjoint(package.name for package in locked.subset(name))


def test_extensions_share_no_packages_with_the_image(locked: lock.Lock) -> None:
    image, docker = (
        {package.name for package in locked.subset(name)} for name in ("image", "docker")
    )
    assert image.isdisjoint(docker)


def test_omitted_packages_are_not_locked(locked: lock.Lock) -> None:
    for item in package_list.load(ROOT / "packages.toml").sets:
        names = {package.name for package in locked.subset(item.name)}
        assert names >= set(item.packages)
        assert names.isdisjoint(item.omit)


def test_pins_exactly_these_keys() -> None:
    folders = (ROOT / "keys", REPOSITORY / "3rdparty/debian/keys")
    found = {path.name: _fingerprint(path) for folder in folders for path in folder.glob("*.asc")}
    assert found == FINGERPRINTS


def _fingerprint(path: Path) -> str:
    """Return the primary key's version 4 fingerprint (RFC 9580, 5.5.4.2)."""
    data = signature.dearmour(path)
    if data[0] == 0x99:
        size, start = int.from_bytes(data[1:3], "big"), 3
    else:
        assert data[0] == 0x98
        size, start = data[1], 2
    packet = data[start : start + size]
    return hashlib.sha1(b"\x99" + size.to_bytes(2, "big") + packet).hexdigest().upper()
