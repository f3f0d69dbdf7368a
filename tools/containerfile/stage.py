"""A stage of a build: the image that it started from, and what its instructions have added."""

from __future__ import annotations

import copy
import datetime
import json
import posixpath
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from tools.containerfile import words
from tools.containerfile.errors import ContainerfileError
from tools.image.tree import layers, oci
from tools.image.tree.layers import Tree
from tools.image.tree.nodes import Blob, Node, content, real_path

PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
CREATED = datetime.datetime.fromtimestamp(layers.EPOCH, datetime.UTC).strftime("%FT%TZ")


def image_of(*stack: Blob) -> oci.Image:
    """Return an image that has these layers and the default configuration."""
    config = {
        "architecture": "amd64",
        "os": "linux",
        "config": {"Env": [f"PATH={PATH}"]},
        "rootfs": {"type": "layers", "diff_ids": [f"sha256:{layer.sha256}" for layer in stack]},
        "history": [{"created": CREATED} for _ in stack],
    }
    return oci.Image(oci.encode(config), stack)


class Stage:
    """An image that is being built.

    Attributes:
        settings: the `config` object of the image's configuration, with Env, Cmd and so on.
        arguments: the values of the stage's ARG instructions.
        is_system: whether the stage descends from `FROM strake`.
        written_by: for each path that an instruction changed, the last one's `FILE:LINE`.
        has_own_command: whether the stage has had a CMD instruction.
    """

    def __init__(self, base: oci.Image, *, is_system: bool = False) -> None:
        self.is_system = is_system
        self.arguments: dict[str, str] = {}
        self.written_by: dict[str, str] = {}
        self.has_own_command = False
        self._base = base
        self._config: dict[str, Any] = json.loads(base.config)
        self.settings: dict[str, Any] = self._config.get("config") or {}
        self._layers = list(base.layers)
        self._history: list[dict[str, object]] = []
        self._tree: Tree | None = None

    def child(self) -> Stage:
        """Return a new stage that starts from this one."""
        stage = Stage(self.image(), is_system=self.is_system)
        stage.arguments = dict(self.arguments)
        stage.written_by = dict(self.written_by)
        stage._tree = copy.copy(self._tree)
        return stage

    @property
    def tree(self) -> Tree:
        """The files of the stage. The layers of the base are read on first use."""
        if self._tree is None:
            self._tree = layers.empty()
            for layer in self._layers:
                layers.apply(self._tree, layers.read(layer))
        return self._tree

    @property
    def environment(self) -> dict[str, str]:
        """The variables of the image."""
        entries = (entry.partition("=") for entry in self._get("Env", []))
        return {key: value for key, _, value in entries}

    @property
    def variables(self) -> dict[str, str]:
        """The variables that instructions can use."""
        return {"PATH": PATH, **self.arguments, **self.environment}

    @property
    def shell(self) -> list[str]:
        """The command that runs the shell form of an instruction."""
        return list(self._get("Shell", ["/bin/sh", "-c"]))

    def expand(self, word: str) -> str:
        """Remove the quotes of an argument, and substitute the stage's variables."""
        return words.expand(word, self.variables)

    def absolute(self, path: str) -> str:
        """Return a path that may be relative to the working directory, as trees spell it."""
        return layers.normalized(posixpath.join(self._get("WorkingDir", "/"), path))

    def account(self, table: str, name: str) -> list[str]:
        """Return the fields of a name or ID in /etc/passwd or /etc/group, or an empty list."""
        path = real_path(self.tree, f"etc/{table}")
        text = content(self.tree, path).decode("utf-8", "replace") if path in self.tree else ""
        # In both files, a line starts with NAME:PASSWORD:ID.
        rows = (line.split(":") for line in text.splitlines())
        return next((row for row in rows if len(row) > 3 and name in (row[0], row[2])), [])

    def numeric_id(self, table: str, name: str) -> int:
        """Return the ID of a user or group. Raises ContainerfileError if it is unknown."""
        if name.isdecimal():
            return int(name)
        account = self.account(table, name)
        text = account[2] if account else ""
        if not text.isdecimal() and name != "root":
            raise ContainerfileError(f"/etc/{table} has no entry {name}", "use a numeric ID")
        return int(text or 0)  # root is 0 even without an entry.

    def commit(self, tree: Mapping[str, Node], where: str, path: Path) -> bool:
        """Add the layer that leads to `tree`, stored at `path`. Return False if there is none."""
        members = layers.changes(self.tree, tree)
        if not members:
            return False
        for name, node in members.items():  # A layer also has the unchanged parent directories.
            if layers.signature(self.tree.get(name)) != layers.signature(node):
                self.written_by[name] = where
        self._layers.append(layers.write(members, path))
        layers.apply(self.tree, layers.read(self._layers[-1]))
        return True

    def record(self, instruction: str, *, has_layer: bool) -> None:
        """Add an instruction to the image's history."""
        entry: dict[str, object] = {"created": CREATED, "created_by": instruction}
        self._history.append(entry if has_layer else entry | {"empty_layer": True})

    def image(self) -> oci.Image:
        """Return the image. Without any instruction, it is the base, with the same image ID."""
        if not self._history:
            return self._base
        history = self._config.get("history") or [{} for _ in self._base.layers]
        digests = [f"sha256:{layer.sha256}" for layer in self._layers]
        config = self._config | {
            "config": self.settings,
            "created": CREATED,
            "history": [*history, *self._history],
            "rootfs": {"type": "layers", "diff_ids": digests},
        }
        return oci.Image(oci.encode(config), tuple(self._layers))

    def _get(self, key: str, default: Any) -> Any:
        return self.settings.get(key) or default
