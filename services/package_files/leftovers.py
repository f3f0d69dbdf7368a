"""Remove what an earlier release has left in the packages' directories on STATE.

Releases without overlays have made links and copies there, and an overlay copies a file even if
only its owner changes. Such a copy keeps the timestamp that all files of its image have.
"""

from __future__ import annotations

import filecmp
import json
import os
import shutil
import stat
import time
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

from services.lib import files

_SECOND_NS = 10**9
_FIRST_SEARCH_S = 30
"""How long the first boot may search directories that no package is known to have had."""
_COPYING_S = 5
_OPAQUE = ("trusted.overlay.opaque", "user.overlay.opaque")

_Found = tuple[Path, os.stat_result, os.stat_result]
"""A path, its status, and that of its directory."""


@dataclass(slots=True)
class Shipped:
    """What any release on this machine has had.

    Attributes:
        paths: files and directories, and each link as `PATH -> TARGET`.
        times: the timestamps of the images' files, in nanoseconds.
        searched: the directories that were searched for unknown leftovers. A directory with a disk
            on it counts apart from the one that the disk covers.
    """

    paths: set[str] = field(default_factory=set)
    times: set[int] = field(default_factory=set)
    searched: set[str] = field(default_factory=set)

    @classmethod
    def load(cls, path: Path) -> Shipped:
        """Read the record. Without one, the machine has had only releases without overlays."""
        if not path.exists():
            return cls()
        fields = json.loads(path.read_bytes())
        return cls(*(set(fields[name]) for name in cls.__slots__))

    def save(self, path: Path) -> None:
        """Write the record, if it has changed. Raises OSError."""
        fields = {name: sorted(getattr(self, name)) for name in self.__slots__}
        data = json.dumps({"format": 1, **fields}).encode()
        if not path.exists() or path.read_bytes() != data:
            files.write(path, data)

    def add(self, image: Path, directory: Path) -> None:
        """Add a directory or file of the image, given by its path on the machine."""
        source = in_image(image, directory)
        if source.is_symlink():
            self.paths.add(_link_key(directory, source))
            return
        self.paths.add(str(directory))
        if source.is_dir():
            for name in os.listdir(source):
                self.add(image, directory / name)
        else:
            self.times.add(source.stat().st_mtime_ns)


def in_image(image: Path, path: Path) -> Path:
    """Return the image's counterpart of a path on the machine."""
    return image / path.relative_to("/")


def is_directory(path: Path) -> bool:
    """Return whether this is a directory, or a link to one that root has made."""
    return path.is_dir() and (not path.is_symlink() or path.lstat().st_uid == os.geteuid())


