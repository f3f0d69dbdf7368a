"""Derive the build outputs that a release does not publish from those that it does.

Wherever the release records the digest of such a file, the result is checked against it.
"""

import hashlib
import json
import shutil
import tarfile
import tempfile
from pathlib import Path

from release.contents.slot_files import extract_slot, listed_node
from services.lib.disk import gpt, pe
from services.lib.proc import run
from tests.harness.under_test.errors import SubjectError
from tools.image.boot.authenticode import signature_of
from tools.image.tree import tarball

_UKI_SECTIONS = {"bzImage": ".linux", "initrd": ".initrd"}
_EROFS_BUILD_TIME = 1024 + 24
"""The offset of the time in the superblock that all files of the image have."""


def complete_image(directory: Path) -> None:
    """Add slot.json, bzImage and any initrd to a directory with image.json and strake.efi.

    Raises:
        SubjectError: the UKI does not contain what image.json describes.
    """
    facts = json.loads((directory / "image.json").read_bytes())
    (directory / "slot.json").write_text(json.dumps(facts["slot"], indent=1, sort_keys=True) + "\n")
    with (directory / "strake.efi").open("rb") as uki:
        sections = pe.sections(uki)
        for name, section in _UKI_SECTIONS.items():
            if (expected := facts["files"].get(name)) is None:
                continue
            data = sections[section].read(uki)[: expected["bytes"]] if section in sections else b""
            if hashlib.sha256(data).hexdigest() != expected["sha256"]:
                raise SubjectError(f"the UKI does not contain the {name} that image.json describes")
            (directory / name).write_bytes(data)


def write_root_archive(slot: Path, listing: Path, archive: Path) -> None:
    """Write root.tar, with the contents from a root slot and the metadata from its tree.json.

    Raises:
        SubjectError: a file in the slot differs from the listing.
    """
    with tempfile.TemporaryDirectory(dir=archive.parent) as scratch:
        files = Path(scratch, "root")
        extract_slot(slot, files)
        rows = json.loads(listing.read_bytes())
        tree = {row["path"]: listed_node(row, files, SubjectError) for row in rows}
        tarball.write(tree, archive, _build_time(slot))


def write_extension_archive(image: Path, archive: Path) -> None:
    """Write the /usr of a system extension's disk image as a tar archive."""
    with tempfile.TemporaryDirectory(dir=archive.parent) as scratch:
        erofs = Path(scratch, "usr.erofs")
        files = Path(scratch, "usr")
        with image.open("rb") as source, erofs.open("wb") as copy:
            table = gpt.decode(source.read(1 << 20), image.stat().st_size // gpt.SECTOR)
            source.seek(table.partitions[0].offset)
            shutil.copyfileobj(source, copy)
        extract_slot(erofs, files)
        epoch = _build_time(erofs)

        def as_built(member: tarfile.TarInfo) -> tarfile.TarInfo:
            member.uid = 0
            member.gid = 0
            member.uname = ""
            member.gname = ""
            member.mtime = epoch
            member.mode = 0o755 if member.mode & 0o100 else 0o644
            return member

        with tarfile.open(archive, "w") as out:
            out.add(files, ".", filter=as_built)


def signer_certificate(uki: bytes) -> bytes | None:
    """Return the certificate in a UKI's Authenticode signature as PEM, or None if it has none."""
    if not (signature := signature_of(uki)):
        return None
    listed = run(["openssl", "pkcs7", "-inform", "DER", "-print_certs"], stdin=signature).stdout
    return listed[listed.index(b"-----BEGIN") :].rstrip() + b"\n"


def _build_time(erofs: Path) -> int:
    with erofs.open("rb") as file:
        file.seek(_EROFS_BUILD_TIME)
        return int.from_bytes(file.read(8), "little")
