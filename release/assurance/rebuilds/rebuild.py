"""Rebuild a release from its commit, in a clean clone with empty caches."""

import hashlib
import os
import signal
import sys
from collections.abc import Callable, Mapping
from contextlib import nullcontext
from dataclasses import dataclass
from pathlib import Path

from release.contents.artifacts import BRANDS, artifact_set
from release.errors import ReleaseError
from release.manifest import Manifest
from release.source_tree.git import WorkTree
from release.source_tree.versions import load
from services.lib.files import sha256
from services.lib.proc import ProgramFailed, run
from tools.brand import Brand, load_brand
from tools.buildsystem.pants import parse_build_error
from tools.reproduce import isolated

Log = Callable[[str], None]


_WRITE_NOTES = """
import pathlib, sys
from release.source_tree import git, versions
from release.contents import notes
from tools.brand import load_brand

root, brand = pathlib.Path.cwd(), load_brand(pathlib.Path(sys.argv[1]))
text = notes.notes(git.WorkTree(root), brand, versions.load(root).version)
sys.stdout.buffer.write(text.encode())
"""


class RebuildError(ReleaseError):
    """A release cannot be rebuilt."""


@dataclass(frozen=True, slots=True)
class Outcome:
    """The published and rebuilt digests of an artifact. `rebuilt` is empty if it was not built."""

    name: str
    size: int
    published: str
    rebuilt: str

    @property
    def reproduced(self) -> bool:
        """Whether the artifact was reproduced."""
        return self.published == self.rebuilt


def rebuild(
    source: WorkTree,
    commit: str,
    manifest: Manifest,
    brand: str,
    work: Path,
    log: Log,
    *,
    shared_caches: bool = False,
) -> Mapping[str, str]:
    """Rebuild a release and return the digests of its artifacts, by published name.

    Artifacts that the build did not produce are omitted. `work` is an empty directory for the clone
    and the caches. Packages are fetched by hash from the local package store or from a mirror. No
    earlier build results are reused, unless `shared_caches` is set.

    Raises:
        RebuildError: the commit has a different version than the manifest.
        BuildError: the build failed.
        GitError: the commit does not exist.
    """
    tree = source.clone(commit, work / "clone")
    version = load(tree.root).version
    if version != manifest.version:
        raise RebuildError(f"commit {commit[:12]} has version {version}, not {manifest.version}")
    loaded_brand = load_brand(tree.root / BRANDS / brand)
    artifacts = artifact_set(tree.root, loaded_brand, version)
    args = [
        str(tree.root / "pants"),
        "--no-pantsd",
        "--no-dynamic-ui",
        "package",
        *artifacts.targets,
    ]
    try:
        with nullcontext(dict(os.environ)) if shared_caches else isolated(work, os.environ) as env:
            run(args, env=env, cwd=tree.root, on_line=log, stop_signal=signal.SIGINT)
            if artifacts.packages:
                run([tree.root / "strake", "package"], env=env, cwd=tree.root, on_line=log)
    except ProgramFailed as failure:
        raise parse_build_error(
            f"{manifest.version}", failure.tail, " ".join(artifacts.targets)
        ) from failure
    digests = {}
    for spec in artifacts.specs:
        path = spec.path(tree.root)
        if path.is_file():
            digests[spec.name] = sha256(path)
    notes_name = f"{loaded_brand.id}_{version}.md"
    digests[notes_name] = hashlib.sha256(_notes(tree, loaded_brand)).hexdigest()
    return digests


def _notes(tree: WorkTree, brand: Brand) -> bytes:
    """Generate the release notes with the code of the release's commit, as the format varies."""
    env = {"PYTHONPATH": os.pathsep.join([str(tree.root), *map(os.path.abspath, sys.path)])}
    argv = [sys.executable, "-B", "-c", _WRITE_NOTES, str(brand.directory)]
    return run(argv, env=env, base=os.environ, cwd=tree.root).stdout


def compare(manifest: Manifest, rebuilt: Mapping[str, str]) -> tuple[Outcome, ...]:
    """Pair the published digest of each artifact with its rebuilt digest."""
    return tuple(
        Outcome(file.name, file.size, file.sha256, rebuilt.get(file.name, ""))
        for file in manifest.artifacts
    )
