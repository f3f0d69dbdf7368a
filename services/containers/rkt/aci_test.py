import bz2
import gzip
import hashlib
import lzma
import tarfile

import pytest

from services.containers.rkt import aci
from services.lib.errors import StrakeError
from tests.harness.mocks.signed_images import aci as build


def entry(name, kind=tarfile.REGTYPE, link="", **attributes):
    info = tarfile.TarInfo(name)
    info.type, info.linkname = kind, link
    for attribute, value in attributes.items():
        setattr(info, attribute, value)
    return info, b"data" if kind == tarfile.REGTYPE else b""


def convert(directory, data):
    path, layer = directory / "a.aci", directory / "layer.tar"
    path.write_bytes(data)
    found = aci.read_manifest(path, "a.aci")
    aci.write_layer(path, layer, "a.aci", found.get("pathWhitelist", []))
    with tarfile.open(layer) as archive:
        return {member.name: member for member in archive}


@pytest.mark.parametrize("compress", [bytes, gzip.compress, bz2.compress, lzma.compress])
def test_the_layer_keeps_owners_modes_and_links(tmp_path, compress):
    long_name, capability = "x" * 150, {"SCHILY.xattr.security.capability": "c"}
    entries = [
        entry("./rootfs", tarfile.DIRTYPE),
        entry(f"./rootfs/{long_name}", mode=0o4755, uid=7, pax_headers=capability),
        entry("rootfs/hard", tarfile.LNKTYPE, f"./rootfs/{long_name}"),
        entry("rootfs/soft", tarfile.SYMTYPE, "/etc/passwd"),
        entry("rootfs/dev/sda", tarfile.BLKTYPE),
    ]
    plain = gzip.decompress(build("example.org/a", entries))
    found = convert(tmp_path, compress(plain))
    assert list(found) == [".", long_name, "hard", "soft"]
    assert (found[long_name].mode, found[long_name].uid) == (0o4755, 7)
    assert capability.items() <= found[long_name].pax_headers.items()
    assert (found["hard"].linkname, found["soft"].linkname) == (long_name, "/etc/passwd")
    assert (
        aci.image_id(tmp_path / "a.aci", "") == f"sha512-{hashlib.sha512(plain).hexdigest()[:64]}"
    )


def test_the_whitelist_selects_paths(tmp_path):
    entries = [entry("rootfs/a", tarfile.DIRTYPE), entry("rootfs/a/b"), entry("rootfs/a/c")]
    assert list(convert(tmp_path, build("a", entries, pathWhitelist=["/a/b"]))) == ["a", "a/b"]


@pytest.mark.parametrize(
    ("entries", "fields", "message"),
    [
        ([entry("rootfs/../x")], {}, "outside rootfs"),
        ([entry("/rootfs/x")], {}, "outside rootfs"),
        ([entry("rootfs/x", tarfile.LNKTYPE, "/etc/passwd")], {}, "outside rootfs"),
        ([entry("rootfs/x", tarfile.LNKTYPE, "rootfs/y")], {}, "hard link"),
        ([entry("rootfs/x", tarfile.SYMTYPE, "/"), entry("rootfs/x/y")], {}, "below a symbolic"),
        ([entry("rootfs", tarfile.SYMTYPE, "/")], {}, "not a directory"),
        ([entry("rootfs/x"), entry("rootfs/x")], {}, "twice"),
        ([entry("rootfs/.wh.x")], {}, "deleted file"),
        ([entry("rootfs/disk", tarfile.BLKTYPE)], {}, "device file /disk"),
        ([], {}, "no files"),
        ([], {"acKind": "PodManifest"}, "invalid manifest"),
        ([], {"app": {"exec": "/bin/sh"}}, "invalid manifest"),
        ([], {"app": {"mountPoints": [{"name": "../x", "path": "/x"}]}}, "invalid manifest"),
        ([], {"dependencies": [{"imageName": "example.org/base"}]}, "on example.org/base is not"),
        ([], {"labels": [{"name": "arch", "value": "s390x"}]}, "for linux/s390x"),
    ],
)
def test_a_malformed_image_is_refused(tmp_path, entries, fields, message):
    with pytest.raises(StrakeError, match=message):
        convert(tmp_path, build("a", entries, **fields))


@pytest.mark.parametrize("data", [b"", b"<html>", b"BZh9x", build("a", [entry("rootfs/x")])[:80]])
def test_other_files_are_refused(tmp_path, data):
    with pytest.raises(StrakeError, match="not a valid ACI file"):
        convert(tmp_path, data)
