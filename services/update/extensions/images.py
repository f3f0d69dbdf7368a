"""The images that the owner has put into systemd's extension directories.

Reading the release file of a disk image takes a mount, so the results are kept in an index that
any user can read. The update agent may not mount, and has strake-extensions-scan.service fill it.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import asdict, dataclass, replace
from pathlib import Path

from services.lib import files
from services.lib.errors import StrakeError
from services.update.extensions import mounting
from services.update.extensions.host import CONFEXT, SYSEXT, Host, Kind
from services.update.extensions.mounting import ReleaseFile
from services.update.extensions.store import STORE, Store

SCAN_UNIT = "strake-extensions-scan.service"
_INDEX = f"{STORE}/images.json"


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
    release: ReleaseFile | None = None

    @property
    def family(self) -> tuple[str, str]:
        """The kind, and the name without a version. Builds for different releases share it."""
        name = self.release.name if self.release and self.release.name else self.name
        return self.kind.name, re.sub(r"([_+]|[-.]v?\d).*", "", name)


def find(host: Host, *, scan: bool) -> tuple[Image, ...]:
    """Return the owner's images. With `scan`, first read those that are not in the index.

    Raises:
        StrakeError: the scan service failed.
    """
    entries = [image for kind in (SYSEXT, CONFEXT) for image in _entries(host, kind)]
    index = _load_index(host)
    unknown = [each for each in entries if not each.content.is_dir() and _key(each) not in index]
    if scan and unknown and mounting.may_mount(host):
        index = _scan(host, entries, index)
    elif scan and unknown:
        host.run("systemctl", "start", SCAN_UNIT)
        index = _load_index(host)
    return tuple(replace(image, release=_release(host, image, index)) for image in entries)


def _entries(host: Host, kind: Kind) -> Iterator[Image]:
    store, seen = Store(host), set()
    for directory in kind.directories:
        for path in sorted(host.path(directory).glob("[!.]*")):
            with suppress(OSError):
                content = _pick(host, path) if path.suffix == ".v" else path.resolve()
                name = path.name.removesuffix(".v")
                is_file = content.is_file() and name.endswith(".raw")
                if (is_file or content.is_dir() or content.is_block_device()) and not store.owns(
                    path
                ):
                    name = name.removesuffix(".raw").removesuffix(f".{kind.name}")
                    yield Image(kind, name, path, content, name in seen)
                    seen.add(name)


def _pick(host: Host, directory: Path) -> Path:
    """Return the entry of a versioned directory that systemd uses. See systemd.v(7)."""
    suffix = ("--suffix=.raw",) if directory.name.endswith(".raw.v") else ()
    picked = host.run("systemd-vpick", *suffix, str(directory), check=False)
    if not picked:
        raise FileNotFoundError(directory)
    return Path(picked).resolve()


def _release(host: Host, image: Image, index: dict[str, ReleaseFile]) -> ReleaseFile | None:
    with suppress(OSError):
        if image.content.is_dir():
            return mounting.read_directory(image.content / image.kind.release_directory, image.name)
        if found := index.get(_key(image)):
            return found
        if image.name in host.merged(image.kind):
            merged = mounting.read_directory(host.path(image.kind.release_directory), image.name)
            # Of the files of all merged images, only one that has this image's name is its own.
            if merged.name and image.name.startswith(merged.name):
                return replace(merged, any_name=False)
    return None


def _scan(host: Host, entries: list[Image], old: dict[str, ReleaseFile]) -> dict[str, ReleaseFile]:
    index = {}
    for image in (each for each in entries if not each.content.is_dir()):
        # An image that cannot be mounted stays unknown, and is reported as unreadable.
        with suppress(StrakeError, OSError):
            key = _key(image)
            index[key] = old.get(key) or mounting.read_image(
                host, image.content, image.name, image.kind
            )
    with suppress(OSError):  # With a full disk, the next caller scans again.
        host.path(STORE).mkdir(parents=True, exist_ok=True)
        document = {key: asdict(release) for key, release in index.items()}
        files.write(host.path(_INDEX), json.dumps(document, indent=1).encode(), mode=0o644)
    return index


def _key(image: Image) -> str:
    status = image.content.stat()
    return f"{image.path} {status.st_size} {status.st_mtime_ns} {status.st_ctime_ns}"


def _load_index(host: Host) -> dict[str, ReleaseFile]:
    try:
        return {key: ReleaseFile(**value) for key, value in json.loads(host.text(_INDEX)).items()}
    except (ValueError, TypeError, AttributeError):
        return {}
