"""A PostgreSQL server for tests and benchmarks, from the locked package set `postgres`.

    with postgres(tmp_path) as server:
        url = server.create_database()
        server.kill()
        server.start()

The server listens on 127.0.0.1 and trusts every client there. It keeps PostgreSQL's default
durability settings. Tests that use it need HOME and XDG_CACHE_HOME to find the package cache.
"""

import contextlib
import itertools
import os
import shlex
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

from services.lib import proc
from services.lib.errors import StrakeError
from tests.harness.ports import reserve_one
from tests.harness.programs import package_tree
from tools.debian import toolstree

_USER = "postgres"
_TIMEOUT_S = 120.0
_POLL_S = 0.02
_SETTINGS = {
    "listen_addresses": "127.0.0.1",
    "unix_socket_directories": "",
    "jit": "off",  # The package set has no LLVM.
    "dynamic_shared_memory_type": "mmap",  # Otherwise `kill` leaves files in /dev/shm.
}
_UNPRIVILEGED = """\
import ctypes, os, sys
libc = ctypes.CDLL(None, use_errno=True)
if os.geteuid() == 0:
    if libc.unshare(0x10000000):  # CLONE_NEWUSER
        sys.exit("cannot create a user namespace: " + os.strerror(ctypes.get_errno()))
    maps = {"setgroups": "deny", "uid_map": "65534 0 1", "gid_map": f"65534 {sys.argv[1]} 1"}
    for name, text in maps.items():
        with open("/proc/self/" + name, "w") as file:
            file.write(text)
libc.prctl(1, 3)  # PR_SET_PDEATHSIG, SIGQUIT
os.execv(sys.argv[2], sys.argv[2:])
"""
"""Runs a program that ends with its parent. PostgreSQL refuses to run as root, so root appears as
`nobody` in a user namespace, where it can still reach its own files."""


class PostgresError(StrakeError):
    """PostgreSQL did not start or stop."""


class Postgres:
    """A database cluster in a directory. Start it from a thread that outlives it."""

    def __init__(self, directory: Path) -> None:
        self.port = reserve_one()
        self._data = directory / "data"
        self._log = directory / "log"
        self._bin = _install(package_tree("postgres"), directory / "prefix")
        self._process: subprocess.Popen[bytes] | None = None
        self._numbers = itertools.count(1)
        options = ("--auth=trust", "--encoding=UTF8", "--locale=C", "--no-sync")
        proc.run(self._command("initdb", f"--username={_USER}", *options, str(self._data)))

    def start(self) -> None:
        """Start the server and wait until it accepts connections. Raises PostgresError."""
        settings = [f"--{name}={value}" for name, value in _SETTINGS.items()]
        command = self._command("postgres", "-D", str(self._data), "-p", str(self.port), *settings)
        with self._log.open("wb") as log:
            self._process = subprocess.Popen(
                command,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                env=dict(proc.FIXED_ENV),
                start_new_session=True,
            )
        deadline = time.monotonic() + _TIMEOUT_S
        while b"ready to accept connections" not in self._log.read_bytes():
            if self._process.poll() is not None or time.monotonic() > deadline:
                self.kill()
                raise PostgresError(f"PostgreSQL did not start: {self._log.read_text().strip()}")
            time.sleep(_POLL_S)

    def kill(self) -> None:
        """Send SIGKILL to all of the server's processes, and wait until they are gone."""
        if self._process is None:
            return
        self._process.send_signal(signal.SIGSTOP)  # It must not fork while its children are listed.
        pids = self.pids()
        for pid in pids:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        self._process.wait()
        self._process = None
        deadline = time.monotonic() + _TIMEOUT_S
        while any(_parent(pid) is not None for pid in pids):
            if time.monotonic() > deadline:
                raise PostgresError("PostgreSQL's processes did not exit after SIGKILL")
            time.sleep(_POLL_S)

    def stop(self) -> None:
        """Stop the server without a checkpoint, and free its shared memory."""
        if self._process is not None:
            self._process.send_signal(signal.SIGQUIT)
            self._process.wait(_TIMEOUT_S)
            self._process = None

    def pids(self) -> list[int]:
        """Return the IDs of the server's processes."""
        if self._process is None or self._process.poll() is not None:
            return []
        main = self._process.pid
        running = (int(name) for name in os.listdir("/proc") if name.isdigit())
        return [main, *(pid for pid in running if _parent(pid) == main)]

    def create_database(self) -> str:
        """Create an empty database and return its URL."""
        name = f"test{next(self._numbers)}"
        self.sql(self._url("postgres"), f"CREATE DATABASE {name}")
        return self._url(name)

    def sql(self, url: str, statement: str) -> str:
        """Run SQL in a database and return the unaligned rows. Raises ProgramFailed."""
        command = [str(self._bin / "psql"), "-XAtq", "-v", "ON_ERROR_STOP=1", "-c", statement, url]
        return proc.run(command).stdout.decode().strip()

    def restore(self, url: str, dump: bytes) -> None:
        """Load the plain output of pg_dump into a database. Raises ProgramFailed."""
        proc.run([str(self._bin / "psql"), "-Xq", "-v", "ON_ERROR_STOP=1", url], stdin=dump)

    def _url(self, database: str) -> str:
        return f"postgresql://{_USER}@127.0.0.1:{self.port}/{database}"

    def _command(self, program: str, *arguments: str) -> list[str]:
        launcher = [sys.executable, "-I", "-S", "-c", _UNPRIVILEGED, str(os.getegid())]
        return [*launcher, str(self._bin / program), *arguments]


@contextlib.contextmanager
def postgres(directory: Path) -> Iterator[Postgres]:
    """Run a new server with its files in `directory`.

    Raises:
        DebianError: the packages cannot be fetched.
        PostgresError, ProgramFailed: the server cannot be set up.
    """
    server = Postgres(directory.absolute())
    try:
        server.start()
        yield server
    finally:
        server.stop()


def _install(tree: Path, prefix: Path) -> Path:
    """Recreate PostgreSQL's layout with launchers as its programs, and return their directory.

    The programs find each other, their libraries and their data relative to `argv[0]`.
    """
    (home,) = (path.relative_to(tree) for path in tree.glob("usr/lib/postgresql/*"))
    directory = prefix / home / "bin"
    directory.mkdir(parents=True)
    (prefix / "usr/share").symlink_to(tree / "usr/share")
    (prefix / home / "lib").symlink_to(tree / home / "lib")
    for name in ("initdb", "postgres", "psql"):
        *loader, program = toolstree.program(tree, f"{home}/bin/{name}")
        script = f'#!/bin/sh\nexec {shlex.join(loader)} --argv0 "$0" {shlex.quote(program)} "$@"\n'
        (directory / name).write_text(script)
        (directory / name).chmod(0o755)
    return directory


def _parent(pid: int) -> int | None:
    """Return the parent of a process, or None if the process has exited."""
    try:
        state, parent = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[:2]
    except OSError:
        return None
    return None if state == "Z" else int(parent)
