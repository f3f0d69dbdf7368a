"""Collect the provenance data of a build from the source tree and the build host."""

import datetime
import os
import platform
import re
import uuid
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from urllib.parse import quote

from release.canonical import Json
from release.contents.artifacts import BRANDS
from release.contents.provenance.statement import BuildInfo, Dependency
from release.errors import ReleaseError
from release.source_tree.git import WorkTree
from services.lib.files import sha256
from services.lib.release import architectures
from services.lib.text import textfile
from tools import module_settings as modules
from tools.brand import Brand
from tools.debian import lock

LOCKS = ("os/packages/packages.lock", "3rdparty/python/*.lock", "build-support/*.lock")
_PACKAGES = Path("os/packages/packages.lock")
_PANTS_LOCK = Path(__file__).resolve().parents[3] / "build-support/pants-requirements.lock"
_SCP = re.compile(r"([^/:]+):(?!//)(.+)")
BUILDER = "STRAKE_BUILDER"
"""The environment variable that sets the builder ID, a URI that verifiers recognize."""


def gather(
    tree: WorkTree,
    brand: Brand,
    parameters: Mapping[str, Json],
    targets: tuple[str, ...],
    started: datetime.datetime,
    finished: datetime.datetime,
    env: Mapping[str, str] = os.environ,
) -> BuildInfo:
    """Return the provenance data for a build of HEAD of `tree`. Raises GitError, LockError."""
    source = source_uri(tree.origin()) or f"{brand.urls.home}/source"
    others = _other_locks(tree.root, brand)
    internal: dict[str, Json] = {
        "targets": list(targets),
        "machine": platform.machine(),
        "tree": tree.tree_id(),
        "epoch": lock.load(tree.root / _PACKAGES).epoch,
    }
    return BuildInfo(
        build_type=f"{brand.urls.documentation}/release/cut/v1",
        builder=builder_id(brand, env),
        versions={"python": platform.python_version(), "pants": _pants()},
        parameters=parameters,
        internal=internal,
        dependencies=(
            Dependency(f"git+{source}", {"gitCommit": tree.head()}, "source"),
            *_locks(tree.root, others),
            *_packages(tree.root, others),
        ),
        invocation=str(uuid.uuid4()),
        started=started,
        finished=finished,
    )


def source_uri(origin: str) -> str:
    """Convert a git remote to a URI. Git also accepts paths and `host:path` (git-fetch(1))."""
    if origin.startswith("/"):
        return f"file://{quote(origin)}"
    if match := _SCP.fullmatch(origin):
        return f"ssh://{match[1]}/{match[2]}"
    return origin


def builder_id(brand: Brand, env: Mapping[str, str] = os.environ) -> str:
    """Return the SLSA builder ID: `STRAKE_BUILDER`, or else the brand's "unnamed" builder."""
    return env.get(BUILDER) or f"{brand.urls.home}/builders/unnamed"


def _other_locks(root: Path, brand: Brand) -> list[Path]:
    """Return the package locks of further architectures, and those in the brand's directory."""
    names = [architectures.named(name).debian for name in brand.architectures]
    directory = BRANDS / brand.directory.name
    brand_lock = directory / _PACKAGES.name
    own = [lock.for_architecture(brand_lock, name) for name in (lock.NATIVE, *names)]
    own.append(directory / modules.DIRECTORY / _PACKAGES.name)
    return [
        *(lock.for_architecture(_PACKAGES, name) for name in names),
        *(path for path in own if (root / path).is_file()),
    ]


def _locks(root: Path, others: Sequence[Path]) -> Iterator[Dependency]:
    for pattern in (*LOCKS, *map(str, others)):
        for path in sorted(root.glob(pattern)):
            digest = sha256(path)
            relative = path.relative_to(root).as_posix()
            yield Dependency(f"file:{relative}", {"sha256": digest}, relative)


def _packages(root: Path, others: Sequence[Path]) -> Iterator[Dependency]:
    """Yield the packages of the base's lock and of the `others`, once each."""
    locks = (lock.load(root / path) for path in (_PACKAGES, *others))
    by_digest = {package.sha256: package for loaded in locks for package in loaded.packages}
    for package in by_digest.values():
        uri = f"pkg:deb/debian/{quote(package.name)}@{quote(package.version, safe='')}"
        yield Dependency(f"{uri}?arch={package.arch}", {"sha256": package.sha256})


def _pants() -> str:
    """Return the version of Pants that ./pants installs. Raises StrakeError."""
    found = re.search(r"(?m)^pantsbuild-pants==(\S+)", textfile.read(_PANTS_LOCK))
    if found is None:
        raise ReleaseError(f"{_PANTS_LOCK} has no version of Pants", "restore the file from git")
    return found[1]