@dataclass(slots=True)
class Cleanup:
    """One pass over a directory.

    Attributes:
        aside: takes the files that are only presumed to be a package's.
        is_mounted: says whether a directory is in one of the overlays already.
        is_first: whether `shipped` may lack what the earlier releases had here.
    """

    image: Path
    shipped: Shipped
    aside: Path
    is_mounted: Callable[[Path], bool]
    is_first: bool
    _removed: set[str] = field(default_factory=set)

    def run(self, top: Path) -> None:
        """Remove the leftovers below `top`. Raises OSError."""
        found = list(self._walk(top, time.monotonic() + _FIRST_SEARCH_S if self.is_first else 0))
        presumed = self._presumed_times(found) - self.shipped.times if self.is_first else set()
        self.shipped.times |= presumed
        for path, info, parent in found:
            is_known = str(path) in self.shipped.paths
            if is_known and stat.S_ISCHR(info.st_mode) and info.st_rdev == 0:
                path.unlink()  # This is how an overlay hides a file that was deleted.
            elif not stat.S_ISREG(info.st_mode):
                continue
            elif is_known and self._is_outdated(path, info):
                self._remove(path, keep=info.st_mtime_ns in presumed)
            elif not is_known and self.is_first and self._was_copied(top, path, info, parent):
                self._remove(path, keep=True)
        links = [path for path, info, _ in found if stat.S_ISLNK(info.st_mode)]
        while stale := {path for path in links if self._is_stale_link(path)}:
            for path in stale:
                self._remember(path, _link_key(path, path))
                path.unlink()
            links = [path for path in links if path not in stale]
            self._remove_emptied(found)
        self._remove_emptied(found)

    def _walk(self, directory: Path, deadline: float) -> Iterator[_Found]:
        """Yield the contents of each directory before the directory."""
        own = directory.stat()
        is_known = str(directory) in self.shipped.paths
        for attribute in _OPAQUE if is_known else ():
            with suppress(OSError):  # It was deleted and made again, which hides the image's.
                os.removexattr(directory, attribute)
        for path in directory.iterdir():
            if not is_known and str(path) not in self.shipped.paths and time.monotonic() > deadline:
                continue
            info = path.lstat()
            is_expected = str(path) in self.shipped.paths and is_directory(path)
            if is_expected or (stat.S_ISDIR(info.st_mode) and time.monotonic() < deadline):
                if self.is_mounted(path):
                    continue
                yield from self._walk(path, deadline)
            yield path, info, own

    def _presumed_times(self, found: list[_Found]) -> set[int]:
        """STATE records no reads, so the copies have kept the image's time of access too."""
        return {
            info.st_mtime_ns
            for path, info, _ in found
            if info.st_atime_ns == info.st_mtime_ns
            and info.st_mtime_ns % _SECOND_NS == 0
            and in_image(self.image, path).is_file()
        }

    def _is_outdated(self, path: Path, info: os.stat_result) -> bool:
        is_unwritten = info.st_mtime_ns in self.shipped.times or (
            self.is_first and not info.st_size
        )
        return is_unwritten and not _differs_only_in_access(path, info, in_image(self.image, path))

    def _was_copied(
        self, top: Path, path: Path, info: os.stat_result, parent: os.stat_result
    ) -> bool:
        """Presume whether an earlier release has made a file that this one lacks."""
        application = in_image(self.image, top / path.relative_to(top).parts[0])
        if info.st_mtime_ns not in self.shipped.times or not (
            application.is_dir() or top.name == "www"
        ):
            return False
        # A directory that the machine has copied with `cp -a` is older than its files.
        is_as_old = parent.st_mtime > info.st_ctime - _COPYING_S
        return is_as_old or in_image(self.image, path.parent).is_dir()

    def _is_stale_link(self, path: Path) -> bool:
        source = in_image(self.image, path)
        if path.readlink() == source or _link_key(path, path) in self.shipped.paths:
            return True
        if not self.is_first:
            return False
        # An earlier release had it, if it leads to one of that release's files.
        target = os.path.normpath(path.parent / path.readlink())
        if source.is_symlink():
            return target in self._removed or target in self.shipped.paths or not path.exists()
        return target in self._removed and not in_image(self.image, Path(target)).exists()

    def _remove_emptied(self, found: list[_Found]) -> None:
        """Remove the empty directories of packages that this release no longer has."""
        emptied = {os.path.dirname(path) for path in self._removed}
        for path, info, _ in found:
            is_shipped = str(path) in self.shipped.paths or str(path) in emptied
            if (
                stat.S_ISDIR(info.st_mode)
                and is_shipped
                and not in_image(self.image, path).is_dir()
            ):
                with suppress(OSError):
                    path.rmdir()
                    self._remember(path, str(path))
                    emptied.add(str(path.parent))

    def _remove(self, path: Path, *, keep: bool) -> None:
        if keep:
            kept = self.aside / path.relative_to("/")
            kept.parent.mkdir(parents=True, exist_ok=True)
            shutil.move(path, kept)
        path.unlink(missing_ok=True)
        self._remember(path, str(path))

    def _remember(self, path: Path, key: str) -> None:
        """Note a leftover that has gone. After a rollback, its release makes it again."""
        self.shipped.paths.update((key, *map(str, path.parents)))
        self._removed.add(str(path))


def _link_key(path: Path, link: Path) -> str:
    return f"{path} -> {link.readlink()}"


def _differs_only_in_access(path: Path, info: os.stat_result, source: Path) -> bool:
    """Return whether a copy has the image's content, with an owner or mode of the machine's."""
    if source.is_symlink() or not source.is_file():
        return False
    wanted = source.stat()
    access = [(status.st_uid, status.st_gid, status.st_mode) for status in (info, wanted)]
    return access[0] != access[1] and filecmp.cmp(path, source, shallow=False)
