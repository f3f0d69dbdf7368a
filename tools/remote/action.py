"""A build step as a self-contained action, which needs only Linux and /bin/sh on the worker.

    src/, in/, packages/, step.json   the step's sandbox, as Pants prepared it
    store/                            the step's package files
    python/                           CPython 3.15 and its libraries, for the driver
    entry.py                          the program

The *driver* is `tools.sandbox.step`, which sets up a step's sandbox and runs the step in it.

The lock gives the hash and size of each package file, which together are its digest. A package is
therefore downloaded and sent only if the server lacks it.
"""

import math
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from tools.debian import store as stores
from tools.debian.lock import LockedPackage
from tools.remote import entry, merkle
from tools.remote import reapi_pb2 as pb
from tools.remote.merkle import Blobs, Entries, File

_STORE = "store"
_ENTRY = "entry.py"
_PYTHON = "python/usr/bin/python3"
_UNUSED_MODULES = ("config-", "ensurepip", "pydoc_data", "test", "venv")
# --argv0 makes this script `sys.executable`, which the driver uses to start the sandbox.
_LAUNCHER = b"""\
#!/bin/sh
bin=${0%/*}
lib=$bin/../lib/x86_64-linux-gnu
exec "$lib/ld-linux-x86-64.so.2" --inhibit-cache --library-path "$lib" --argv0 "$0" \\
  "$bin/python3.15" "$@"
"""


@dataclass(frozen=True, slots=True)
class Action:
    """An action, with everything that a server may ask for, and the files that it must return."""

    digest: pb.Digest
    blobs: Blobs
    outputs: tuple[str, ...]


def create(
    argv: Sequence[str],
    env: Mapping[str, str],
    inputs: Entries,
    outputs: Iterable[str],
    platform: Sequence[tuple[str, str]] = (),
    timeout_s: float = 0.0,
) -> Action:
    """Return the action that runs a command.

    The outputs and the platform are set in the fields of API version 2.0 and in those that replace
    them, because servers differ in which of them they read. Without `timeout_s`, the server's
    default timeout applies.
    """
    paths = tuple(sorted(set(outputs)))
    wanted = pb.Platform(properties=_properties(platform))
    command = pb.Command(
        arguments=argv,
        environment_variables=_properties(sorted(env.items())),
        output_files=paths,
        output_paths=paths,
        platform=wanted,
    )
    blobs: Blobs = {}
    action = pb.Action(
        command_digest=merkle.add(blobs, command.SerializeToString()),
        input_root_digest=merkle.build(inputs, blobs),
        platform=wanted,
    )
    if timeout_s:
        action.timeout.FromMilliseconds(math.ceil(timeout_s * 1000))
    return Action(merkle.add(blobs, action.SerializeToString()), blobs, paths)


def _properties(pairs: Iterable[tuple[str, str]]) -> list[pb.Property]:
    return [pb.Property(name=name, value=value) for name, value in pairs]


def step_command(spec: str, outputs: Iterable[str]) -> list[str]:
    """Return the command that runs the step in the file `spec`."""
    return [f"./{_PYTHON}", "-s", "-B", _ENTRY, _STORE, spec, *outputs]


def package_files(packages: Iterable[LockedPackage], store: Path) -> dict[str, File]:
    """Return the inputs that form a store with these packages. They need not be in `store` yet."""
    return {
        str(stores.blob_path(Path(_STORE), package.sha256)): File(
            pb.Digest(hash=package.sha256, size_bytes=package.size),
            stores.blob_path(store, package.sha256),
        )
        for package in packages
    }


def runtime_files(tree: Path) -> dict[str, File | None]:
    """Return the inputs that run the driver, given the tools tree of the set `cpython315`."""
    modules = (tree / "usr/lib/python3.15").iterdir()
    wanted = [
        tree / "usr/bin/python3.15",
        *(tree / "usr/lib/x86_64-linux-gnu").glob("*.so.*"),
        *(path for path in modules if not path.name.startswith(_UNUSED_MODULES)),
    ]
    entries: dict[str, File | None] = {
        _PYTHON: File.of(_LAUNCHER, executable=True),
        _ENTRY: File.of(Path(entry.__file__).read_bytes()),
    }
    for path in wanted:
        # Skip the links that dangle or that lead out of the tree, to a file of this host.
        if path.resolve().is_relative_to(tree.resolve()) and path.exists():
            entries |= merkle.scan(path, f"python/{path.relative_to(tree)}")
    return entries
