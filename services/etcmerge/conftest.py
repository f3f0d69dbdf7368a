"""A small machine in a temporary directory, whose releases are made by the image build's code."""

from __future__ import annotations

import os
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path

import pytest

from services.etcmerge import merge
from services.etcmerge.machine import LocalFiles
from services.etcmerge.snapshot import EtcFile
from services.etcmerge.testkit import authority
from services.lib.certificates import ca_store
from tools.image.rootfs import certificates, etc_snapshot
from tools.image.tree.nodes import Node, file, symlink

CAS = {name: authority(name) for name in ("a", "b", "c", "d", "e", "own", "other")}
FILES = {
    "etc/passwd": "root:x:0:0::/root:/bin/sh\n",
    "etc/group": "root:x:0:\n",
    "etc/shadow": "root:!*:1::::::\n",
    "etc/gshadow": "root:!*::\n",
    "etc/a.conf": "A 1\nB 1\n",
}


class OverlayFiles(LocalFiles):
    """Imitates the overlayfs: `install` replaces only the files that nobody has touched."""

    def __init__(self, root: Path) -> None:
        super().__init__(root)
        self._installed: dict[str, tuple[int, int]] = {}

    def read(self, path: str) -> EtcFile | None:
        """Report an ordinary user's files as root's, as they are on a machine."""
        entry = super().read(path)
        return replace(entry, uid=0, gid=0) if entry and os.geteuid() else entry

    def install(self, cas: str = "abcd", changes: Mapping[str, str] | None = None) -> None:
        tree: dict[str, Node] = {}
        for path, text in {**FILES, **(changes or {})}.items():
            make_link = path.endswith(".service")
            tree[path] = symlink(path, text, "") if make_link else file(path, text.encode(), "")
        for name in cas:
            path = f"{ca_store.SHIPPED[1:]}/m/{name}.crt"
            tree[path] = file(path, CAS[name], "")
        tree |= {node.path: node for node in certificates.nodes(tree)}
        tree |= {node.path: node for node in etc_snapshot.nodes(tree, self.root / "scratch", 0)}
        touched = {path for path, known in self._installed.items() if self._identity(path) != known}
        for path in self._installed.keys() - touched:
            self.path(path).unlink()
            del self._installed[path]
        for path, node in tree.items():
            if path not in touched and self.read(path) is None:
                link = EtcFile.symlink(node.target)
                self.put(
                    path,
                    EtcFile(node.blob.read(), uid=node.uid, gid=node.gid) if node.blob else link,
                )
                os.utime(self.path(path), (0, 0), follow_symlinks=False)
                self._installed[path] = self._identity(path)

    def _identity(self, path: str) -> tuple[int, int]:
        status = self.path(path).lstat() if self.read(path) else None
        return (status.st_ino, status.st_mtime_ns) if status else (0, 0)

    def write(self, path: str, content: bytes) -> None:
        self.put(path, EtcFile(content))

    def text(self, path: str) -> str:
        return self.path(path).read_text()

    def boot(self) -> merge.MergeOutcome:
        with self.locked():
            return merge.merge(self, at_boot=True)

    def trusted(self) -> list[str]:
        """Return the names of the CAs in the bundle."""
        names = {ca_store.parse("", pem).certificates[0]: name for name, pem in CAS.items()}
        bundle = ca_store.parse("", self.path(ca_store.BUNDLE).read_bytes())
        return sorted(names[certificate] for certificate in bundle.certificates)

    def hashed(self) -> list[str]:
        """Return the files that have a hash symlink."""
        return sorted(os.readlink(link) for link in self.path(ca_store.STORE).glob("*.0"))


@pytest.fixture
def machine(tmp_path: Path) -> OverlayFiles:
    result = OverlayFiles(tmp_path.resolve())
    result.install()
    assert result.boot() == merge.MergeOutcome()
    return result
