"""The inventory of an image: what a machine has when it is provisioned for the first time.

It lists the paths that a config can depend on, and holds the relevant parts of a few files, such as
/etc/passwd and the `[Install]` sections of units. A directory whose entries are not listed has one
entry named `*`.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import dataclass, field

from services.config.errors import ConfigError
from services.config.machine import Node, Volume

ZRAM_COMPRESSORS = "/sys/block/zram0/comp_algorithm"
UNLISTED = "*"
UNKNOWN = b"\0unknown\0"
"""The content of a file that is not in the inventory, may not be read, or is not downloaded."""

_KINDS = {"f": "file", "d": "directory"}


@dataclass(slots=True)
class Inventory:
    """The files of an image. Paths are absolute, and contain no symlinks."""

    nodes: dict[str, Node] = field(default_factory=dict)
    targets: dict[str, str] = field(default_factory=dict)
    contents: dict[str, bytes] = field(default_factory=dict)

    def node(self, path: str) -> Node | None:
        """Return the node at `path`, or None if it is not listed."""
        return self.nodes.get(path)

    def content(self, path: str) -> bytes:
        """Return the recorded part of a file, or `UNKNOWN`."""
        return self.contents.get(path, UNKNOWN)

    def readlink(self, path: str) -> str:
        """Return the target of a symlink."""
        return self.targets[path]

    def listdir(self, directory: str) -> list[str]:
        """List a directory."""
        parts = (path.rpartition("/") for path in self.nodes)
        return sorted(name for parent, _, name in parts if name and parent == directory.rstrip("/"))

    def volume(self, device: str) -> Volume | None:
        """Return an empty disk: an image does not know which disks a machine has."""
        return Volume()

    def add(self, path: str, node: Node, *, target: str = "", content: bytes | None = None) -> None:
        """Add or replace an entry."""
        self.nodes[path] = node
        self.targets.pop(path, None)
        self.contents.pop(path, None)
        if node.kind == "link":
            self.targets[path] = target
        if content is not None:
            self.contents[path] = content

    def update(self, other: Inventory) -> None:
        """Add or replace the entries of another inventory."""
        for path, node in other.nodes.items():
            self.add(
                path, node, target=other.targets.get(path, ""), content=other.contents.get(path)
            )

    def without(self, base: Inventory) -> Inventory:
        """Return the entries that `base` lacks or has in another form."""
        difference = Inventory()
        for path, node in self.nodes.items():
            target = self.targets.get(path, "")
            content = self.contents.get(path)
            if self._describe(path) != base._describe(path) or content != base.contents.get(path):
                difference.add(path, node, target=target, content=content)
        return difference

    def dumps(self) -> str:
        """Serialize the inventory as JSON with one path per line, so that diffs are readable."""
        paths = {path: self._describe(path) for path in sorted(self.nodes)}
        contents = {path: data.decode(errors="replace") for path, data in self.contents.items()}
        document = {"paths": paths, "contents": dict(sorted(contents.items()))}
        return json.dumps(document, indent=0) + "\n"

    def _describe(self, path: str) -> str:
        """Return "l TARGET" for a link, or else the kind, mode and any owner: "f 640 0 42"."""
        node = self.nodes.get(path)
        if node is None:
            return ""
        if node.kind == "link":
            return f"l {self.targets[path]}"
        owner = f" {node.uid} {node.gid}" if node.uid or node.gid else ""
        return f"{node.kind[0]} {node.mode:o}{owner}"

    @classmethod
    def loads(cls, text: str, name: str = "the inventory") -> Inventory:
        """Parse the output of `dumps`. Raises ConfigError."""
        inventory = cls()
        try:
            document: Mapping[str, Mapping[str, str]] = json.loads(text)
            for path, description in document["paths"].items():
                kind, _, rest = description.partition(" ")
                if kind == "l":
                    inventory.add(path, Node("link", 0o777), target=rest)
                else:
                    mode, *owner = rest.split()
                    inventory.add(path, Node(_KINDS[kind], int(mode, 8), *map(int, owner)))
            inventory.contents = {path: t.encode() for path, t in document["contents"].items()}
        except (ValueError, LookupError, TypeError, AttributeError) as error:
            raise ConfigError(f"{name} is damaged: {error}", "generate it again") from None
        return inventory
