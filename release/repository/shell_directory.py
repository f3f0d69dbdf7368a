"""A directory on this host or behind SSH, which is reached through `sh`, `tar` and coreutils.

The release commands keep copies of a repository in such directories: backups, and the copies on web
servers that machines read. Those hosts therefore need neither Python nor rsync.
"""

import io
import os
import posixpath
import re
import select
import shlex
import shutil
import subprocess
import tarfile
import tempfile
from collections.abc import Collection, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path, PurePosixPath
from typing import IO, Any, cast

from release.errors import RepositoryError
from release.repository.bucket.contents import Progress
from services.lib.files import link_or_copy
from services.lib.text.controls import printable

# [USER@]HOST:DIR, where HOST may be an IPv6 address in brackets. `s3://bucket` does not match.
_REMOTE = re.compile(r"(?P<host>(?:[\w.-]+@)?(?:\w[\w.-]*|\[[0-9a-fA-F:]+\])):(?!//)(?P<path>.+)")
_SSH_URL = re.compile(r"(?P<host>ssh://[^/]+)(?P<path>/.+)")


@dataclass(frozen=True, slots=True)
class ShellDirectory:
    """A directory. Methods raise RepositoryError.

    Attributes:
        host: a destination for `ssh`, or empty for a directory on this host.
        timeout_s: how long a script may run, and an upload may stall. None means for ever.
    """

    path: str
    host: str = ""
    timeout_s: float | None = None

    @classmethod
    def parse(cls, text: str, base: Path) -> ShellDirectory:
        """Read `[USER@]HOST:DIR`, `ssh://HOST[:PORT]/DIR`, or a path relative to `base`."""
        match = _SSH_URL.fullmatch(text) or _REMOTE.fullmatch(text)
        if match and not text.startswith("-"):  # ssh would take that for an option.
            # The path is quoted, so no shell expands `~/www`. SSH starts in the home directory, so
            # `./www` means the same. An absolute path stays as it is.
            path = posixpath.join(".", PurePosixPath(match["path"].removeprefix("~/")))
            # Outside of a URL, ssh wants an IPv6 address without its brackets.
            return cls(path, match["host"] if "://" in text else re.sub(r"[][]", "", match["host"]))
        if not text or "://" in text or text.endswith(":"):
            raise RepositoryError(
                f"{text!r} is neither a directory nor HOST:DIR",
                "a bucket gets a repository with `repository move`",
            )
        return cls(str((base / text).resolve()))

    @classmethod
    def destination(cls, text: str, base: Path) -> ShellDirectory:
        """Like `parse`, for a directory that will be created. Refuse what looks like a mistake."""
        directory = cls.parse(os.path.expanduser(text) if text.startswith("~/") else text, base)
        if directory.host:
            if directory.path.startswith("./~"):
                raise RepositoryError(
                    f"{text} has a ~ that would not be expanded",
                    "write the directory's full path, or ~/DIR for the login's own home",
                )
        elif not os.path.isdir(directory.path):
            if not text.startswith(("/", "./", "../", "~/")):
                raise RepositoryError(
                    f"{text} is neither HOST:DIR nor a directory",
                    "for a new directory on this host, begin its path with / or ./",
                )
            if not os.path.isdir(parent := os.path.dirname(directory.path)):
                raise RepositoryError(
                    f"{text} cannot be created, because {parent} is not a directory",
                    "correct the path, or mount its disk",
                )
        return directory

    def __str__(self) -> str:
        separator = ":" if self.host and "://" not in self.host else ""
        return f"{self.host}{separator}{self.path}"

    def sizes(self) -> dict[str, int]:
        """Return the size of each file by its relative path. A missing directory has none."""
        find = "find . -name lost+found -prune -o -type f -exec wc -c {} +"
        return {name: int(size) for size, name in _rows(self.run(find, if_exists=True))}

    def digests(self, names: Collection[str]) -> dict[str, str]:
        """Return the SHA-256 of some files."""
        if not names:
            return {}
        listed = "\0".join(f"./{name}" for name in names)
        return {name: digest for digest, name in _rows(self.run("xargs -0 sha256sum", listed))}

    def read(self, name: str) -> bytes:
        """Return the content of a file."""
        return self.run(f"cat ./{shlex.quote(name)}")

    def remove(self, names: Collection[str]) -> None:
        """Remove some files, if they exist."""
        self.run("xargs -0 rm -f", "\0".join(f"./{name}" for name in names))

    def run(self, script: str, stdin: str = "", *, if_exists: bool = False) -> bytes:
        """Run a script in the directory, and return its output.

        If the directory does not exist, that is an error. With `if_exists`, the output is empty
        instead.
        """
        guard = f"[ -e {shlex.quote(self.path)} ] || exit 0" if if_exists else ":"
        with self._started(guard, script) as process:
            return process.communicate(os.fsencode(stdin), self.timeout_s)[0]

    @contextmanager
    def receiving(self) -> Iterator[tarfile.TarFile]:
        """Yield an archive whose members are unpacked into the directory, which is created."""
        with self._started(f"mkdir -p {shlex.quote(self.path)}", "tar -xof -") as process:
            assert process.stdin is not None
            pipe = cast("IO[bytes]", _TimedPipe(process.stdin.fileno(), self.timeout_s))
            with tarfile.open(fileobj=pipe, mode="w|") as archive:
                yield archive
            process.communicate(timeout=self.timeout_s)

    def download(self, target: Path, progress: Progress) -> None:
        """Copy the regular files into an empty local directory."""
        with self._started(":", "tar -cf - --exclude=./lost+found .") as process:
            with tarfile.open(fileobj=process.stdout, mode="r|") as archive:
                for member in archive:
                    _unpack(archive, member, target)
                    progress(member.size)
            process.communicate()

    @contextmanager
    def _started(self, before: str, script: str) -> Iterator[subprocess.Popen[bytes]]:
        """Start a shell that runs `before`, changes into the directory, and runs `script`.

        A failure or a timeout becomes a RepositoryError with the last two lines of stderr.
        """
        argv = ["sh", "-ec", f"umask 022; {before}; cd {shlex.quote(self.path)}; {script}"]
        if self.host:
            argv = ["ssh", self.host, shlex.join(argv)]
        pipe = subprocess.PIPE
        failure = ""
        with tempfile.TemporaryFile() as errors:
            try:
                with subprocess.Popen(argv, stdin=pipe, stdout=pipe, stderr=errors) as process:
                    try:
                        yield process
                    except subprocess.TimeoutExpired:
                        process.kill()
                        failure = f"no answer for {self.timeout_s} s"
                if process.returncode and not failure:
                    failure = f"exit status {process.returncode}"
            except (BrokenPipeError, tarfile.TarError) as error:
                failure = str(error)
            if failure:
                errors.seek(0)
                said = "; ".join(errors.read().decode(errors="replace").splitlines()[-2:])
                raise RepositoryError(
                    f"{self}: {printable(said or failure)}",
                    "correct that, and run the command again",
                )


