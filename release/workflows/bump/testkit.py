"""A source tree that is locked against one local Debian archive, and a later one to update to."""

import gzip
import shutil
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from datetime import timedelta
from pathlib import Path
from typing import Any

from release.workflows.bump import reviews
from release.workflows.bump.run import Request, Result, SideEffects, bump
from release.workflows.cut.testkit import FakeTree, make_tree
from tools.brand import Brand
from tools.debian import commands, lock, source_lock, testkit
from tools.debian.catalogue import Catalogue
from tools.debian.testkit import Archive, Key, Member

_PACKAGE_LIST = """
[[suite]]
name = "stable"
archive = "debian"
[groups.scripts]
[sets.image.packages]
bash = ""
curl = ""
openssl = ""
podman = ""
[sets.metal]
on = "image"
[sets.metal.packages]
linux-image-amd64 = ""
[sets.source.packages]
"linux-source-6" = ""
[sets.kbuild.packages]
gcc = ""
[sets.vm.packages]
qemu = ""
"""
_REVIEWS = """\
# Reviews.
no_script = [
  "bash", "libc6", "libold", "libssl3", "openssl", "podman",
]

routine = ["curl"]

[replaced]
linux-image-amd64 = "depmod runs"
"""


_FOR_ARM64 = """
[sets.metal.amd64.packages]
linux-image-amd64 = ""
[sets.metal.arm64.packages]
linux-image-arm64 = ""
"""


def fill_arm64(archive: Archive, n: int) -> None:
    """Add the image's packages and a kernel for arm64 to an archive that `fill` has filled."""
    for fields in list(archive.stanzas):
        named = {key.lower().replace("-", "_"): text for key, text in fields.items()}
        kept = {key: named[key] for key in ("source", "depends") if key in named}
        if not named["package"].startswith("linux-"):
            archive.add(named["package"], (), named["version"], None, architecture="arm64", **kept)
    archive.add("linux-image-arm64", (), str(n), architecture="arm64", source="linux-signed-arm64")
    archive.add_source("linux-signed-arm64", str(n))


def fill(archive: Archive, n: int) -> Archive:
    """Add the packages and sources of the first (1) or the second (2) archive."""
    v = str(n)
    new = n > 1
    changelog = f"openssl ({v}) stable; urgency=high\n\n  * Fix CVE-2026-000{v}.\n".encode()
    news = Member("./usr/share/doc/libssl3/changelog.Debian.gz", gzip.compress(changelog, mtime=0))
    archive.add("bash", version=v)
    archive.add("libc6", version=v, source="glibc")
    archive.add("libssl3", [news], f"{v}+b1", source=f"openssl ({v})", depends="libc6")
    archive.add("openssl", version=v, depends="libssl3")
    needs = "libc6 (>= 2), libnew" if new else "libc6, libold"
    archive.add("curl", version=v, depends=needs, scripts={"postinst": f"echo {v}\n"})
    archive.add("libnew" if new else "libold", version=v)
    archive.add("podman", version=f"1+b{v}", source="podman (1)", built_using=f"golang (= {v})")
    signed = {"source": "linux-signed-amd64", "version": v}
    archive.add(f"linux-image-6.{v}", (), built_using=f"linux (= {v})", scripts={}, **signed)
    archive.add("linux-image-amd64", (), depends=f"linux-image-6.{v} (= {v})", scripts={}, **signed)
    archive.add("linux-source-6", version=v, source="linux")
    archive.add("gcc", version=v)
    archive.add("qemu", version=v)
    archive.add("htop", version=v, depends="libc6")
    for name in ("bash", "glibc", "openssl", "curl", "golang", "linux", "linux-signed-amd64"):
        archive.add_source(name, v)
    for name, version in (("podman", "1"), ("htop", v), ("libnew" if new else "libold", v)):
        archive.add_source(name, version)
    return archive


