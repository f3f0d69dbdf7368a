"""The images that the owner has put into systemd's extension directories.

Reading the release file of a disk image takes a mount, so the results are kept in an index that
any user can read. The update agent may not mount, and has strake-extensions-scan.service fill it.
"""

from __future__ import annotations

import json
import os
import re
import stat
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import asdict, dataclass, replace
from itertools import chain
from pathlib import Path

from services.lib import files
from services.lib.errors import StrakeError
from services.update.extensions import mounting
from services.update.extensions.host import CONFEXT, SYSEXT, ExtensionHost, Kind
from services.update.extensions.store import STORE, ExtensionStore

SCAN_UNIT = "strake-extensions-scan.service"
_INDEX_FILE = f"{STORE}/images.json"

_Index = dict[str, mounting.ReleaseFile]
"""The release files of disk images, by `_fingerprint`."""


@dataclass(frozen=True, slots=True)
class Image:
    """An extension in one of systemd's directories.

    Attributes:
        name: systemd's name for it, which is the file name without suffixes.
        path: the directory entry.
        content: the file or directory that the entry leads to.
        shadowed: whether a directory of higher precedence has an image of the same name.
        release: its release file, or None if that could not be read.
    """

    kind: Kind
    name: str
    path: Path
    content: Path
    shadowed: bool = False
    release: mounting.ReleaseFile | None = None

    @property
    def is_directory(self) -> bool:
        """Whether the image is a directory tree, and not a disk image."""
        return os.path.isdir(self.content)

    @property
    def family(self) -> tuple[str, str]:
        """The kind, and the name without a version. Builds for different releases share it.

        For example, `tool_1`, `tool-v2` and `tool.3` all have the name `tool`.
        """
        name = self.release.name if self.release and self.release.name else self.name
        return self.kind.name, re.sub(r"([_+]|[-.]v?\d).*", "", name)


def find(host: ExtensionHost, *, scan: bool) -> tuple[Image, ...]:
    """Return the owner's images. With `scan`, first read those that are not in the index.

    Raises:
        StrakeError: the scan service failed.
    """
    images = [image for kind in (SYSEXT, CONFEXT) for image in _list(host, kind)]
    disk_images = [image for image in images if not image.is_directory]
    index = _load_index(host)
    is_index_complete = all(_fingerprint(image) in index for image in disk_images)
    if scan and not is_index_complete:
        if mounting.may_mount(host):
            index = _scan(host, disk_images, index)
            _save_index(host, index)
        else:
            host.systemctl("start", SCAN_UNIT)
            index = _load_index(host)
    return tuple(replace(image, release=_release(host, image, index)) for image in images)


def _list(host: ExtensionHost, kind: Kind) -> Iterator[Image]:
    """Yield the images of a kind, highest precedence first, without their release files."""
    store = ExtensionStore(host)
    seen = set()
    entries = (sorted(host.path(directory).glob("[!.]*")) for directory in kind.directories)
    for path in chain.from_iterable(entries):
        content = _pick(host, path) if path.suffix == ".v" else Path(os.path.realpath(path))
        if content is None or store.owns(path):
            continue
        file_name = path.name.removesuffix(".v")
        name = file_name.removesuffix(".raw").removesuffix(f".{kind.name}")
        try:
            is_image = _is_image(file_name, content.stat().st_mode)
        except OSError:  # The link may lead into a home directory, which the agent cannot see.
            is_image = name in host.merged(kind)
        if is_image:
            yield Image(kind, name, path, content, shadowed=name in seen)
            seen.add(name)


def _is_image(file_name: str, mode: int) -> bool:
    if stat.S_ISREG(mode):
        return file_name.endswith(".raw")
    return stat.S_ISDIR(mode) or stat.S_ISBLK(mode)


def _pick(host: ExtensionHost, directory: Path) -> Path | None:
    """Return the entry of a versioned directory that systemd uses. See systemd.v(7)."""
    suffix = ("--suffix=.raw",) if directory.name.endswith(".raw.v") else ()
    picked = host.run("systemd-vpick", *suffix, str(directory), check=False)
    return Path(os.path.realpath(picked)) if picked else None


def _release(host: ExtensionHost, image: Image, index: _Index) -> mounting.ReleaseFile | None:
    """Return an image's release file. If it is out of reach, the merged hierarchy may have it."""
    release = index.get(_fingerprint(image))
    if image.is_directory:
        directory = image.content / image.kind.release_directory
        with suppress(OSError):
            release = mounting.read_directory(directory, image.name)
    if release and release.fields:
        return release
    return _merged_release(host, image) or release


def _merged_release(host: ExtensionHost, image: Image) -> mounting.ReleaseFile | None:
    """Return an image's release file from the hierarchy into which systemd has merged it."""
    try:
        if image.name not in host.merged(image.kind):
            return None
        release = mounting.read_directory(host.path(image.kind.release_directory), image.name)
    except OSError:
        return None
    # That directory has the files of all merged images, and only the name tells whose each is.
    is_own = release.name and image.name.startswith(release.name)
    # Without `any_name`, the image is never taken for a published build, and so is not adopted.
    return replace(release, any_name=False) if is_own else None


def _scan(host: ExtensionHost, disk_images: list[Image], known: _Index) -> _Index:
    """Return the index of `disk_images`. Only those that are not `known` are mounted."""
    index = {}
    for image in disk_images:
        key = _fingerprint(image)
        if key in known:
            index[key] = known[key]
            continue
        # An image that cannot be mounted stays unknown, and is reported as unreadable.
        with suppress(StrakeError, OSError):
            index[key] = mounting.read_image(host, image.content, image.name, image.kind)
    return index


def _fingerprint(image: Image) -> str:
    """Return a text that changes when the image does, or "" if the image is out of reach."""
    try:
        status = image.content.stat()
    except OSError:
        return ""
    return f"{image.path} {status.st_size} {status.st_mtime_ns} {status.st_ctime_ns}"


def _save_index(host: ExtensionHost, index: _Index) -> None:
    document = {key: asdict(release) for key, release in index.items()}
    with suppress(OSError):  # With a full disk, the next caller scans again.
        host.path(STORE).mkdir(parents=True, exist_ok=True)
        files.write(host.path(_INDEX_FILE), json.dumps(document, indent=1).encode(), mode=0o644)


def _load_index(host: ExtensionHost) -> _Index:
    try:
        document = json.loads(host.text(_INDEX_FILE))
        return {key: mounting.ReleaseFile(**fields) for key, fields in document.items()}
    except (ValueError, TypeError, AttributeError):
        return {}
