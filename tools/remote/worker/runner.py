"""Run one action: stage its inputs, run its command, and store its outputs.

An *action* is the unit of work of the Remote Execution API: a command and its *input root*, a tree
of files. Both are stored as blobs, and are named by their digests.

The command sees its input root, the worker's lasting cache directory, and the host's programs and
libraries, which are read-only. It sees neither the storage nor the worker's credentials.
"""

import json
import os
import subprocess
import sys
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import TypeVar

from google.protobuf.message import DecodeError, Message

from tools.remote import entry
from tools.remote import reapi_pb2 as pb
from tools.remote.errors import WorkerError
from tools.remote.worker import confine
from tools.remote.worker.storage import InvalidRequest, Storage

STDOUT = "stdout"
"""The file in an action's scratch directory that receives its standard output."""
DEFAULT_TIMEOUT_S = 6 * 3600.0
PLATFORM = {"osfamily": ("linux",), "isa": ("x86-64", "x86_64"), "arch": ("x86-64", "amd64")}
"""The platform properties that this worker satisfies, in lowercase."""

_HOST_DIRECTORIES = ("/usr", "/bin", "/lib", "/lib64")
_SOURCES = Path(__file__).resolve().parents[3]
_POLL_S = 0.2

_M = TypeVar("_M", bound=Message)


class Cancelled(Exception):
    """Nobody waits for the action any more."""


class Runner:
    """A runner of actions. `cache` is the directory that all of them share."""

    def __init__(self, storage: Storage, cache: Path) -> None:
        self._storage = storage
        self._cache = cache
        cache.mkdir(exist_ok=True)

    def check_host(self, scratch: Path) -> None:
        """Run an empty command. Raises WorkerError if this host cannot confine it."""
        (scratch / "root").mkdir(parents=True)
        status = self._spawn(
            ["/bin/sh", "-c", ":"], {}, ".", scratch, timeout=600.0, cancelled=lambda: False
        )
        if status != 0:
            reason = (scratch / "stderr").read_text().strip().removeprefix("sandbox: ")
            raise WorkerError(
                f"this host cannot run actions: {reason}",
                "allow user namespaces (sysctl user.max_user_namespaces, "
                "kernel.apparmor_restrict_unprivileged_userns=0); "
                "a container must also be allowed to mount /proc",
            )

    def run(
        self, digest: pb.Digest, scratch: Path, cancelled: Callable[[], bool]
    ) -> pb.ActionResult:
        """Run an action in a directory, and cache the result if it is a complete success.

        Raises:
            InvalidRequest, MissingBlob: the action cannot be staged.
            TimeoutError, Cancelled: the command was killed.
        """
        action = self._load(digest, pb.Action)
        command = self._load(action.command_digest, pb.Command)
        _check_platform((*action.platform.properties, *command.platform.properties))
        if not command.arguments:
            raise InvalidRequest("the command has no arguments")
        root = scratch / "root"
        cwd = _relative(command.working_directory)
        outputs = command.output_paths or [*command.output_files, *command.output_directories]
        self._stage(action.input_root_digest, root)
        for name in outputs:
            _inside(root, (root / cwd / _relative(name)).parent).mkdir(parents=True, exist_ok=True)
        env = {variable.name: variable.value for variable in command.environment_variables}
        timeout = action.timeout.ToMilliseconds() / 1000 or DEFAULT_TIMEOUT_S
        result = pb.ActionResult(
            exit_code=self._spawn(list(command.arguments), env, cwd, scratch, timeout, cancelled),
            stdout_digest=self._storage.add(scratch / STDOUT),
            stderr_digest=self._storage.add(scratch / "stderr"),
        )
        for name in outputs:
            self._collect(_inside(root, root / cwd / name), name, result)
        complete = len(result.output_files) + len(result.output_directories) == len(outputs)
        if result.exit_code == 0 and outputs and complete and not action.do_not_cache:
            self._storage.remember(digest, result)
        return result

    def _load(self, digest: pb.Digest, kind: type[_M]) -> _M:
        try:
            return kind.FromString(b"".join(self._storage.read(digest)))
        except DecodeError as error:
            raise InvalidRequest(f"{digest.hash} is not a valid {kind.__name__}") from error

    def _stage(self, digest: pb.Digest, path: Path) -> None:
        """Create a directory from its digest. Files are copied, so an action cannot harm a blob."""
        directory = self._load(digest, pb.Directory)
        _check_names(directory, digest)
        path.mkdir()
        for file in directory.files:
            with (path / file.name).open("xb") as target:
                target.writelines(self._storage.read(file.digest))
                os.fchmod(target.fileno(), 0o755 if file.is_executable else 0o644)
        for child in directory.directories:
            self._stage(child.digest, path / child.name)
        for link in directory.symlinks:
            (path / link.name).symlink_to(link.target)

    def _spawn(
        self,
        argv: Sequence[str],
        env: Mapping[str, str],
        cwd: str,
        scratch: Path,
        timeout: float,
        cancelled: Callable[[], bool],
    ) -> int:
        """Run a command through `confine`, and return its exit status.

        In `scratch`, `root` is the input root, which the command sees as /action. `empty` takes
        the place of a step's tools tree, so the command's `/` has only what is mounted into it.
        """
        (scratch / "empty").mkdir()
        config = {
            "argv": argv,
            "env": {**env, entry.CACHE_ENV: "/cache"},
            "cwd": f"/action/{cwd}",
            "root": str(scratch / "empty"),
            "binds": [  # Each is a source, a target, and whether it is writable.
                *([path, path, False] for path in _HOST_DIRECTORIES if os.path.exists(path)),
                [str(scratch / "root"), "/action", True],
                [str(self._cache), "/cache", True],
            ],
            "files": {},
            "devices": [],
            "terminal": False,
            "parent": os.getpid(),
        }
        deadline = time.monotonic() + timeout
        with (scratch / STDOUT).open("ab") as stdout, (scratch / "stderr").open("wb") as stderr:
            process = subprocess.Popen(
                [sys.executable, "-P", "-s", "-B", "-m", confine.__name__, json.dumps(config)],
                env={"PYTHONPATH": str(_SOURCES)},
                stdin=subprocess.DEVNULL,
                stdout=stdout,
                stderr=stderr,
                start_new_session=True,
            )
        try:
            while time.monotonic() < deadline:
                with suppress(subprocess.TimeoutExpired):
                    return process.wait(_POLL_S)
                if cancelled():
                    raise Cancelled
            raise TimeoutError(f"the action took longer than {timeout:g} s")
        finally:
            process.kill()
            process.wait()

    def _collect(self, path: Path, name: str, result: pb.ActionResult) -> None:
        if path.is_file():
            result.output_files.add(
                path=name, digest=self._storage.add(path), is_executable=_executable(path)
            )
        elif path.is_dir():
            children: dict[str, pb.Directory] = {}
            tree = pb.Tree(root=self._directory(path, children), children=children.values())
            digest = self._storage.add(tree.SerializeToString())
            result.output_directories.add(path=name, tree_digest=digest)

    def _directory(self, top: Path, children: dict[str, pb.Directory]) -> pb.Directory:
        """Store the files below a directory, and add its subdirectories to `children` by hash."""
        directory = pb.Directory()
        for path in sorted(top.iterdir()):
            if path.is_symlink():
                directory.symlinks.add(name=path.name, target=os.readlink(path))
            elif path.is_file():
                digest = self._storage.add(path)
                directory.files.add(name=path.name, digest=digest, is_executable=_executable(path))
            elif path.is_dir():
                child = self._directory(path, children)
                digest = self._storage.add(child.SerializeToString())
                children[digest.hash] = child
                directory.directories.add(name=path.name, digest=digest)
        return directory