@dataclass
class World:
    """The tree and both archives. `mirror` is the one in use, at first the newer one."""

    tree: FakeTree
    key: Key
    old: Archive
    new: Archive
    mirror: Archive
    checked: list[dict[str, str]] = field(default_factory=list)
    """The locked versions of each tree that was checked."""

    @property
    def env(self) -> dict[str, str]:
        """The settings that select the mirror."""
        return {"STRAKE_DEBIAN_MIRROR": str(self.mirror.root), "HOME": "/nonexistent"}

    def catalogue(self, root: Path) -> Catalogue:
        """Open the mirror's indices."""
        return commands.open_catalogue(root, self.tree.store, env=self.env, now=testkit.NOW)

    def versions(self, root: Path | None = None, architecture: str = lock.NATIVE) -> dict[str, str]:
        """Return the locked versions of the tree, or of a clone."""
        locked = lock.load(commands.lock_path(root or self.tree.root, architecture))
        return {each.name: each.version for each in locked.packages}

    def snapshot(self) -> Mapping[str, object]:
        """Return everything that a failed update must leave as it is."""
        root = self.tree.root
        paths = (each for each in root.rglob("*") if each.is_file() and ".git" not in each.parts)
        git = [self.tree.git(*each) for each in (("status", "--porcelain"), ("rev-parse", "HEAD"))]
        return {"git": git, **{str(path): path.read_bytes() for path in paths}}

    def bump(
        self, *only: str, check: Callable[[Path], object] = lambda _: None, **more: Any
    ) -> Result:
        """Update the tree. `check` takes the place of the build."""

        def record(root: Path, _: Brand) -> None:
            self.checked.append(self.versions(root))
            check(root)

        place = self.tree.root.parent
        paths = (place / "repository", self.tree.store, place / "scratch")
        request = Request(self.tree.root, self.tree.name, *paths, only, **more)
        return bump(request, SideEffects(self.catalogue, record, self.tree.messages.append))


def make_world(directory: Path, key: Key, *, arm64: bool = False) -> World:
    """Create the archives, and a tree that is locked against the older one. It needs apt."""
    tree = make_tree(directory / "tree")
    old = fill(Archive(directory / "old", date=testkit.NOW - timedelta(days=3)), 1)
    new = fill(Archive(directory / "new"), 2)
    listed = _PACKAGE_LIST
    if arm64:
        both = 'architectures = ["amd64", "arm64"]\n'
        listed = listed.replace('linux-image-amd64 = ""\n', "") + _FOR_ARM64
        listed = listed.replace("[sets.image.p", f"[sets.image]\n{both}[sets.image.p")
        listed = listed.replace("[sets.metal]\n", f"[sets.metal]\n{both}")
    for n, archive in enumerate((old, new), 1):
        if arm64:
            fill_arm64(archive, n)
        archive.publish(key)
    tree.write("os/packages/packages.toml", listed)
    tree.write("os/packages/keys/test.asc", key.public.read_text())
    tree.write(str(reviews.FILE), _REVIEWS)
    world = World(tree, key, old, new, old)
    for name in commands.architectures_of(commands.package_list_path(tree.root)):
        done = commands.lock(
            tree.root, tree.store, env=world.env, now=testkit.NOW, architecture=name
        )
        directory = commands.lock_path(tree.root, name).parent
        source_lock.update(directory, done.lock.packages, done.catalogue)
        if name == lock.NATIVE:
            done.catalogue.fetch_available(done.lock.packages)
    tree.git("add", "-A")
    tree.git("commit", "-q", "-m", "Lock")
    world.mirror = new
    return world


def copy_world(world: World, directory: Path) -> World:
    """Return an independent copy of a world, which is faster than making another."""
    shutil.copytree(world.tree.root.parent, directory, dirs_exist_ok=True)
    old, new = (
        Archive(directory / name, each.suite, each.date, each.valid_for, [*each.stanzas])
        for name, each in (("old", world.old), ("new", world.new))
    )
    old.sources = [*world.old.sources]
    new.sources = [*world.new.sources]
    return World(FakeTree(directory / "tree"), world.key, old, new, new)
