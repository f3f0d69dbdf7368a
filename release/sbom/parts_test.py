"""Tests of reading packages, root trees and lock files for the SBOM."""

from __future__ import annotations

import gzip
import hashlib
import io
import tarfile
from pathlib import Path

import pytest
from elftools.elf.elffile import ELFFile

from release.sbom import collect, debs, wheels
from release.sbom.model import File, Role
from release.sbom.symbols import exported_symbols
from tools.debian.testkit import Member, deb, directory, symlink
from tools.elf.testkit import Sample, build

CHANGES = b"x (1.0-2) stable; urgency=low\n\n  * CVE-2026-0001\n\n -- A <a@b.c>  Mon\n"
COPYRIGHT = b"Format: x/1.0/\n\nFiles: *\nLicense: ISC\n"


def write(path: Path, fields: dict[str, str], *members: Member) -> Path:
    control = {"Package": path.stem, "Version": "1.0-2", "Description": "A thing\n more", **fields}
    path.write_bytes(deb(control, members))
    return path


def test_package_metadata(tmp_path: Path) -> None:
    doc = "./usr/share/doc"
    one = write(
        tmp_path / "one.deb",
        {
            "Source": "src (1.0-1)",
            "Maintainer": "A <a@b.c>",
            "Depends": "two (>= 1), nobody | three:any, mail-agent",
        },
        directory(f"{doc}/one"),
        Member(f"{doc}/one/copyright", COPYRIGHT),
        Member(f"{doc}/one/changelog.gz", gzip.compress(b"upstream")),
        Member(f"{doc}/one/changelog.Debian.gz", gzip.compress(CHANGES)),
        Member(f"{doc}/one/examples/copyright", b"not this one"),
    )
    two = write(tmp_path / "two.deb", {}, symlink(f"{doc}/two", "one"))
    three = write(
        tmp_path / "three.deb",
        {},
        Member(f"{doc}/three/changelog.Debian.gz", gzip.compress(CHANGES)),
        symlink(f"{doc}/three/copyright", "../one/copyright"),
    )
    found = debs.describe({"one": one, "two": two, "three": three}, 2)
    assert {each.licences.expression for each in found.values()} == {"ISC"}
    assert {each.changes[0].fixes for each in found.values()} == {("CVE-2026-0001",)}
    metadata = found["one"].metadata
    assert (metadata.source, metadata.source_version, metadata.summary) == (
        "src",
        "1.0-1",
        "A thing",
    )
    assert metadata.depends == (("two",), ("nobody", "three"), ("mail-agent",))
    locked = [{"name": name, "arch": "amd64", "sha256": name * 20} for name in found]
    (component, *_) = collect.packages(found, locked, {})
    assert component.depends == ("two", "three")
    assert component.purl == "pkg:deb/debian/one@1.0-2?arch=amd64&upstream=src%401.0-1"
    assert component.source == ("src", "1.0-1")


@pytest.mark.parametrize(
    ("source", "qualifier"),
    [
        pytest.param("", "", id="its own source"),
        pytest.param("glibc", "&upstream=glibc", id="same version"),
        pytest.param("bash (1.0-1)", "&upstream=bash%401.0-1", id="binary rebuild"),
    ],
)
def test_a_package_names_its_distribution_and_its_source(
    tmp_path: Path, source: str, qualifier: str
) -> None:
    base = write(tmp_path / "base-files.deb", {"Version": "13.8+deb13u2"})
    bash = write(tmp_path / "bash.deb", {"Source": source} if source else {})
    found = debs.describe({"base-files": base, "bash": bash}, 1)
    locked = [{"name": "bash", "arch": "amd64", "sha256": "x"}]
    (component,) = collect.packages(found, locked, {})
    assert component.purl == f"pkg:deb/debian/bash@1.0-2?arch=amd64&distro=debian-13{qualifier}"


def test_files_are_grouped_by_origin(tmp_path: Path) -> None:
    archive = tmp_path / "root.tar"
    with tarfile.open(archive, "w") as tar:
        for name in ("etc/a", "etc/issue", "usr/b", "usr/unlisted"):
            info = tarfile.TarInfo(name)
            info.size = 1
            tar.addfile(info, io.BytesIO(b"x"))
    tree = [
        {"path": "etc/a", "kind": "file", "origin": "overlay"},
        {"path": "etc/issue", "kind": "file", "origin": "brand"},
        {"path": "usr/b", "kind": "file", "origin": "bash"},
        {"path": "usr", "kind": "dir", "origin": "bash"},
    ]
    sums = hashlib.sha256(b"x").hexdigest(), hashlib.sha1(b"x").hexdigest()
    assert collect.files_of(tree, archive, {"bash"}) == {
        collect.OWN: (File("etc/a", *sums),),
        collect.BRAND: (File("etc/issue", *sums),),
        "bash": (File("usr/b", *sums),),
    }


def test_wheels_of_a_lock() -> None:
    one, two = "ab" * 32, "cd" * 32
    text = (
        f"# made by us\nZope.Interface==7.0 \\\n    --hash=sha256:{two} \\\n"
        f"    --hash=sha256:{one}\nclick==8.5.1 ; x \\\n    --hash=sha256:{one}\n"
    )
    found = list(wheels.components(text, {"click==8.5.1": "BSD-3-Clause", "click==8.5.0": "MIT"}))
    assert [(c.name, c.version, c.licence, c.hashes) for c in found] == [
        ("click", "8.5.1", "BSD-3-Clause", (one,)),
        ("zope-interface", "7.0", "", (one, two)),
    ]
    assert {c.role for c in found} == {Role.TOOL}


def test_damaged_libraries_have_no_symbols() -> None:
    assert exported_symbols(build(Sample(soname="x"))) == []
    assert exported_symbols(b"\x7fELF") == []


def test_symbols_are_those_that_a_real_library_defines() -> None:
    mapped = Path("/proc/self/maps").read_text().split()
    libc = Path(next(word for word in mapped if "/libc.so" in word))
    with libc.open("rb") as file:
        symbols = ELFFile(file).get_section_by_name(".dynsym").iter_symbols()
        defined = {each.name for each in symbols if each["st_shndx"] != "SHN_UNDEF"}
    assert "malloc" in defined
    assert exported_symbols(libc.read_bytes()) == sorted(defined - {""})
