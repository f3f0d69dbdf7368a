"""Remove what an earlier release has left in the packages' directories on STATE.

An overlay copies a file even if only its owner or its time changes. Such a copy goes when a release
changes the file, provided that it has had the content of each release since it was made.

Releases without overlays have made links and copies there, and have left no record. Their copies
are recognised by the image's timestamp. That is no proof, so they are kept elsewhere.
"""

from __future__ import annotations

import filecmp
import os
import stat
import time
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

from services.package_files import clashes
from services.package_files.record import DIRECTORY, FILE, LINK, Entries, Shipped, set_aside

_SECOND_NS = 10**9
_FIRST_SEARCH_S = 30
"""How long the first boot may search directories that no package is known to have had."""
_COPYING_S = 5
"""How long after its creation a copy may still have been written; see `_was_copied`."""
_OPAQUE = ("trusted.overlay.opaque", "user.overlay.opaque")

_Found = tuple[Path, os.stat_result, os.stat_result]
"""A path, its status, and that of its directory."""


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
        entries: what this release has in it.
        before: the same for the release of the last pass, or None if there was none.
        aside: takes the files that are only presumed to be a package's.
        is_mounted: says whether a directory is in one of the overlays already.
    """

    image: Path
    entries: Entries
    before: Entries | None
    shipped: Shipped
    aside: Path
    is_mounted: Callable[[Path], bool]
    _removed: set[str] = field(default_factory=set)

    @property
    def is_first(self) -> bool:
        """Whether `shipped` may lack what the earlier releases had here."""
        return self.before is None

    def run(self, top: Path) -> None:
        """Remove the leftovers below `top`. Raises OSError."""
        search_deadline = time.monotonic() + _FIRST_SEARCH_S if self.is_first else 0
        walked = list(self._walk(top, search_deadline))
        if self.is_first:
            self.shipped.times |= self._presumed_times(walked)
        for path, info, parent in walked:
            if stat.S_ISREG(info.st_mode):
                self._clean_file(top, path, info, parent)
            elif str(path) in self.shipped.paths and _is_whiteout(info):
                path.unlink()
        self._clean_links(walked)
        self._remove_emptied(walked)
        self._resolve_clashes({top, *(path for path, _, _ in walked if is_directory(path))})

    def _clean_links(self, walked: list[_Found]) -> None:
        links = [path for path, info, _ in walked if stat.S_ISLNK(info.st_mode)]
        # Removing a link can make those that lead to it stale.
        while stale := {path for path in links if self._is_stale_link(path)}:
            for path in stale:
                self._remember(path, _link_key(path))
                path.unlink()
            links = [path for path in links if path not in stale]
            self._remove_emptied(walked)
        for path in filter(self._is_outdated_copy, links):
            self._remove(path, keep=False)

    def _clean_file(
        self, top: Path, path: Path, info: os.stat_result, parent: os.stat_result
    ) -> None:
        source = in_image(self.image, path)
        if str(path) not in self.shipped.paths:
            if self.is_first and self._was_copied(top, path, info, parent):
                self._remove(path, keep=True)
        elif info.st_mtime_ns in self.shipped.times or (self.is_first and not info.st_size):
            # Presumably a copy: it has an image's timestamp, or is empty in the first pass. If only
            # its owner or mode differs from the image's, it stays. Other content is set aside.
            is_same = self._kind(path) == FILE and filecmp.cmp(path, source, shallow=False)
            if not is_same or _access(info) == _access(source.stat()):
                self._remove(path, keep=not is_same)
        elif self._is_outdated_copy(path):
            self._remove(path, keep=False)

    def _kind(self, path: Path) -> str:
        entry = self.entries.get(str(path))
        return entry.kind if entry else ""

    def _is_outdated_copy(self, path: Path) -> bool:
        old = (self.before or {}).get(str(path))
        new = self.entries.get(str(path))
        return self.shipped.is_outdated_copy(path, old, new)

    def _resolve_clashes(self, directories: set[Path]) -> None:
        for name, entry in self.entries.items():
            old = (self.before or {}).get(name)
            if entry.kind == LINK:
                if Path(name) in directories and not os.path.islink(name):
                    links = clashes.bridge(Path(name), self.entries)
                    self.shipped.paths.update(_link_key(link) for link in links)
            elif (old is None or old.kind != entry.kind) and Path(name).parent in directories:
                clashes.make_way(Path(name), entry.kind)

    def _walk(self, directory: Path, deadline: float) -> Iterator[_Found]:
        """Yield the contents of each directory before the directory.

        After `deadline`, only the directories that a release has shipped are searched.
        """
        directory_info = directory.stat()
        is_known = str(directory) in self.shipped.paths
        if is_known:
            # A directory that was deleted and made again is opaque, and hides the image's files.
            for attribute in _OPAQUE:
                with suppress(OSError):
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
            yield path, info, directory_info

    def _presumed_times(self, walked: list[_Found]) -> set[int]:
        """Return the timestamps that look like those of earlier images.

        STATE records no reads, so the copies have kept the image's time of access too.
        """
        return {
            info.st_mtime_ns
            for path, info, _ in walked
            if info.st_atime_ns == info.st_mtime_ns
            and info.st_mtime_ns % _SECOND_NS == 0
            and in_image(self.image, path).is_file()
        }

    def _was_copied(
        self, top: Path, path: Path, info: os.stat_result, parent: os.stat_result
    ) -> bool:
        """Presume whether an earlier release has made a file that this one lacks.

        It must have an image's timestamp. Outside /var/www, it must also be below the directory of
        an application that the image still has, such as /var/opt/acme.
        """
        application = in_image(self.image, top / path.relative_to(top).parts[0])
        if info.st_mtime_ns not in self.shipped.times:
            return False
        if not application.is_dir() and top.name != "www":
            return False
        # Creating the file has updated the mtime of its directory, unless the owner has copied the
        # whole directory with `cp -a`. That restores an mtime from before the file's ctime.
        is_directory_as_recent = parent.st_mtime > info.st_ctime - _COPYING_S
        return is_directory_as_recent or in_image(self.image, path.parent).is_dir()

    def _is_stale_link(self, path: Path) -> bool:
        """Return whether a link on STATE was made for a release, and not by the machine."""
        source = in_image(self.image, path)
        if path.readlink() == source or _link_key(path) in self.shipped.paths:
            return True
        if not self.is_first:
            return False
        # The first pass has no record, so it judges by the target. Where the image has a link too,
        # this one is stale if it dangles or leads to a package's file. Any other link is stale only
        # if its target was just removed, and the image has nothing in that place.
        target = os.path.normpath(path.parent / path.readlink())
        if source.is_symlink():
            return target in self._removed or target in self.shipped.paths or not path.exists()
        return target in self._removed and not in_image(self.image, Path(target)).exists()

    def _remove_emptied(self, walked: list[_Found]) -> None:
        """Remove the empty directories of packages that this release no longer has."""
        emptied = {os.path.dirname(path) for path in self._removed}
        for path, info, _ in walked:
            is_shipped = str(path) in self.shipped.paths or str(path) in emptied
            if stat.S_ISDIR(info.st_mode) and is_shipped and self._kind(path) != DIRECTORY:
                with suppress(OSError):
                    path.rmdir()
                    self._remember(path, str(path))
                    emptied.add(str(path.parent))

    def _remove(self, path: Path, *, keep: bool) -> None:
        if keep:
            set_aside(path, self.aside)
        path.unlink(missing_ok=True)
        self._remember(path, str(path))

    def _remember(self, path: Path, key: str) -> None:
        """Note a leftover that has gone. After a rollback, its release makes it again."""
        self.shipped.paths.update((key, *map(str, path.parents)))
        self._removed.add(str(path))


def _link_key(link: Path) -> str:
    return f"{link} -> {link.readlink()}"


def _is_whiteout(info: os.stat_result) -> bool:
    """Return whether this is the device 0:0, with which an overlay hides a deleted file."""
    return stat.S_ISCHR(info.st_mode) and info.st_rdev == 0


def _access(info: os.stat_result) -> tuple[int, int, int]:
    return info.st_uid, info.st_gid, info.st_mode
