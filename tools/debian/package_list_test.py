from __future__ import annotations

from pathlib import Path

import pytest

from tools.debian import package_list
from tools.debian.errors import LockError

SUITE = '[[suite]]\nname = "stable"\narchive = "debian"\n'
TEXT = f"""
{SUITE}
[groups.base.packages]
bash = ""
dash = "/bin/sh"
[groups.base.omit]
dpkg = "none"
[sets.image]
groups = ["base"]
[sets.image.packages]
curl = "fetches"
[sets.docker]
on = "image"
[sets.docker.packages]
"docker.io" = "engine"
[sets.docker.omit]
git = ""
[[drop]]
paths = ["usr/share/doc/*"]
reason = "documentation"
"""


def _load(tmp_path: Path, text: str) -> package_list.PackageList:
    path = tmp_path / "packages.toml"
    path.write_text(text)
    return package_list.load(path)


def test_sets_include_their_groups(tmp_path: Path) -> None:
    image, docker = _load(tmp_path, TEXT).sets
    assert (image.name, image.packages, image.omit) == (
        "image",
        ("bash", "curl", "dash"),
        ("dpkg",),
    )
    assert (docker.packages, docker.on) == (("docker.io",), "image")


def test_a_set_inherits_omitted_packages_from_its_base(tmp_path: Path) -> None:
    assert _load(tmp_path, TEXT).sets[1].omit == ("dpkg", "git")


def test_reads_suites_and_drops(tmp_path: Path) -> None:
    read = _load(tmp_path, TEXT)
    assert read.suites == (package_list.Suite("stable", "debian"),)
    assert read.drop == (package_list.Drop(("usr/share/doc/*",), "documentation"),)


def test_an_edited_set_is_stale(tmp_path: Path) -> None:
    locked = {item.name: item.digest for item in _load(tmp_path, TEXT).sets}
    assert _load(tmp_path, TEXT).stale(locked) == ()
    assert _load(tmp_path, TEXT.replace("/bin/sh", "reason")).stale(locked) == ()
    assert _load(tmp_path, TEXT.replace("curl", "wget")).stale(locked) == ("image",)
    assert _load(tmp_path, TEXT).stale({**locked, "vm": "x"}) == ("vm",)


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        ("[[suite]]", "[[suite", "packages.toml: Expected"),
        ('name = "stable"', "", "suite 1: name is missing"),
        ('"debian"', '"ubuntu"', "suite stable: archive = 'ubuntu'"),
        ('curl = "fetches"', "curl = 1", "image: packages: curl must be a string"),
        ('groups = ["base"]', 'groups = ["basic"]', "image: groups: item 1 is 'basic'"),
        ('groups = ["base"]', 'groups = "base"', "image: groups must be a list"),
        ('name = "stable"', 'name = ""', "suite 1: name = ''"),
        ('curl = "fetches"', '"" = "fetches"', "image: packages: a key is empty"),
        ('curl = "fetches"', 'Htop = ""', "image: packages: key 'Htop'"),
        ('on = "image"', 'on = "images"', "docker: extends unknown set images"),
        ('on = "image"', 'over = "image"', "docker: unknown key over"),
        ('reason = "documentation"', "", "drop 1: reason is missing"),
    ],
)
def test_rejects_in_one_line(old: str, new: str, message: str, tmp_path: Path) -> None:
    assert old in TEXT
    with pytest.raises(LockError, match=message) as caught:
        _load(tmp_path, TEXT.replace(old, new, 1))
    assert "packages.toml" in caught.value.message


def test_a_set_can_differ_between_architectures(tmp_path: Path) -> None:
    both = '[sets.image]\narchitectures = ["amd64", "arm64"]\n'
    own = '[sets.image.arm64.packages]\nu-boot = ""\n[sets.image.amd64.omit]\n"grub-*" = ""\n'
    native = _load(tmp_path, TEXT.replace("[sets.image]\n", both) + own)
    (image,) = package_list.load(tmp_path / "packages.toml", "arm64").sets
    assert native.architectures == ("amd64", "arm64")
    assert (image.packages, image.omit) == (("bash", "curl", "dash", "u-boot"), ("dpkg",))
    assert (native.sets[0].packages[-1], native.sets[0].omit) == ("dash", ("dpkg", "grub-*"))
    with pytest.raises(LockError, match="arm64"):
        _load(tmp_path, TEXT + own)
    with pytest.raises(LockError, match="extends image, which is not for arm64"):
        _load(tmp_path, TEXT.replace('on = "image"', 'on = "image"\narchitectures = ["arm64"]'))
