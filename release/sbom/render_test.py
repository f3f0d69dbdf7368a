"""Validate the SPDX and CycloneDX output with the official libraries of both formats."""

from __future__ import annotations

import dataclasses
import functools
import json
from pathlib import Path
from typing import Any

import pytest
from cyclonedx.schema import SchemaVersion
from cyclonedx.validation.json import JsonStrictValidator
from jsonschema import Draft7Validator
from spdx_tools.spdx.model.actor import Actor
from spdx_tools.spdx.parser.parse_anything import parse_file
from spdx_tools.spdx.validation.document_validator import validate_full_spdx_document

from release.sbom import cyclonedx, spdx
from release.sbom.model import Bom, Component, File, Role
from tests.harness.python import packages

SHA = "ab" * 32
BOM = Bom(
    id="acme",
    name="Acme 324.0.0",
    version="324.0.0",
    vendor="Acme & Sons",
    home="https://acme.example.org",
    created=1_750_000_000,
    components=(
        Component("acme-image", "324.0.0", Role.OWN, files=(File("etc/x", SHA, "cd" * 20),)),
        Component("linux", "6.12.1-1", Role.KERNEL, licence="GPL-2.0-only", hashes=(SHA,)),
        Component("debian", "13", Role.DISTRIBUTION, supplier="Debian"),
        Component(
            name="bash",
            version="5.2.37-2+b1",
            role=Role.PACKAGE,
            purl="pkg:deb/debian/bash@5.2.37-2%2Bb1?arch=amd64",
            licence="GPL-3.0-or-later AND LicenseRef-Debian-odd-1",
            supplier="Matthias Example (Debian) <doko@example.org>",
            homepage="https://www.gnu.org/software/bash/",
            summary="GNU shell",
            hashes=(SHA,),
            files=(File("usr/bin/bash", "ef" * 32, "01" * 20), File("usr/ä b", SHA, "02" * 20)),
            depends=("libc6",),
            source=("bash", "5.2.37-2"),
            links=(("libc6", "2.40-1"),),
            copyright="1987-2020 Free Software Foundation, Inc.\n2021 <ä@example.org>",
        ),
        Component(
            "libc6",
            "2.40-1",
            Role.STATIC,
            "pkg:deb/debian/libc6@2.40-1?arch=source",
            source=("libc6", "2.40-1"),
        ),
        Component("libc6", "2.41", Role.PACKAGE, licence="LGPL-2.1-or-later", hashes=(SHA,)),
        Component(
            "click", "8.5.1", Role.TOOL, purl="pkg:pypi/click@8.5.1", hashes=(SHA, SHA[::-1])
        ),
    ),
    texts={"LicenseRef-Debian-odd-1": "Do as you like."},
)


@functools.cache
def spdx_schema() -> Any:
    """SPDX's JSON schema. It is stricter than SPDX's parser, which accepts tag-value terms too."""
    schema = packages("spdx-schema") / "lib4sbom/schemas/spdx/2.3-schema.json"
    return json.loads(schema.read_bytes())


def spdx_problems(text: str, tmp_path: Path) -> list[str]:
    path = tmp_path / "sbom.spdx.json"
    path.write_text(text)
    found = validate_full_spdx_document(parse_file(str(path)))
    schema = Draft7Validator(spdx_schema()).iter_errors(json.loads(text))
    return [
        *(problem.validation_message for problem in found),
        *(error.message for error in schema),
    ]


def cyclonedx_problem(text: str) -> object:
    return JsonStrictValidator(SchemaVersion.V1_6).validate_str(text)


@pytest.mark.costly
def test_spdx_is_valid(tmp_path: Path) -> None:
    assert spdx_problems(spdx.render(BOM), tmp_path) == []


def test_cyclonedx_is_valid() -> None:
    assert cyclonedx_problem(cyclonedx.render(BOM)) is None


@pytest.mark.costly
@pytest.mark.parametrize("name", ["L'Atelier (EU)", 'A & <B> "x" \\ ü 😀', "Acme"])
def test_special_characters_in_the_vendor_name(tmp_path: Path, name: str) -> None:
    bom = dataclasses.replace(BOM, vendor=name, name=f"{name} 1.0.0")
    assert spdx_problems(spdx.render(bom), tmp_path) == []
    document = parse_file(str(tmp_path / "sbom.spdx.json"))
    (release,) = (each for each in document.packages if each.spdx_id == "SPDXRef-Release")
    assert isinstance(release.supplier, Actor)
    assert (release.supplier.name, release.supplier.email) == (name, None)
    assert document.creation_info.creators[0].name == name
    text = cyclonedx.render(bom)
    assert cyclonedx_problem(text) is None
    assert json.loads(text)["metadata"]["component"]["supplier"]["name"] == name


