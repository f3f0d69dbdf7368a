"""Programs for tests that Debian does not have, from conda-forge's packages, pinned by hash."""

from __future__ import annotations

import io
import tarfile
import zipfile
from pathlib import Path

from services.lib import files, proc
from tests.harness.programs import programs
from tools.buildsystem.conda import download
from tools.workspace import cache_dir


def program(name: str, package: str, sha256: str) -> Path:
    """Return a package's `bin/NAME`, which is downloaded on first use. Raises DebianError."""
    path = cache_dir() / "test-programs" / sha256
    if not path.exists():
        with zipfile.ZipFile(io.BytesIO(download(package, sha256))) as outer:
            compressed = outer.read(f"pkg-{package}.tar.zst")
        archive = proc.run([programs("vm") / "zstd", "-dc"], stdin=compressed).stdout
        with tarfile.open(fileobj=io.BytesIO(archive)) as tar:
            member = tar.extractfile(f"bin/{name}")
            assert member is not None
            path.parent.mkdir(parents=True, exist_ok=True)
            files.write(path, member.read(), mode=0o755)
    return path
