import hashlib
import json
import struct

import pytest

from release.manifest import Manifest, describe_file
from services.lib.release.version import parse_version
from tests.harness.under_test import IMAGE, METAL, VARIABLE, NotApplicable, SubjectError, current
from tools.buildsystem.pants import BuildResult

KERNEL = b"the kernel"


def uki(kernel):
    """Return a PE file whose only section is the kernel, with padding."""
    coff = struct.pack("<4sHHIIIHH", b"PE\0\0", 0, 1, 0, 0, 0, 240, 0)
    section = struct.pack("<8sIIIIIIHHI", b".linux", 4096, 0, 512, 512, 0, 0, 0, 0, 0)
    optional = struct.pack("<H", 0x20B).ljust(240, b"\0")  # PE32+
    header = b"MZ".ljust(0x3C, b"\0") + struct.pack("<I", 0x40) + coff + optional + section
    return header.ljust(512, b"\0") + kernel.ljust(512, b"\0")


def write_release(directory, version, kernel=KERNEL):
    files = {"bzImage": {"bytes": len(KERNEL), "sha256": hashlib.sha256(KERNEL).hexdigest()}}
    directory.mkdir()
    artifacts = []
    for suffix, kind, content in (
        (".raw.zst", "disk", b"disk " + version.encode()),
        (".root", "slot", b"slot"),
        (".efi", "uki", uki(kernel)),
        ("-loader.efi", "loader", b"loader"),
        ("-docker.raw", "sysext", b"docker"),
        ("-kubernetes.raw", "sysext", b"kubernetes"),
        (".qcow2", "qcow2", b"qcow2"),
        ("-image.json", "image-facts", json.dumps({"slot": {"salt": "5a"}, "files": files})),
        ("-uki.json", "uki-facts", b"{}"),
    ):
        path = directory / f"acme_os_{version}{suffix}"
        path.write_bytes(content if isinstance(content, bytes) else content.encode())
        artifacts.append(describe_file(path, kind))
    manifest = Manifest(parse_version(version), tuple(artifacts))
    (directory / "manifest.json").write_bytes(manifest.encode())


@pytest.fixture
def describe(tmp_path, monkeypatch):
    monkeypatch.setenv(VARIABLE, str(tmp_path))
    write_release(tmp_path / "new", "362.0.0")

    def write(**fields):
        defaults = {"release": "new", "previous": None, "channel": "beta", "version": "362.0.0"}
        (tmp_path / "subject.json").write_text(json.dumps(defaults | fields))
        return current()

    return write


def contents(directory):
    return {path.name: path.read_bytes() for path in directory.iterdir()}


def test_published_files_get_the_names_of_build_outputs(describe):
    subject = describe()
    assert (subject.brand_id, str(subject.version)) == ("acme_os", "362.0.0")
    assert contents(subject.outputs("os/image:docker-sysext")) == {"docker.raw": b"docker"}
    assert contents(subject.outputs("os/image/formats:qcow2")) == {"disk.qcow2": b"qcow2"}
    assert set(contents(subject.outputs("os/image:uki"))) == {
        "strake.efi",
        "systemd-boot.efi",
        "uki.json",
    }


def test_unpublished_outputs_are_derived(describe):
    image = contents(describe().outputs(IMAGE))
    assert image["bzImage"] == KERNEL
    assert json.loads(image["slot.json"]) == {"salt": "5a"}
    assert "initrd" not in image


def test_without_the_default_flavor_the_metal_flavor_is_under_test(describe, tmp_path):
    facts = json.dumps({"slot": {}, "files": {}}).encode()
    (tmp_path / "metal").mkdir()
    artifacts = []
    for suffix, kind, content in (
        ("-metal.raw.zst", "metal-disk", b"disk"),
        ("-metal.root", "metal-slot", b"slot"),
        ("-metal.efi", "metal-uki", uki(KERNEL)),
        ("-metal.qcow2", "metal-qcow2", b"qcow2"),
        ("-image-metal.json", "metal-image-facts", facts),
    ):
        path = tmp_path / "metal" / f"acme_362.0.0{suffix}"
        path.write_bytes(content)
        artifacts.append(describe_file(path, kind))
    manifest = Manifest(parse_version("362.0.0"), tuple(artifacts))
    (tmp_path / "metal/manifest.json").write_bytes(manifest.encode())
    subject = describe(release="metal")
    assert subject.brand_id == "acme"
    assert contents(subject.outputs(IMAGE)) == contents(subject.outputs(METAL))
    assert subject.file(IMAGE, "root.slot").read_bytes() == b"slot"
    assert contents(subject.outputs("os/image/formats:qcow2")) == {"disk.qcow2": b"qcow2"}


def test_previous_release_has_outputs_of_its_own(describe, tmp_path):
    write_release(tmp_path / "old", "355.0.0")
    subject = describe(previous=str(tmp_path / "old"))
    assert subject.file(IMAGE, "disk.raw.zst").read_bytes() == b"disk 362.0.0"
    assert subject.previous().file(IMAGE, "disk.raw.zst").read_bytes() == b"disk 355.0.0"


@pytest.mark.parametrize(
    "ask",
    [
        lambda subject: subject.previous(),
        lambda subject: subject.outputs(METAL),
        lambda subject: subject.outputs("os/image:metal-uki"),
        lambda subject: subject.outputs("os/image:base"),
        lambda subject: subject.file(IMAGE, "initrd"),
        lambda subject: subject.secure_boot_certificate(subject.cache),
    ],
)
def test_what_the_release_lacks_is_not_applicable(describe, ask):
    with pytest.raises(NotApplicable):
        ask(describe())


def test_altered_file_is_refused_every_time(describe, tmp_path):
    (tmp_path / "new/acme_os_362.0.0.root").write_bytes(b"other")
    for _ in range(2):
        with pytest.raises(SubjectError, match="does not match the manifest"):
            describe().outputs(IMAGE)


def test_uki_with_another_kernel_is_refused(describe, tmp_path):
    write_release(tmp_path / "odd", "362.0.0", b"another one")
    with pytest.raises(SubjectError, match="does not contain the bzImage"):
        describe(release="odd").outputs(IMAGE)


@pytest.mark.parametrize("fields", [{"release": None}, {"version": "1.0.0"}, {"previous": 5}])
def test_invalid_description_is_refused(describe, fields):
    with pytest.raises(SubjectError, match=r"subject\.json"):
        describe(**fields)


def test_work_tree_builds_each_target_once(tmp_path, monkeypatch):
    monkeypatch.delenv(VARIABLE, raising=False)
    built = []

    def build(target):
        built.append(target)
        return BuildResult((tmp_path / "root.slot",))

    assert current(build).outputs(IMAGE) == current(build).outputs(IMAGE) == tmp_path
    assert built == [IMAGE]
    with pytest.raises(NotApplicable):
        current(build).previous()