@pytest.mark.costly
def test_validators_reject_invalid_documents(tmp_path: Path) -> None:
    bad = dataclasses.replace(BOM.components[-1], licence="no licence at all")
    wrong = dataclasses.replace(BOM, components=(bad,))
    assert spdx_problems(spdx.render(wrong), tmp_path)
    purpose = spdx.render(BOM).replace("OPERATING_SYSTEM", "OPERATING-SYSTEM")
    assert any("OPERATING-SYSTEM" in problem for problem in spdx_problems(purpose, tmp_path))
    document = json.loads(cyclonedx.render(BOM)) | {"specVersion": "1.6", "colour": "red"}
    assert cyclonedx_problem(json.dumps(document)) is not None


def test_spdx_relationships() -> None:
    document = json.loads(spdx.render(BOM))
    names = {each["SPDXID"]: each["name"] for each in document["packages"]}
    names |= {each["SPDXID"]: each["fileName"] for each in document["files"]}
    relationships = {
        (names[r["spdxElementId"]], r["relationshipType"], names[r["relatedSpdxElement"]])
        for r in document["relationships"]
    }
    assert relationships == {
        ("Acme 324.0.0", "CONTAINS", "acme-image"),
        ("Acme 324.0.0", "CONTAINS", "linux"),
        ("Acme 324.0.0", "CONTAINS", "debian"),
        ("Acme 324.0.0", "CONTAINS", "bash"),
        ("Acme 324.0.0", "CONTAINS", "libc6"),
        ("acme-image", "CONTAINS", "./etc/x"),
        ("bash", "CONTAINS", "./usr/bin/bash"),
        ("bash", "CONTAINS", "./usr/ä b"),
        ("bash", "DEPENDS_ON", "libc6"),
        ("bash", "STATIC_LINK", "libc6"),
        ("click", "DEV_TOOL_OF", "Acme 324.0.0"),
    }


def test_spdx_package_verification_code() -> None:
    packages = {each["name"]: each for each in json.loads(spdx.render(BOM))["packages"]}
    code = packages["acme-image"]["packageVerificationCode"]["packageVerificationCodeValue"]
    # The SHA-1 of the hexadecimal SHA-1 of the package's only file (SPDX clause 7.9).
    assert code == "cc736a723073e7eb941a43b21a2ed72a1fd92ca1"
    assert "packageVerificationCode" not in packages["libc6"]


def test_tools_are_not_in_the_release() -> None:
    document = json.loads(cyclonedx.render(BOM))
    scopes = {each["name"]: each["scope"] for each in document["components"]}
    assert scopes["click"] == "excluded"
    assert scopes["bash"] == "required"
    (root,) = (d for d in document["dependencies"] if d["ref"] == "release/acme")
    assert not any("click" in ref for ref in root["dependsOn"])


def test_scanners_find_the_distribution() -> None:
    """Grype uses the first operating-system component. Trivy uses any, including the root.

    Trivy also rejects a document whose root has a type that it does not know, such as firmware.
    """
    document = json.loads(cyclonedx.render(BOM))
    root, components = document["metadata"]["component"], document["components"]
    assert root["type"] == "application"
    systems = [each for each in components if each["type"] == "operating-system"]
    assert [(each["name"], each["version"]) for each in systems] == [("debian", "13")]
    packages: list[dict[str, Any]] = json.loads(spdx.render(BOM))["packages"]
    prefix = "SPDXRef-OperatingSystem"
    systems = [each for each in packages if each["SPDXID"].startswith(prefix)]
    assert [(each["name"], each["versionInfo"]) for each in systems] == [("debian", "13")]


def test_trivy_finds_the_source_of_a_package() -> None:
    components = {each["name"]: each for each in json.loads(cyclonedx.render(BOM))["components"]}
    assert components["bash"]["properties"] == [
        {"name": "aquasecurity:trivy:SrcName", "value": "bash"},
        {"name": "aquasecurity:trivy:SrcVersion", "value": "5.2.37-2"},
    ]
    packages = {each["name"]: each for each in json.loads(spdx.render(BOM))["packages"]}
    assert packages["bash"]["sourceInfo"] == "built package from: bash 5.2.37-2"


@pytest.mark.parametrize("render", [spdx.render, cyclonedx.render], ids=["spdx", "cyclonedx"])
def test_identifiers_depend_only_on_the_content(render: object) -> None:
    assert callable(render)
    other = dataclasses.replace(BOM, version="324.0.1")
    key = "documentNamespace" if render is spdx.render else "serialNumber"
    first, again, changed = (json.loads(render(bom))[key] for bom in (BOM, BOM, other))
    assert first == again != changed
