"""Run the SBOM step on small fake packages, an empty root tree and a fake kernel."""

from __future__ import annotations

import gzip
import json
import lzma
import tarfile
from pathlib import Path
from typing import Any

import pytest

from release.sbom.step import build
from tools.debian.testkit import Member, deb
from tools.sandbox.guest import Step

ROOT = Path(__file__).resolve().parents[2]
_SHA = "ab" * 32
_COPYRIGHT = b"Format: x/1.0/\n\nFiles: *\nCopyright: 2020 A\n 2021 B\nLicense: ISC\n"


def _package(
    directory: Path, name: str, version: str, source: str, into: str = "image", **more: str
) -> dict[str, Any]:
    text = f"{source} ({version}) stable; urgency=low\n\n  * CVE-2026-0001\n\n -- A <a@b.c>  Mon\n"
    control = {"Package": name, "Version": version, "Source": source, "Description": "A thing"}
    control |= {key.replace("_", "-"): value for key, value in more.items()}
    members = (
        Member(f"./usr/share/doc/{name}/copyright", _COPYRIGHT),
        Member(f"./usr/share/doc/{name}/changelog.Debian.gz", gzip.compress(text.encode())),
    )
    (directory / f"{name}.deb").write_bytes(deb(control, members))
    return {"name": name, "version": version, "arch": "amd64", "sha256": _SHA, "sets": [into]}


@pytest.fixture
def outputs(tmp_path: Path) -> dict[str, Any]:
    """The step's outputs by file name, decoded."""
    for name in ("tree", "kernel", "locks", "debs", "out", "build"):
        (tmp_path / name).mkdir()
    with tarfile.open(tmp_path / "tree/root.tar", "w"):
        pass
    (tmp_path / "tree/tree.json").write_text("[]")
    (tmp_path / "kernel/kernel.json").write_text('{"version": "6.12.117-strake"}')
    (tmp_path / "kernel/bzImage").write_bytes(b"kernel")
    (tmp_path / "locks/x.lock").write_text(f"click==8.5.1 --hash=sha256:{_SHA}\n")
    for name in ("checker", "compiler"):
        (tmp_path / f"locks/{name}.lock").write_text(f"mypy==2.4.1 --hash=sha256:{_SHA}\n")
    licences = '"click==8.5.1" = "BSD-3-Clause"\n"mypy==2.4.1" = "MIT"\n'
    (tmp_path / "locks/licences.toml").write_text(licences)
    packages = (
        _package(tmp_path / "debs", "bash", "5.2-1", "bash"),
        _package(tmp_path / "debs", "linux-source-6.12", "6.12.117-1", "linux"),
        _package(tmp_path / "debs", "systemd-boot-efi", "257-1", "systemd", "mkimage"),
        _package(tmp_path / "debs", "mtools", "4-1", "mtools", "mkimage"),
        _package(
            tmp_path / "debs",
            "podman",
            "5-1+b2",
            "podman (5-1)",
            Built_Using="runc (= 1.1-1), bash (= 5.1-1)",
            Static_Built_Using="golang-1.24 (= 1.24.4-1), runc (= 1.1-1)",
        ),
    )
    inputs = {name: tmp_path / name for name in ("tree", "kernel", "locks")}
    texts = dict.fromkeys(("runc 1.1-1", "golang-1.24 1.24.4-1"), _COPYRIGHT.decode())
    inputs["notices.json"] = tmp_path / "notices.json"
    inputs["notices.json"].write_text(json.dumps({"texts": texts}))
    inputs["brand"] = ROOT / "os/brands/strake"
    inputs["version"] = ROOT / "release/version.toml"
    debs = {each["name"]: tmp_path / f"debs/{each['name']}.deb" for each in packages}
    folders = (tmp_path / "out", tmp_path / "build")
    params = {"shipped": {"compiler.lock": ["mypy"]}}
    build(Step("t", params, inputs, debs, packages, *folders, 1, 1))
    unpack = {".xz": lzma.decompress}
    return {
        path.name: json.loads(unpack.get(path.suffix, bytes)(path.read_bytes()))
        for path in folders[0].iterdir()
    }


