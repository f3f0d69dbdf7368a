"""Read the extension-release file of a directory or a disk image, as systemd finds it.

That file says which OS releases an extension fits. A *sysext* extends /usr, and a *confext* /etc.
"""

from __future__ import annotations

import os
import re
import tempfile
from contextlib import ExitStack
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from uuid import UUID

from services.lib.disk import gpt, partition_types
from services.update.extensions.host import SYSEXT, ExtensionHost, Kind, assignments

_PREFIX = "extension-release."
_FALSE = frozenset({b"0", b"no", b"n", b"false", b"f", b"off"})
_CAP_SYS_ADMIN = 21
_PARTITIONS = {
    **dict.fromkeys(partition_types.USR.values(), "usr"),
    **dict.fromkeys(partition_types.ROOT.values(), ""),
    UUID("0fc63daf-8483-4772-8e79-3d69d8477de4"): "",
}
"""The partition types of /usr, root and generic data (UAPI.2), in order of preference.

Each value is the mount point within the image. "" is the top directory.
"""


@dataclass(frozen=True, slots=True)
class ReleaseFile:
    """An extension-release file. `fields` is empty if the image has none that systemd accepts.

    Attributes:
        name: the suffix of its file name.
        any_name: whether its xattr lets the image have any file name.
    """

    name: str = ""
    fields: dict[str, str] = field(default_factory=dict)
    any_name: bool = False


def read_directory(directory: Path, image_name: str) -> ReleaseFile:
    """Find the image's file in an extension-release.d directory. Raises OSError.

    That is the file with the image's name. Failing that, it is the only file that has the name
    without a `_VERSION` suffix or that allows any name.
    """
    path_by_name = {
        path.name.removeprefix(_PREFIX): path
        for path in directory.glob(f"{_PREFIX}*")
        if path.is_file()
    }
    unversioned = re.split(r"[_+]", image_name)[0]
    candidates = [
        name for name, path in path_by_name.items() if name == unversioned or _allows_any_name(path)
    ]
    if image_name in path_by_name:
        candidates = [image_name]
    if len(candidates) != 1:
        return ReleaseFile()
    path = path_by_name[candidates[0]]
    fields = assignments(path.read_text("utf-8", "replace"))
    return ReleaseFile(candidates[0], fields, _allows_any_name(path))


def read_image(host: ExtensionHost, image: Path, image_name: str, kind: Kind) -> ReleaseFile:
    """Mount a disk image read-only and read its file. Raises StrakeError or OSError."""
    offset, mounted_at = _file_system(image, kind)
    with ExitStack() as stack:
        # mount(8) would refuse to set up a second loop device for an image that is merged.
        attach = ("losetup", "--find", "--show", "--read-only", f"--offset={offset}", str(image))
        device = host.run(*attach)
        stack.callback(host.run, "losetup", "--detach", device, check=False)
        top = tempfile.mkdtemp(prefix="extension-", dir=host.path("/run"))
        stack.callback(os.rmdir, top)
        host.run("mount", "-o", "ro,nodev,noexec,nosuid", device, top)
        stack.callback(host.run, "umount", top)
        return read_directory(
            top / Path(kind.release_directory).relative_to(mounted_at), image_name
        )


def may_mount(host: ExtensionHost) -> bool:
    """Return whether this process has the capability to mount file systems."""
    match = re.search(r"^CapEff:\s*([0-9a-f]+)", host.text("/proc/self/status"), re.MULTILINE)
    if match is None:
        return False
    capabilities = int(match[1], 16)
    return bool(capabilities & (1 << _CAP_SYS_ADMIN))


def _file_system(image: Path, kind: Kind) -> tuple[int, str]:
    """Return the offset of the file system that holds the release file, and its mount point."""
    # A confext has its release file in /etc, so not in a /usr partition.
    usable = {type_: at for type_, at in _PARTITIONS.items() if kind is SYSEXT or not at}
    with image.open("rb") as file:
        read_at = partial(os.pread, file.fileno())
        for sector_size in (gpt.SECTOR, 4096):
            try:
                primary = gpt.TableCopy.read(read_at, sector=1, sector_size=sector_size)
                partitions = primary.partitions.values()
            except gpt.GptError:
                continue
            for type_, mounted_at in usable.items():
                for partition in partitions:
                    if partition.type == type_:
                        return partition.offset, mounted_at
    return 0, ""  # no such partition: the image is taken as a bare file system


def _allows_any_name(path: Path) -> bool:
    try:
        return os.getxattr(path, "user.extension-release.strict").lower() in _FALSE
    except OSError:
        return False
