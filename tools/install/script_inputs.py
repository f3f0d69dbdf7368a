"""The *script inputs*: the files of a brand's overlay that its packages read at installation.

The overlay is the directory of a brand's own files for the image. Packages read two kinds of them:
those that `[reads]` of install.toml lists, such as /etc/locale.gen, and those in which a package's
trigger is interested (deb-triggers(5)), such as fonts. The build step that installs the packages
gets only these files, so a change to any other does not run dpkg again. They are stored in:

    files.tar, files.json   the files
    paths.json              the files and directories that the packages read
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from pathlib import Path

from tools.debian.deb import Deb
from tools.image.rootfs.installed import is_below
from tools.image.tree import tarball
from tools.image.tree.nodes import Node

INPUT = "script-inputs"
"""The name of the step that selects the files. For arm64 it has a prefix."""

_INTEREST = re.compile(r"(?m)^\s*interest(?:-await|-noawait)?\s+/([^\s#]+)")


@dataclass(frozen=True, slots=True)
class ScriptInputs:
    """The paths that scripts and triggers read, and the overlay's files at or below them."""

    paths: tuple[str, ...]
    files: Mapping[str, Node]


class _DebWithTriggers(Deb):
    def interests(self) -> list[str]:
        """Return the paths of the package's file triggers. Raises DebError."""
        with self._tar("control.tar") as tar:
            for member in tar:
                if member.name.removeprefix("./") == "triggers" and (
                    content := tar.extractfile(member)
                ):
                    return _INTEREST.findall(content.read().decode("utf-8", "replace"))
        return []


def select(
    overlay: Iterable[Node], debs: Mapping[str, Path], reads: Mapping[str, str]
) -> ScriptInputs:
    """Return what these packages read. `reads` maps a path to the package whose script reads it."""
    paths = {path for path, package in reads.items() if package in debs}
    for deb in debs.values():
        paths.update(_DebWithTriggers(deb).interests())
    files = {}
    for node in overlay:
        # In the image, /bin, /sbin and /lib are links into /usr.
        path = re.sub(r"^(?=(s?bin|lib)/)", "usr/", node.path)
        if node.blob and is_below(path, paths):  # Only a regular file has a blob, its content.
            files[path] = replace(node, path=path)
    return ScriptInputs(tuple(sorted(paths)), files)


def write(inputs: ScriptInputs, directory: Path) -> None:
    """Store the inputs in a directory."""
    directory.mkdir(parents=True, exist_ok=True)
    archive = tarball.write(inputs.files, directory / "files.tar", 0)
    (directory / "files.json").write_text(tarball.dump_index(archive))
    (directory / "paths.json").write_text(json.dumps(inputs.paths))


def load(directory: Path) -> ScriptInputs:
    """Return the inputs that `write` has stored."""
    archive = tarball.load_index(directory / "files.json", directory / "files.tar")
    return ScriptInputs(tuple(json.loads((directory / "paths.json").read_text())), archive.tree())