def test_kernel_is_listed_with_its_security_fixes(outputs: dict[str, Any]) -> None:
    assert outputs["packages.json"] == outputs["packages.json.xz"]
    rows = outputs["packages.json"]["packages"]
    assert rows.keys() == {"bash", "linux", "podman", "systemd-boot-efi"}
    assert rows["linux"] == {
        "version": "6.12.117-1",
        "source": "linux",
        "source_version": "6.12.117-1",
        "licence": "GPL-2.0-only WITH Linux-syscall-note",
        "changes": [["6.12.117-1", ["CVE-2026-0001"]]],
    }
    for file_name, field in (("sbom.spdx.json", "packages"), ("sbom.cdx.json", "components")):
        names = [each["name"] for each in outputs[file_name][field]]
        assert names.count("linux") == names.count("podman") == 1


def test_of_the_tools_only_the_boot_loader_is_listed(outputs: dict[str, Any]) -> None:
    names = {each["name"] for each in outputs["sbom.cdx.json"]["components"]}
    assert "systemd-boot-efi" in names
    assert "mtools" not in names


def test_statically_linked_code_is_listed_with_its_package(outputs: dict[str, Any]) -> None:
    links = {each["ref"]: each["dependsOn"] for each in outputs["sbom.cdx.json"]["dependencies"]}
    assert links["package/podman@5-1+b2"] == [
        "static/bash@5.1-1",
        "static/golang-1.24@1.24.4-1",
        "static/runc@1.1-1",
    ]
    spdx = outputs["sbom.spdx.json"]
    names = {each["SPDXID"]: f"{each['name']} {each['versionInfo']}" for each in spdx["packages"]}
    assert {
        (names[each["spdxElementId"]], names[each["relatedSpdxElement"]])
        for each in spdx["relationships"]
        if each["relationshipType"] == "STATIC_LINK"
    } == {("podman 5-1+b2", code) for code in ("bash 5.1-1", "golang-1.24 1.24.4-1", "runc 1.1-1")}
    assert {each["name"]: each["versionInfo"] for each in spdx["packages"]}["bash"] == "5.2-1"


def test_packages_have_their_copyright(outputs: dict[str, Any]) -> None:
    spdx = {each["name"]: each["copyrightText"] for each in outputs["sbom.spdx.json"]["packages"]}
    listed = {each["name"]: each for each in outputs["sbom.cdx.json"]["components"]}
    for name in ("bash", "linux", "runc"):
        assert spdx[name] == listed[name]["copyright"] == "2020 A\n2021 B"


def test_wheels_are_listed_with_licence_and_digest(outputs: dict[str, Any]) -> None:
    (spdx,) = (each for each in outputs["sbom.spdx.json"]["packages"] if each["name"] == "click")
    assert spdx["licenseDeclared"] == "BSD-3-Clause"
    assert spdx["comment"].endswith(_SHA)
    listed = outputs["sbom.cdx.json"]["components"]
    (cyclonedx,) = (each for each in listed if each["name"] == "click")
    assert cyclonedx["licenses"] == [{"expression": "BSD-3-Clause"}]
    assert cyclonedx["properties"] == [{"name": "wheel:sha256", "value": _SHA}]


def test_shipped_wheels_are_part_of_the_release(outputs: dict[str, Any]) -> None:
    listed = outputs["sbom.cdx.json"]["components"]
    scopes = [(each["name"], each["scope"]) for each in listed if "pypi" in each.get("purl", "")]
    assert sorted(scopes) == [("click", "excluded"), ("mypy", "required")]


def test_image_components_have_a_licence(outputs: dict[str, Any]) -> None:
    rows = outputs["sbom.spdx.json"]["packages"]
    declared = {row["name"]: row["licenseDeclared"] for row in rows}
    assert declared["strake-image"] == declared["strake-brand"] == "Apache-2.0"
    listed = {each["name"]: each for each in outputs["sbom.cdx.json"]["components"]}
    assert listed["strake-image"]["licenses"] == [{"expression": "Apache-2.0"}]
    (whole,) = (name for name, licence in declared.items() if licence == "NOASSERTION")
    assert whole.startswith("Strake ")


def test_image_components_have_a_supplier(outputs: dict[str, Any]) -> None:
    """The supplier is an NTIA minimum element (2021). Tools are exempt: they are not shipped."""
    suppliers = {row["name"]: row["supplier"] for row in outputs["sbom.spdx.json"]["packages"]}
    for name in ("strake-image", "strake-brand", "linux"):
        assert suppliers[name] == "Organization: The Strake project"