class _TimedPipe(io.RawIOBase):
    """Writes to a pipe, and raises TimeoutExpired if its reader takes nothing for a while."""

    def __init__(self, descriptor: int, timeout_s: float | None) -> None:
        os.set_blocking(descriptor, False)
        self._descriptor = descriptor
        self._timeout_s = timeout_s

    def write(self, data: Any) -> int:
        rest = memoryview(data)
        while rest:
            if not select.select([], [self._descriptor], [], self._timeout_s)[1]:
                self._timeout_s = 0  # Closing the archive writes again, and must not wait again.
                raise subprocess.TimeoutExpired("tar", 0)
            rest = rest[os.write(self._descriptor, rest) :]
        return len(data)


def _rows(output: bytes) -> list[tuple[str, str]]:
    """Split the lines of `wc -c` or `sha256sum`: `42 ./a/b` gives ("42", "a/b")."""
    return re.findall(r"(?m)^ *(\w+) +\./(.+)$", os.fsdecode(output))


def _unpack(archive: tarfile.TarFile, member: tarfile.TarInfo, target: Path) -> None:
    """Write a regular file or a hard link below `target`, and skip any other member.

    The other host is not trusted, so no symbolic link is made and no name may leave `target`.
    """
    if not (member.isreg() or member.islnk()):
        return
    if any(
        name.startswith("/") or ".." in name.split("/") for name in (member.name, member.linkname)
    ):
        raise tarfile.TarError(f"{member.name} is outside the directory")
    path = target / member.name
    path.parent.mkdir(parents=True, exist_ok=True)
    if member.islnk():
        link_or_copy(target / member.linkname, path)
    elif content := archive.extractfile(member):
        with path.open("xb") as file:
            shutil.copyfileobj(content, file)
