"""The SBOMs of extensions, the toolbox and carried container images."""

import json
from pathlib import Path

import pytest

from release.sbom import carried
from release.sbom.model import Bom, Role
from release.sbom.parts_step import build
from tools.debian.testkit import deb
from tools.image.tree import layers
from tools.image.tree.nodes import file
from tools.sandbox.guest import Step

ROOT = Path(__file__).resolve().parents[2]
PACKAGES = {
    "base-files": ("13.8", ["toolbox"], {}),
    "runc": ("1.1-2+b1", ["docker", "kubernetes"], {"Source": "runc (1.1-2)"}),
    "docker.io": ("26-1", ["docker"], {"Built-Using": "containerd (= 1.7-1)"}),
}


def test_each_part_lists_its_own_packages(tmp_path):
    locked, debs = [], {name: tmp_path / f"{name}.deb" for name in PACKAGES}
    for name, (version, sets, more) in PACKAGES.items():
        control = {"Package": name, "Version": version, "Description": "A thing", **more}
        debs[name].write_bytes(deb(control, ()))
        locked.append({"name": name, "arch": "amd64", "sha256": "ab" * 32, "sets": sets})
    (tmp_path / "lock").write_text(json.dumps({"packages": locked}))
    (tmp_path / "till/overlay/usr/bin").mkdir(parents=True)
    (tmp_path / "till/overlay/usr/bin/till").write_text("#!/bin/sh\n")
    inputs = {
        "brand": ROOT / "os/brands/strake",
        "version": ROOT / "release/version.toml",
        "lock": tmp_path / "lock",
        "extensions": tmp_path,
    }
    params = {"sets": ["docker", "kubernetes", "toolbox"], "extensions": ["till"]}
    build(Step("t", params, inputs, debs, tuple(locked), tmp_path, tmp_path, 1, 1))

    def components(name):
        return json.loads((tmp_path / f"{name}.cdx.json").read_text())["components"]

    def purls(name):
        spdx = json.loads((tmp_path / f"{name}.spdx.json").read_text())["packages"]
        found = [each["purl"] for each in components(name) if "purl" in each]
        assert found == [
            e["externalRefs"][0]["referenceLocator"] for e in spdx if "externalRefs" in e
        ]
        return [each.removeprefix("pkg:deb/debian/") for each in found]

    runc = "runc@1.1-2%2Bb1?arch=amd64&distro=debian-13&upstream=runc%401.1-2"
    assert purls("kubernetes") == [runc]
    assert purls("docker") == [
        "containerd@1.7-1?arch=source&distro=debian-13",
        runc,
        "docker.io@26-1?arch=amd64&distro=debian-13",
    ]
    assert purls("toolbox") == ["base-files@13.8?arch=amd64&distro=debian-13"]
    (own,) = components("extension-till")
    assert [each["name"] for each in own["components"]] == ["usr/bin/till"]


def carried_bom(tmp_path, *contents):
    facts = {"tag": "example.org/agent:1", "digest": "sha256:a9e7", "bases": []}
    members = {"image.json": json.dumps(facts).encode()}
    for number, layer in enumerate(contents, 1):
        nodes = {path: file(path, text.encode(), "") for path, text in layer.items()}
        layers.write(nodes, tmp_path / "layer.tar")
        members[f"layer-{number}.tar"] = (tmp_path / "layer.tar").read_bytes()
    nodes = [file(f"usr/lib/strake/images/agent/{n}", data, "") for n, data in members.items()]
    layers.write({node.path: node for node in nodes}, tmp_path / "root.tar")
    whole = Bom("acme", "Acme", "1.0.0", "Acme", "https://example.org", 1, ())
    return carried.bom(whole, "agent", tmp_path / "root.tar").components


def status(name, version, state="install ok installed"):
    return f"Package: {name}\nStatus: {state}\nVersion: {version}\nArchitecture: amd64\n\n"


DEBIAN = {"etc/os-release": 'ID=debian\nVERSION_ID="12"\n'}
ALPINE = {"etc/os-release": "ID=alpine\nVERSION_ID=3.22.1\n"}


@pytest.mark.parametrize(
    ("contents", "expected"),
    [
        (
            [
                {**DEBIAN, "var/lib/dpkg/status": status("curl", "7-1")},
                {
                    "var/lib/dpkg/status": status("curl", "7-2")
                    + status("x", "1", "a ok config-files")
                },
            ],
            ["pkg:deb/debian/curl@7-2?arch=amd64&distro=debian-12"],
        ),
        (
            [{**DEBIAN, "var/lib/dpkg/status.d/tzdata": "Package: tzdata\nVersion: 2026a-1\n"}],
            ["pkg:deb/debian/tzdata@2026a-1?arch=all&distro=debian-12"],
        ),
        (
            [{**ALPINE, "lib/apk/db/installed": "P:musl\nV:1.2.5-r1\nA:x86_64\nL:MIT\n\n"}],
            ["pkg:apk/alpine/musl@1.2.5-r1?arch=x86_64&distro=3.22.1"],
        ),
    ],
)
def test_a_carried_image_lists_the_packages_of_its_last_layer(tmp_path, contents, expected):
    found = carried_bom(tmp_path, *contents)
    assert [each.purl for each in found if each.role is Role.PACKAGE] == expected


@pytest.mark.parametrize(
    ("layer", "said"),
    [({"agent": "x"}, "no package database"), ({"var/lib/dpkg/status": "junk\n"}, "1 unreadable")],
)
def test_a_carried_image_says_what_cannot_be_listed(tmp_path, layer, said):
    (image,) = carried_bom(tmp_path, layer)
    assert said in image.summary
