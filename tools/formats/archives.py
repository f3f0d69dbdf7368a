"""Reproducible tar archives for clouds and hypervisors, with fixed order, owner, mode and mtime."""

from __future__ import annotations

import tarfile
from collections.abc import Iterable
from pathlib import Path

from services.lib.proc import run


def ustar(files: Iterable[tuple[str, Path]], target: Path, epoch: int) -> None:
    """Write a ustar archive of (name, path) pairs, in the given order."""
    with tarfile.open(target, "w", format=tarfile.USTAR_FORMAT) as archive:
        for name, path in files:
            member = tarfile.TarInfo(name)
            member.size = path.stat().st_size
            member.mtime = epoch
            member.mode = 0o644
            with path.open("rb") as stream:
                archive.addfile(member, stream)


def sparse(path: Path, target: Path, epoch: int) -> None:
    """Write a sparse tar archive of one file, in the "oldgnu" format that GCE requires.

    Holes are detected by reading the data, so the output does not depend on how the file is stored.
    """
    run(
        [
            "tar",
            "--create",
            "--format=oldgnu",
            "--sparse",
            "--hole-detection=raw",
            "--owner=root:0",
            "--group=root:0",
            "--mode=0644",
            f"--mtime=@{epoch}",
            f"--directory={path.parent}",
            f"--file={target}",
            path.name,
        ]
    )
