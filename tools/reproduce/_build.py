"""Build a target under one variation, isolated from all other builds."""

import json
import os
import shutil
import sys
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from pathlib import Path

from services.lib.errors import StrakeError
from services.lib.proc import ProgramFailed, run
from tools.buildsystem.pants import parse_build_error
from tools.reproduce import _vary
from tools.reproduce._isolate import isolated


class ReproduceError(StrakeError):
    """A varied build failed or produced no artifacts."""


@dataclass(frozen=True, slots=True)
class Variation:
    """The environment of one build.

    Attributes:
        directory: the path of the source tree's copy, below the work directory.
        umask: the file mode creation mask.
        uid: the UID to build as. None leaves both the UID and the host name unchanged.
        cpus: the number of CPUs to use, or 0 for all.
    """

    name: str
    directory: str
    umask: int
    timezone: str
    locale: str
    hostname: str
    uid: int | None
    cpus: int


VARIATIONS = (
    Variation(
        name="first",
        directory="a",
        umask=0o022,
        timezone="UTC",
        locale="C.UTF-8",
        hostname="",
        uid=None,
        cpus=0,
    ),
    Variation(
        name="second",
        directory="another/much-longer/path-to-the-tree",
        umask=0o077,
        timezone="Pacific/Kiritimati",
        locale="tr_TR.UTF-8",
        hostname="elsewhere.example",
        uid=4321,
        cpus=1,
    ),
)
"""The two builds of `./strake reproduce`."""


def build_varied(
    target: str, variation: Variation, root: Path, work: Path, on_line: Callable[[str], None]
) -> Path:
    """Build `target` from a copy of `root` with empty caches, and return its `dist/` directory.

    Raises:
        BuildError: the build failed.
        ReproduceError: the build produced no artifacts.
    """
    tree = work / variation.name / variation.directory
    copy_tree(root, tree)
    try:
        with isolated(work / variation.name, os.environ) as env:
            run(_command(target, variation, tree, env), on_line=on_line)
    except ProgramFailed as failure:
        raise parse_build_error(
            f"{target} ({variation.name} build)", failure.tail, target
        ) from failure
    dist = tree / "dist"
    if not any(dist.rglob("*")):
        raise ReproduceError(f"the {variation.name} build of {target} left nothing in dist/")
    return dist


def copy_tree(root: Path, target: Path) -> None:
    """Replace `target` with a copy of the work tree's files, except those that git ignores."""
    if target.exists():
        shutil.rmtree(target)
    target.mkdir(parents=True)
    git = ["git", "-C", str(root), "-c", f"safe.directory={root}"]
    ignored = ("--exclude-per-directory=.gitignore",)  # not the user's global excludes
    listed = run([*git, "ls-files", "-z", "-co", *ignored])  # tracked and untracked files
    for name in sorted(set(filter(None, listed.text.split("\0")))):
        source = root / name
        if source.is_symlink() or source.is_file():
            (target / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy2(source, target / name, follow_symlinks=False)
            # Make the copy writable. Strake's own files are read-only in the tree that is assembled
            # for a product, which is a brand in a repository of its own.
            if not source.is_symlink():
                (target / name).chmod(source.stat().st_mode | 0o200)


def _command(target: str, variation: Variation, tree: Path, env: Mapping[str, str]) -> list[str]:
    varied = {"TZ": variation.timezone, "LC_ALL": variation.locale}
    config = {
        "umask": variation.umask,
        "hostname": variation.hostname,
        "uid": variation.uid,
        "cpus": variation.cpus,
        "cwd": str(tree),
        "env": {**env, **varied},
        "argv": [str(tree / "pants"), "--no-pantsd", "--no-dynamic-ui", "package", target],
    }
    return [sys.executable, "-I", "-S", str(Path(_vary.__file__).resolve()), json.dumps(config)]
