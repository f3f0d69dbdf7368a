"""The install step on a small kernel, and the SBOM of its outputs."""

import hashlib
import lzma
import subprocess
from dataclasses import replace
from pathlib import Path

import pytest

from release.sbom import kernel_modules
from release.sbom.model import Component, Role
from services.lib.release import notices
from tools.debian.testkit import Member, deb
from tools.image import module_bundle
from tools.image.boot import authenticode, signatures
from tools.image.tree import tarball
from tools.image.tree.nodes import content, file
from tools.modules import install_step, signature
from tools.modules.errors import ModuleError
from tools.modules.testkit import RELEASE, brand_with, module
from tools.sandbox.guest import Step

OVERLAY = Path(__file__).resolve().parents[2] / "os/modules/overlay"
TOP = f"usr/lib/modules/{RELEASE}"
FAN, CAMERA = f"{TOP}/updates/fan/fan.ko", f"{TOP}/updates/camera/camera.ko"
TABLES = """
[[kernel_module]]
name = "fan"
load = ["fan"]
licence = "MIT"
[[kernel_module]]
name = "camera"
package = "camera-dkms"
extension = "video"
"""
IN_IMAGE = {"ahci": "libata", "libata": "", "igb": "", "i2c": ""}
OMITTED = {"videodev": "mc,i2c", "mc": "", "snd": ""}
MODULES = {
    FAN: module("fan", "version=2.0"),
    CAMERA: module("camera", "depends=videodev,fan", "alias=usb:v1*", "firmware=cam.bin"),
}


@pytest.fixture(autouse=True)
def _depmod(monkeypatch):
    def index_files(root, release, _tree):
        found = sorted(str(path.relative_to(root / TOP)) for path in root.rglob("*.ko"))
        yield f"usr/lib/modules/{release}/modules.dep", "\n".join(found).encode()

    monkeypatch.setattr(install_step, "index_files", index_files)


def make_step(top, modules=MODULES):
    for name in ("base", "compiled", "out", "build"):
        (top / name).mkdir(parents=True)
    debian = {name: module(name, f"depends={on}") for name, on in (IN_IMAGE | OMITTED).items()}
    base = [file(f"{TOP}/kernel/{name}.ko", debian[name], "linux") for name in IN_IMAGE]
    base += [file(f"boot/vmlinuz-{RELEASE}", b"", "linux")]
    base += [file(f"{TOP}/modules.builtin", b"kernel/net/unix.ko\n", "linux")]
    archive = tarball.write({node.path: node for node in base}, top / "base/base.tar", 1)
    (top / "base/base.json").write_text(tarball.dump_index(archive))
    (top / "modules.toml").write_text('[[initrd]]\npaths = ["ahci.*"]\nreason = "disks"\n')
    contents = {
        "linux": {f"{TOP}/kernel/{n}.ko.xz": lzma.compress(x, preset=0) for n, x in debian.items()},
        "firmware-misc": {"usr/lib/firmware/cam.bin": b"cam", "usr/lib/firmware/wifi.bin": b""},
        "camera-dkms": {},
    }
    debs = {name: top / f"{name}.deb" for name in contents}
    for name, files in contents.items():
        members = [Member(f"./{path}", data) for path, data in files.items()]
        debs[name].write_bytes(deb({"Package": name, "Version": "1-1"}, members, ""))
    facts = {
        "fan": {"origin": "own", "package": "", "version": "", "notice": "", "load": []},
        "camera": {"version": "1-1", "notice": "GPL", "load": []},
    }
    facts["camera"] |= dict.fromkeys(("origin", "package"), "camera-dkms")
    parts = {module_bundle.PACKAGES: [file("camera.deb", debs.pop("camera-dkms").read_bytes(), "")]}
    for path, data in modules.items():
        name = path.split("/")[-2]
        parts.setdefault(name, []).append(file(path, data, facts[name]["origin"]))
    module_bundle.Bundle(parts, {"kernel": RELEASE, "drivers": facts}).write(top / "compiled", 1)
    inputs = {
        "brand": brand_with(top / "brand", TABLES).directory,
        "metal-base": top / "base",
        "modules-compiled": top / "compiled",
        "modules.toml": top / "modules.toml",
        "overlay": OVERLAY,
    }
    packages = tuple({"name": name, "sets": ["metal"]} for name in debs)
    return Step("t", {}, inputs, debs, packages, top / "out", top / "build", 1, 1)


def installed(step):
    install_step.build(step)
    return module_bundle.load(step.out)


