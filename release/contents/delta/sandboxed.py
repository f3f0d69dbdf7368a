"""Generate and verify deltas between published releases, inside the build sandbox.

The sandbox uses the tools tree of the image build, so deltas are reproducible on any host.
Compression uses the old release's liblz4, because machines apply the delta with that library.
For arm64, the tools tree's build of the same version takes its place.
"""

from __future__ import annotations

import json
import tempfile
from pathlib import Path
from typing import Protocol

from release.contents.slot_files import image_tools
from services.lib.proc import ProgramFailed
from services.update.errors import UpdateError
from tools.sandbox import Bind, Sandbox

_CODE = Path(__file__).resolve().parents[3]


class PublishedFiles(Protocol):
    """The files of a published release: its root slot image and its signed UKI."""

    @property
    def slot(self) -> Path: ...
    @property
    def uki(self) -> Path: ...


def generate_delta(old: PublishedFiles, new: PublishedFiles, target: Path) -> str | None:
    """Generate and verify the delta from `old` to `new`, and write it to `target`.

    Return the root hash of the old slot. Return None if the releases are of different Debians, if
    the old one has no liblz4 or gives its agent too little memory, or if it is for arm64 and has
    another liblz4 than the tools tree.

    Raises:
        UpdateError: a release is incomplete.
        DebianError: the tools tree cannot be downloaded.
        SandboxError: the sandbox cannot be set up.
    """
    return _run("make", old, new, target)


def verify_delta(old: PublishedFiles, new: PublishedFiles, delta_path: Path) -> str | None:
    """Verify a delta by applying it to `old` and comparing the result with `new`.

    The return value and the exceptions are the same as for generating a delta. UpdateError is also
    raised if the result differs from `new`.
    """
    return _run("try", old, new, delta_path)


def _run(mode: str, old: PublishedFiles, new: PublishedFiles, path: Path) -> str | None:
    with tempfile.TemporaryDirectory(prefix=".difference-", dir=path.parent) as scratch:
        box = Sandbox(
            image_tools(),
            (
                Bind(_CODE / "release", "/src/release"),
                Bind(_CODE / "services", "/src/services"),
                Bind(old.slot, "/in/old.slot"),
                Bind(old.uki, "/in/old.uki"),
                Bind(new.slot, "/in/new.slot"),
                Bind(new.uki, "/in/new.uki"),
                Bind(Path(scratch), "/build", writable=True),
                *((Bind(path, "/build/difference"),) if mode == "try" else ()),
            ),
            env=(("PYTHONPATH", "/src"), ("PYTHONDONTWRITEBYTECODE", "1")),
        )
        try:
            done = box.run(["python3", "-m", "release.contents.delta.sandbox_main", mode])
        except ProgramFailed as failure:
            message = failure.tail.strip().rpartition("\n")[2].removeprefix("error: ")
            raise UpdateError(
                f"no working delta from {old.slot} to {new.slot}: {message}"
            ) from failure
        if mode == "make" and (made := Path(scratch, "difference")).exists():
            made.replace(path)
    root_hash = json.loads(done.text)
    return None if root_hash is None else str(root_hash)
