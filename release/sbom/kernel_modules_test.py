"""Both SBOM steps, for a brand whose overlays replace a file of a vendor's DKMS package."""

import hashlib
import json
from pathlib import Path

import pytest

from release.sbom import parts_step, step
from tools.debian.testkit import deb
from tools.image import module_bundle
from tools.image.tree import tarball
from tools.image.tree.nodes import file
from tools.modules.testkit import RELEASE, brand_with
from tools.sandbox.guest import Step

VERSION = Path(__file__).resolve().parents[2] / "release/version.toml"
OPTIONS, MODULE = "usr/lib/modprobe.d/cam.conf", f"usr/lib/modules/{RELEASE}/updates/cam/cam.ko"
SHIPPED = [file(OPTIONS, b"vendor", "cam-dkms"), file(MODULE, b"module", "cam-dkms")]


def inputs_for(top, extension):
    """Return the inputs that both steps share."""
    table = '[[kernel_module]]\nname = "cam"\npackage = "modules/cam.deb"\n'
    table += f'extension = "{extension}"\n' if extension else ""
    facts = {"origin": "cam-dkms", "package": "cam-dkms", "version": "2.1"}
    package = file("cam.deb", deb({"Package": "cam-dkms", "Version": "2.1"}, ()), "")
    parts = {module_bundle.PACKAGES: [package], module_bundle.part_of(extension): SHIPPED}
    module_bundle.Bundle(parts, {"kernel": RELEASE, "drivers": {"cam": facts}}).write(top, 1)
    return {"brand": brand_with(top / "brand", table).directory, "version": VERSION, "modules": top}


def of_image(top):
    nodes = [file(OPTIONS, b"brand", "brand"), SHIPPED[1]]
    tarball.write({node.path: node for node in nodes}, top / "root.tar", 1)
    (top / "tree.json").write_text(tarball.manifest(nodes))
    (top / "kernel.json").write_text('{"version": "6.12.0"}')
    (top / "bzImage").touch()
    (top / "licences.toml").touch()
    source = {"name": "linux-source-6", "arch": "all", "sets": ["source"]}
    (top / "linux.deb").write_bytes(deb({"Package": source["name"], "Version": "6-1"}, ()))
    inputs = inputs_for(top, "") | dict.fromkeys(("tree", "kernel", "locks"), top)
    step.build(
        Step("t", {}, inputs, {source["name"]: top / "linux.deb"}, (source,), top, top, 1, 1)
    )
    return top / "sbom.spdx.json"


def of_extension(top):
    (top / "video/overlay" / OPTIONS).parent.mkdir(parents=True)
    (top / "video/overlay" / OPTIONS).write_text("brand")
    (top / "lock").write_text('{"packages": []}')
    inputs = inputs_for(top, "video") | {"lock": top / "lock", "extensions": top}
    params = {"sets": [], "extensions": ["video"]}
    parts_step.build(Step("t", params, inputs, {}, (), top, top, 1, 1))
    return top / "extension-video.spdx.json"


@pytest.mark.parametrize("build", [of_image, of_extension])
def test_a_replaced_file_is_listed_once_with_the_content_that_is_shipped(tmp_path, build):
    listed = json.loads(build(tmp_path).read_text())["files"]
    assert sorted((each["fileName"], each["checksums"][1]["checksumValue"]) for each in listed) == [
        (f"./{path}", hashlib.sha256(data).hexdigest())
        for path, data in ((OPTIONS, b"brand"), (MODULE, b"module"))
    ]
