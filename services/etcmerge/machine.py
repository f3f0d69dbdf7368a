"""Access to the files of the running system, with writes that survive a power cut.

The STATE partition holds /var, /home and the changes to /etc. If it is full, the machine still
needs its accounts and CAs. After the first write that fails, nothing more is stored, so the
partition looks as it would after a power cut. The new content of a file is then kept in /run and
bind-mounted over the file, until the next merge or boot. These are the *files in memory*.
"""

from __future__ import annotations

import errno
import fcntl
import os
import shutil
import stat
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from services.etcmerge.snapshot import EtcFile, Kind
from services.lib import files
from services.lib.errors import StrakeError
from services.lib.proc import run

STATE = "/var/lib/strake/etc"
"""The directory of this package's own state, not the partition of the same name."""
RUNTIME = "/run/strake/etc"
_UPPER = "/state/etc/upper"
_IN_MEMORY = f"{RUNTIME}/files"
_LABEL = "security.selinux"
_SPACE_NEEDED = 4 << 20
_CANNOT_STORE = (errno.ENOSPC, errno.EDQUOT, errno.EROFS, errno.EIO)


class StorageError(StrakeError):
    """The result of a merge could not be stored."""

    def __init__(self, error: OSError) -> None:
        super().__init__(
            f"cannot store the changes to /etc: {error.strerror}",
            "free some space in /var or /home, then reboot or run",
            command="sudo strakectl etc merge",
        )


class LocalFiles:
    """The file system under `root`. All methods take absolute paths within it."""

    def __init__(self, root: Path = Path("/")) -> None:
        self.root = root
        self._failure: OSError | None = None

    def path(self, path: str) -> Path:
        return self.root / path.lstrip("/")

    def read(self, path: str) -> EtcFile | None:
        """Return the entry at `path` without following a symlink, or None if there is none."""
        file = self.path(path)
        try:
            status = file.lstat()
        except (FileNotFoundError, NotADirectoryError):
            return None
        if stat.S_ISLNK(status.st_mode):
            return EtcFile.symlink(os.readlink(file))
        if not stat.S_ISREG(status.st_mode):
            return EtcFile(b"", Kind.OTHER)
        mode = stat.S_IMODE(status.st_mode)
        return EtcFile(file.read_bytes(), Kind.FILE, mode, status.st_uid, status.st_gid)

    def resolve(self, path: str) -> str:
        """Return the path that the symlinks in `path` lead to."""
        target = Path(os.path.realpath(self.path(path)))
        return (
            f"/{target.relative_to(self.root)}" if target.is_relative_to(self.root) else str(target)
        )

    def is_deleted(self, path: str) -> bool:
        """Return whether the administrator deleted `path`, whether or not the image has it."""
        upper = self.path(_UPPER + path.removeprefix("/etc"))
        # overlayfs records a deletion as a character device in its upper directory.
        return self.read(path) is None and (upper.is_char_device() or upper.parent.is_char_device())

    def put(self, path: str, entry: EtcFile | None) -> None:
        """Replace a file or symlink atomically, or remove it if `entry` is None."""
        file = self.path(path)
        if self.attempt(lambda: _put(file, entry)):
            return
        if entry and entry.kind is Kind.FILE and path.startswith("/etc/") and file.is_file():
            copy = self.path(_IN_MEMORY + path)
            _put(copy, entry)
            run(["mount", "--bind", copy, file])

    def attempt(self, write: Callable[[], object]) -> bool:
        """Call `write` unless an earlier write failed for lack of storage. Return if it worked."""
        if self._failure is None:
            try:
                write()
            except OSError as error:
                if error.errno not in _CANNOT_STORE:
                    raise
                self._failure = error
        return self._failure is None

    def stamp(self, name: str, content: bytes = b"") -> None:
        """Write a file in `STATE` whose age tells /usr/lib/strake/merge-etc what is up to date."""
        self.put(f"{STATE}/{name}", EtcFile(content))

    def check_stored(self) -> None:
        """Raise StorageError if a write failed."""
        if self._failure is not None:
            raise StorageError(self._failure)

    @contextmanager
    def locked(self) -> Iterator[None]:
        """Exclude other merges, and programs such as useradd that use lckpwdf(3)."""
        self.path(RUNTIME).mkdir(parents=True, exist_ok=True)
        with ExitStack() as stack:
            for path in (f"{RUNTIME}/lock", "/etc/.pwd.lock"):
                # If the second file cannot be created, no other program can lock it either.
                with suppress(OSError):
                    descriptor = os.open(self.path(path), os.O_WRONLY | os.O_CREAT, 0o600)
                    stack.callback(os.close, descriptor)
                    fcntl.lockf(descriptor, fcntl.LOCK_EX)
            yield

    def has_files_in_memory(self) -> bool:
        return self.path(_IN_MEMORY).exists()

    def drop_files_in_memory(self) -> None:
        """Uncover the stored files, so that they can be merged again.

        Raises:
            StorageError: STATE is still full. The files in memory then stay in use.
        """
        if not self.has_files_in_memory():
            return
        if shutil.disk_usage(self.path("/var")).free < _SPACE_NEEDED:
            raise StorageError(OSError(errno.ENOSPC, os.strerror(errno.ENOSPC)))
        top = self.path(_IN_MEMORY)
        for copy in top.rglob("*"):
            file = self.root / copy.relative_to(top)
            if copy.is_file() and file.samefile(copy):
                run(["umount", "--lazy", file])
        shutil.rmtree(top)


def _put(file: Path, entry: EtcFile | None) -> None:
    if entry is None:
        file.unlink(missing_ok=True)
        return
    file.parent.mkdir(parents=True, exist_ok=True)
    temporary = file.with_name(".merge.tmp")
    if entry.kind is Kind.SYMLINK:
        temporary.unlink(missing_ok=True)
        temporary.symlink_to(entry.text)
        temporary.replace(file)
        return
    with files.atomic_writer(file, mode=entry.mode, temporary=temporary) as stream:
        if os.geteuid() == 0:
            os.fchown(stream.fileno(), entry.uid, entry.gid)
        # /etc/shadow must keep its SELinux label. There is none without SELinux, or on a new file.
        with suppress(OSError):
            os.setxattr(stream.fileno(), _LABEL, os.getxattr(file, _LABEL, follow_symlinks=False))
        stream.write(entry.content)