def _check_platform(properties: Iterable[pb.Property]) -> None:
    for wanted in properties:
        if wanted.value.lower() not in PLATFORM.get(wanted.name.lower(), ()):
            raise InvalidRequest(
                f"this worker lacks the platform property {wanted.name}={wanted.value}"
            )


def _check_names(directory: pb.Directory, digest: pb.Digest) -> None:
    names = [node.name for node in directory.files]
    names += (node.name for node in directory.directories)
    names += (node.name for node in directory.symlinks)
    for name in names:
        if name in ("", ".", "..") or "/" in name or "\0" in name:
            raise InvalidRequest(f"{name!r} is not a file name")
    if len(set(names)) < len(names):
        raise InvalidRequest(f"the directory {digest.hash} has two entries with one name")


def _relative(name: str) -> str:
    if name.startswith("/") or ".." in name.split("/") or "\0" in name:
        raise InvalidRequest(f"{name!r} is not a path below the input root")
    return name


def _inside(root: Path, path: Path) -> Path:
    """Resolve the symlinks in a path, which must not lead to the host's files."""
    resolved = Path(os.path.realpath(path))
    if not resolved.is_relative_to(root.resolve()):
        raise InvalidRequest(f"{path.relative_to(root)} leads out of the input root")
    return resolved


def _executable(path: Path) -> bool:
    return bool(path.stat().st_mode & 0o100)
