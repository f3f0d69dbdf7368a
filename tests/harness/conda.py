"""Programs for tests that Debian does not have, from conda-forge's packages, pinned by hash."""

from pathlib import Path

from services.lib import files
from tools.buildsystem.conda import contents
from tools.workspace import cache_dir


def program(name: str, package: str, sha256: str) -> Path:
    """Return a package's `bin/NAME`, which is downloaded on first use. Raises DebianError."""
    path = cache_dir() / "test-programs" / sha256
    if not path.exists():
        with contents(package, sha256) as tar:
            member = tar.extractfile(f"bin/{name}")
            assert member is not None
            path.parent.mkdir(parents=True, exist_ok=True)
            files.write(path, member.read(), mode=0o755)
    return path
