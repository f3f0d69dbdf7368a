"""The sources that do not come from Debian: the release's commit and its kernel configuration."""

import gzip
import io
import json
import os
import re
import tarfile
from pathlib import Path
from typing import IO, cast

from release.assurance.audit import contents
from release.assurance.audit.settings import FILE as AUDIT_SETTINGS
from release.contents.artifacts import BRANDS, DEFAULT_BRAND
from release.errors import ReleaseError
from release.manifest import Artifact, Manifest
from release.repository import Repository
from release.repository.bucket.contents import sha256_of
from release.repository.documents import file_target, location
from release.source_tree.git import WorkTree
from services.lib.trust.layout import Blob
from tools.brand import load_brand

_PRIVATE_KEY = re.compile(rb"-----BEGIN [A-Z ]*PRIVATE KEY-----")
_SET_OPTIONS = """\
# These are the options that were set. All others were off. To get the complete file, run:
#   make KCONFIG_ALLCONFIG=THIS_FILE allnoconfig
"""


def source_tree(tree: WorkTree, brand: str, prefix: str) -> tuple[bytes, tuple[str, ...]]:
    """Return a clean checkout as a reproducible tar.gz, and the private keys that were left out.

    Other brands are left out too, except for the default one, which the build refers to. Keys
    that a brand declares to be public test keys stay, because the build signs with them. The
    audit's settings are left out: no build needs them, and a feed's URL may have a password.
    """
    out = io.BytesIO()
    private_keys = []
    key_settings = (load_brand(tree.root / BRANDS / name).keys for name in (brand, DEFAULT_BRAND))
    test_keys = {settings.secure_boot_key for settings in key_settings if settings.test}
    with (
        gzip.GzipFile(filename="", mode="wb", compresslevel=6, fileobj=out, mtime=0) as compressed,
        tarfile.open(
            fileobj=cast("IO[bytes]", compressed), mode="w", format=tarfile.GNU_FORMAT
        ) as tar,
    ):
        mtime = tree.log("HEAD")[0].time
        for name in tree.files():
            path = tree.root / name
            if _is_left_out(Path(name), brand) or (path.is_dir() and not path.is_symlink()):
                continue
            data = b"" if path.is_symlink() else path.read_bytes()
            is_in_brands = Path(name).parts[:2] == BRANDS.parts
            if is_in_brands and path not in test_keys and _PRIVATE_KEY.search(data):
                private_keys.append(name)
                continue
            info = _member(f"{prefix}/{name}", path, len(data))
            info.mtime = mtime
            tar.addfile(info, io.BytesIO(data))
    return out.getvalue(), tuple(private_keys)


def _is_left_out(file: Path, brand: str) -> bool:
    """Return whether a file belongs to another brand, or has the audit's settings."""
    parts = file.parts
    # os/brands/NAME/FILE belongs to the brand NAME.
    owner = parts[2] if parts[:2] == BRANDS.parts and len(parts) > 3 else DEFAULT_BRAND
    return owner not in (brand, DEFAULT_BRAND) or file == BRANDS / owner / AUDIT_SETTINGS


def _member(name: str, path: Path, size: int) -> tarfile.TarInfo:
    info = tarfile.TarInfo(name)
    if path.is_symlink():
        info.type = tarfile.SYMTYPE
        info.linkname = os.readlink(path)
    is_executable = path.lstat().st_mode & 0o100
    info.mode = 0o755 if is_executable else 0o644
    info.size = size
    return info


def kernel_config(repository: Repository, channel: str, manifest: Manifest) -> bytes:
    """Return the configuration of the kernel that was compiled for a release.

    If the release lacks that file, the options come from the `symbols` in its kernel.json.

    Raises:
        ReleaseError: the published file is damaged.
    """
    by_kind = {entry.kind: entry for entry in manifest.artifacts}
    artifact = by_kind.get("kernel-config") or by_kind["kernel-facts"]
    data = _published(repository, channel, manifest, artifact)
    if artifact.kind == "kernel-config":
        return data
    symbols = json.loads(data)["symbols"]
    options = "".join(f"CONFIG_{name}={value}\n" for name, value in symbols.items())
    return (_SET_OPTIONS + options).encode()


def python_packages(
    repository: Repository, channel: str, manifest: Manifest
) -> list[tuple[str, str]]:
    """Return the name and the version of each wheel in a release's images. Raises ReleaseError."""
    kinds = {variant.kind(contents.SYSTEM_KIND) for variant in manifest.variants}
    sboms = (
        _published(repository, channel, manifest, artifact)
        for artifact in manifest.artifacts
        if artifact.kind in kinds
    )
    wheels = (wheel for sbom in sboms for wheel in contents.python_packages(sbom))
    return sorted({(wheel.name, wheel.version) for wheel in wheels})


def _published(
    repository: Repository, channel: str, manifest: Manifest, artifact: Artifact
) -> bytes:
    blob = Blob(artifact.name, artifact.sha256, artifact.size)
    path = repository.store.targets / location(file_target(channel, manifest.version, blob))
    if sha256_of(path) != artifact.sha256:
        raise ReleaseError(f"{path} is damaged", "check the repository", command="./strake verify")
    return path.read_bytes()
