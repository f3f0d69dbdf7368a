"""Paths in a bucket, with the part of `pathlib.Path` that reading a repository needs."""

import errno
import fnmatch
import os
import stat
from collections.abc import Generator
from pathlib import Path, PurePosixPath
from typing import NoReturn, Self, cast

from release.repository.bucket.client import Bucket
from release.repository.bucket.providers import is_bucket, parse_url


class BucketPath(Path):
    """An object or a folder in a bucket. A folder exists while there is an object below it.

    It is a `Path` so that the same code reads directories and buckets. It shares no state with its
    base class, so anything that would use it as a local file fails, and never touches the disk.
    `release.repository.Store` writes, and `release.repository.bucket.local_file` downloads.
    """

    def __new__(cls, bucket: Bucket, key: str) -> Self:
        """Bypass the parsing of a local path."""
        return object.__new__(cls)

    def __init__(self, bucket: Bucket, key: str) -> None:
        self.bucket = bucket
        self.key = key

    def __str__(self) -> str:
        return f"{self.bucket.url}/{self.key}".rstrip("/")

    def __repr__(self) -> str:
        return f"BucketPath({str(self)!r})"

    def __fspath__(self) -> NoReturn:
        raise TypeError(f"{self} is not a local file")

    def __eq__(self, other: object) -> bool:
        return isinstance(other, BucketPath) and str(self) == str(other)

    def __hash__(self) -> int:
        return hash(str(self))

    def __lt__(self, other: object) -> bool:
        return str(self) < str(other)

    def __truediv__(self, key: str | os.PathLike[str]) -> Self:
        relative = PurePosixPath(key)
        if relative.is_absolute() or ".." in relative.parts:
            raise ValueError(f"{key} is not inside {self}")
        return type(self)(self.bucket, "/".join(filter(None, (self.key, *relative.parts))))

    @property
    def name(self) -> str:
        """The last component."""
        return self.key.rpartition("/")[2]

    @property
    def parent(self) -> Self:
        """The folder that contains this path."""
        return type(self)(self.bucket, self.key.rpartition("/")[0])

    def with_name(self, name: str) -> Self:
        """Return another path in the same folder."""
        return self.parent / name

    def resolve(self, strict: bool = False) -> Self:
        """Return this path, which is always absolute."""
        return self

    def is_relative_to(self, other: str | os.PathLike[str]) -> bool:
        """Return whether this path is a folder in the same bucket, or is below it."""
        return f"{self}/".startswith(f"{other}/")

    def relative_to(self, other: str | os.PathLike[str], *, walk_up: bool = False) -> Self:
        """Return the rest of this path after a folder, as an ordinary relative path."""
        if not self.is_relative_to(other):
            raise ValueError(f"{self} is not inside {other}")
        return cast("Self", Path(str(self).removeprefix(str(other)).lstrip("/")))

    def is_file(self, *, follow_symlinks: bool = True) -> bool:
        """Return whether this is an object."""
        return bool(self.key) and self.bucket.info(self.key) is not None

    def is_dir(self, *, follow_symlinks: bool = True) -> bool:
        """Return whether there is an object below this path."""
        return self.bucket.is_folder(self.key)

    def exists(self, *, follow_symlinks: bool = True) -> bool:
        """Return whether this is an object or a folder."""
        return self.is_file() or self.is_dir()

    def stat(self, *, follow_symlinks: bool = True) -> os.stat_result:
        """Return the size and the time of an object. Raises FileNotFoundError."""
        info = self.bucket.info(self.key) or self._missing()
        time = int(info.modified.timestamp())
        return os.stat_result((stat.S_IFREG | 0o644, 0, 0, 1, 0, 0, info.size, time, time, time))

    def read_bytes(self) -> bytes:
        """Return the content of a small object. Raises FileNotFoundError."""
        data = self.bucket.read(self.key)
        return self._missing() if data is None else data

    def read_text(
        self, encoding: str | None = None, errors: str | None = None, newline: str | None = None
    ) -> str:
        """Return the text of a small object. Raises FileNotFoundError."""
        return self.read_bytes().decode(encoding or "utf-8", errors or "strict")

    def iterdir(self) -> Generator[Self]:
        """Yield the objects and folders in this folder."""
        yield from (self / name for name in self.bucket.names(self.key))

    def glob(self, pattern: str, **_options: bool | None) -> Generator[Self]:
        """Yield the paths that match a pattern, in which `**` is not special."""
        first, _, rest = pattern.partition("/")
        for path in self.iterdir():
            if fnmatch.fnmatchcase(path.name, first):
                yield from path.glob(rest) if rest else (path,)

    def unlink(self, missing_ok: bool = False) -> None:
        """Remove an object. A missing one is never an error, as another publisher may be first."""
        self.bucket.delete(self.key)

    def _missing(self) -> NoReturn:
        raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), str(self))


def path_at(location: str) -> Path:
    """Return the path for the URL of a bucket, or for a local path. Raises BucketError."""
    if not is_bucket(location):
        return Path(location)
    scheme, name, prefix = parse_url(location)
    return BucketPath(Bucket(scheme, name), prefix)
