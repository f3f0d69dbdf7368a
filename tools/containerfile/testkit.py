"""Run builds as the Pants plugin does, on a base image that holds busybox."""

from __future__ import annotations

import json
import sys
from collections.abc import Mapping
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from typing import Any

from services.lib import proc
from tests.harness.programs import package_tree
from tools.containerfile import pull, step
from tools.containerfile.spec import Spec
from tools.containerfile.stage import Stage, image_of
from tools.image.tree import layers, oci
from tools.image.tree.nodes import Blob, Node, add_node, content, directory, file, symlink

_ROOT = Path(__file__).resolve().parents[2]
_PASSWD = b"root:x:0:0::/root:/bin/sh\napp:x:1000:2000::/home/app:/bin/sh\n"


def write_layer(path: Path, *extra: Node) -> None:
    """Write a small root file system with a shell, and with files that an owner cannot change."""
    tree = layers.empty()
    for node in (
        file("bin/busybox", (package_tree("tests") / "bin/busybox").read_bytes(), "", 0o755),
        symlink("bin/sh", "busybox", ""),
        directory("bin", "", 0o555),
        file("etc/passwd", _PASSWD, ""),
        file("etc/group", b"root:x:0:\nstaff:x:2000:\n", ""),
        replace(file("etc/shadow", b"root:!\n", "", 0), gid=42),
        *extra,
    ):
        add_node(tree, node)
    path.parent.mkdir(parents=True, exist_ok=True)
    layers.write(tree, path)


@dataclass(frozen=True, slots=True)
class Project:
    """A directory with a build context. Its dependencies are `base`, an image, and `tree`."""

    folder: Path

    def write(self, files: Mapping[str, str | bytes]) -> None:
        """Add files to the context."""
        for name, data in files.items():
            path = self.folder / "context" / name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(data.encode() if isinstance(data, str) else data)

    def run(self, text: str, *, download: bool = False, **fields: Any) -> proc.Completed:
        """Run the build, or only the download, of a Containerfile."""
        self.write({"Containerfile": text})
        self._write_dependencies()
        inputs = {name: str(self.folder / name) for name in ("base", "tree")}
        spec = Spec("app:app", "context", "Containerfile", "app", "localhost/app:1", "out")
        spec = replace(spec, inputs=inputs, **fields)
        (self.folder / "step.json").write_text(json.dumps(asdict(spec)))
        module = (pull if download else step).__name__
        return proc.run(
            [sys.executable, "-m", module, "--store", "store", "--spec", "step.json"],
            env={"PYTHONPATH": ":".join((str(_ROOT), *sys.path)), "HOME": str(self.folder)},
            cwd=self.folder,
            check=False,
        )

    def error(self, text: str, **fields: Any) -> str:
        """Return the message of a build that must fail."""
        done = self.run(text, **fields)
        assert (done.returncode, done.stderr[:7]) == (1, b"error: "), done.stderr.decode()
        return done.stderr.decode()

    def build(self, text: str, **fields: Any) -> Stage:
        """Build an image, and read it back."""
        done = self.run(text, **fields)
        assert done.returncode == 0, done.stderr.decode()
        return Stage(oci.read_archive(self.folder / "out/image.tar", self.folder))

    def _write_dependencies(self) -> None:
        tree = self.folder / "tree/root.tar"
        if not tree.exists():
            links = (symlink("usr/local", "../var/local", ""), symlink("opt", "var/opt", ""))
            write_layer(tree, directory("var", ""), *links)
            write_layer(layer := self.folder / "base.tar")
            (self.folder / "base").mkdir()
            image = image_of(Blob.of_file(layer))
            oci.write_archive(oci.layout(image, "base"), self.folder / "base/image.tar")


def text_of(stage: Stage, path: str) -> str:
    """Return the contents of a file in an image."""
    return content(stage.tree, path).decode()


def attributes(stage: Stage, path: str) -> str:
    """Return a file's owner and mode, as in `0:0 644`."""
    node = stage.tree[path]
    return f"{node.uid}:{node.gid} {node.mode:o}"