def test_each_part_gets_its_modules_and_the_image_gets_what_they_need(tmp_path):
    done = installed(make_step(tmp_path))
    image, video = done.files("image"), done.files("extension-video")
    restored = {f"{TOP}/kernel/videodev.ko", f"{TOP}/kernel/mc.ko"}
    assert {path for path in image if path.endswith(".ko")} == {FAN, *restored}
    assert {path for path in video if path.endswith(".ko")} == {CAMERA}
    assert [path for path in image if "/firmware/" in path] == ["usr/lib/firmware/cam.bin"]
    index = content(image, f"{TOP}/modules.dep").decode().split()
    assert {"updates/camera/camera.ko", "kernel/igb.ko", "kernel/mc.ko"} <= set(index)
    lists = install_step.LISTS
    assert content(image, f"{lists}/image").endswith(b"module fan fan\nload fan\n")
    assert content(video, f"{lists}/extension-video").endswith(b"camera\nalias camera usb:v1*\n")
    (archive,) = (path for path in video if path.endswith(notices.SUFFIX))
    assert notices.unpack(content(video, archive), "") == (
        notices.Notice("camera-dkms", "1-1", "GPL"),
    )


def test_a_signature_is_the_one_that_openssl_makes_for_sign_file(tmp_path):
    step = make_step(tmp_path)
    signed = content(installed(step).files("image"), FAN)
    keys = brand_with(step.inputs["brand"], "").keys
    options = "-sign -binary -noattr -nocerts -nosmimecap -md sha256 -outform DER".split()
    pair = ["-signer", keys.secure_boot_certificate, "-inkey", keys.secure_boot_key]
    message = subprocess.check_output(["openssl", "cms", *options, *pair], input=MODULES[FAN])
    trailer = b"\0\0\2\0\0\0\0\0" + len(message).to_bytes(4) + b"~Module signature appended~\n"
    assert signed == MODULES[FAN] + message + trailer
    assert signature.without(signed + message + trailer) == MODULES[FAN]


def test_detached_signatures_give_the_same_files_as_the_key(tmp_path):
    with_key, first, second = (make_step(tmp_path / name) for name in "abc")
    keys = brand_with(with_key.inputs["brand"], "").keys
    for path in (step.inputs["brand"] / "brand.toml" for step in (first, second)):
        path.write_text(path.read_text().replace('_key = "keys/', '_key = "file:trust/private/'))
    unsigned = installed(first)
    digests = {path: hashlib.sha256(data).digest() for path, data in MODULES.items()}
    assert unsigned.facts["unsigned"] == {path: each.hex() for path, each in digests.items()}
    assert b"\nkey " not in content(unsigned.files("image"), f"{install_step.LISTS}/image")
    sign = authenticode.openssl_signer(keys.secure_boot_key)
    der = authenticode.read_certificate(keys.secure_boot_certificate)
    stored = {signatures.signature_id(digests[path], der): sign(MODULES[path]) for path in MODULES}
    (second.inputs["brand"] / signatures.SIGNATURES_FILE).write_text(signatures.dump(stored))
    assert installed(second).facts == installed(with_key).facts
    assert (second.out / "modules.tar").read_bytes() == (with_key.out / "modules.tar").read_bytes()


@pytest.mark.parametrize(
    ("path", "data", "words"),
    [
        ("fan/fan", module("fan", kernel="5.4"), "compiled for Linux 5.4"),
        ("fan/fan", b"text", "fan.ko is not a kernel module"),
        ("fan/fan", module("fan", "depends=camera"), "which is in the extension video"),
        ("fan/fan", module("fan", "depends=nvidia"), "needs the module nvidia"),
        ("fan/unix", module("unix"), "built into Debian's kernel"),
        ("fan/libata", module("libata"), "the initrd has Debian's libata"),
        ("fan/renamed", module("camera"), "camera has a module renamed too"),
        ("camera/igb", module("igb"), "before the extension video is merged"),
    ],
)
def test_a_module_that_would_not_be_loaded_fails_the_build(tmp_path, path, data, words):
    with pytest.raises(ModuleError, match=words):
        installed(make_step(tmp_path, {**MODULES, f"{TOP}/updates/{path}.ko": data}))


def test_a_misspelt_name_in_load_fails_the_build(tmp_path):
    modules = {FAN.replace("fan.ko", "fans.ko"): module("fans"), CAMERA: module("camera")}
    with pytest.raises(ModuleError, match="load names fan") as raised:
        installed(make_step(tmp_path, modules))
    assert raised.value.hint == "it builds fans"


def test_the_sbom_of_each_part_lists_its_drivers_with_their_signed_files(tmp_path):
    step = make_step(tmp_path)
    done, brand = installed(step), brand_with(step.inputs["brand"], "")
    debian = Component("debian", "13", Role.DISTRIBUTION)
    assert kernel_modules.describe(step, brand, "1.0.0", debian).components == ()
    step = replace(step, inputs={module_bundle.INPUT: step.out})
    (fan,) = kernel_modules.describe(step, brand, "1.0.0", debian).components
    assert (fan.name, fan.version, fan.licence) == ("strake-kernel-module-fan", "2.0", "MIT")
    digest = done.files("image")[FAN].blob.sha256
    assert [(each.path, each.sha256) for each in fan.files] == [(FAN, digest)]
    video = kernel_modules.describe(step, brand, "1.0.0", debian, "video")
    (camera,) = video.components
    assert camera.purl == "pkg:deb/debian/camera-dkms@1-1?arch=all&distro=debian-13"
    listed = {each.path for each in (*camera.files, *video.other_files)}
    assert listed == done.files("extension-video").keys()
