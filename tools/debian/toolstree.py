"""Tools trees: read-only, unpacked package sets that serve as the root of a sandbox.

A tree is at `tools/<digest>` in the store. The digest covers its packages and the layout version,
so a tree never changes. `<digest>.manifest` lists the contents, and the marker file `<digest>.ok`
records that the tree is complete. A tree without a marker, for example after Ctrl-C, is deleted and
rebuilt on the next use.

The files of a tree are not synced, because that would take minutes for tens of thousands of small
files. Instead, the marker records the boot ID. After a reboot, which may have lost unwritten data,
the tree is verified against its manifest once before it is reused.
"""

from __future__ import annotations

import hashlib
import json
import os
import threading
from collections.abc import Callable, Iterable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor, as_completed
from pathlib import Path

from services.lib import files
from tools.debian import fetch, layout, manifest
from tools.debian import store as stores
from tools.debian.deb import Deb
from tools.debian.errors import PackageError, TreeError
from tools.debian.lock import LockedPackage
from tools.debian.unpack import Unpacker

WORKERS = 4
MTIME = 0
"""The mtime of every path, fixed so that trees are reproducible."""

_BOOT_ID = Path("/proc/sys/kernel/random/boot_id")

UnpackCallback = Callable[[int, int], None]
"""A callback that receives the number of unpacked packages and the total."""


def tree_digest(packages: Iterable[LockedPackage]) -> str:
    """Return the digest that identifies the tree of these packages."""
    names = sorted((package.name, package.sha256) for package in packages)
    text = json.dumps([layout.LAYOUT, names])
    return hashlib.sha256(text.encode()).hexdigest()[:32]


def tree_path(packages: Iterable[LockedPackage], store: Path) -> Path:
    """Return the path of the tree of these packages. The tree need not exist."""
    return store / "tools" / tree_digest(packages)


def materialise(
    packages: Iterable[LockedPackage],
    store: Path,
    progress: fetch.ProgressCallback | None = None,
    note: UnpackCallback | None = None,
    *,
    env: Mapping[str, str] = os.environ,
) -> Path:
    """Return the tree of these packages, downloading and unpacking them if necessary.

    Concurrent calls from several processes are safe: one builds the tree while the others wait.

    Raises:
        MirrorError, PackageError: a package cannot be downloaded. See `fetch.ensure`.
        DebError: a package is malformed, or two packages conflict on a path.
        StoreError: the store cannot be written.
    """
    chosen = sorted(packages, key=lambda package: package.name)
    tree = tree_path(chosen, store)
    if _has_current_marker(tree):
        return tree
    debs = fetch.ensure(chosen, store, progress, env=env)
    with stores.exclusive(tree.with_suffix(".lock")):
        if not _has_current_marker(tree) and not _revalidate(tree):
            _create(chosen, debs, tree, note)
    return tree


def verify(tree: Path) -> None:
    """Hash every file of a tree and compare the result with its manifest.

    Raises:
        TreeError: the manifest is missing or does not match. The message names the path.
    """
    try:
        expected = tree.with_suffix(".manifest").read_text("utf-8")
    except OSError as error:
        raise TreeError(f"tools tree {tree} has no manifest", _rebuild_hint(tree)) from error
    actual = manifest.dump(manifest.scan(tree))
    if actual != expected:
        what = manifest.describe_mismatch(expected, actual)
        raise TreeError(f"tools tree {tree.name}: {what}", _rebuild_hint(tree))


def program(tree: Path, name: str) -> tuple[str, ...]:
    """Return the command that runs a tree's program outside a sandbox, with the tree's libc."""
    libraries = f"{tree}/usr/lib/x86_64-linux-gnu"
    loader = f"{libraries}/ld-linux-x86-64.so.2"
    return (loader, "--inhibit-cache", "--library-path", libraries, f"{tree}/{name}")


def _create(
    packages: Sequence[LockedPackage],
    debs: dict[str, Path],
    tree: Path,
    note: UnpackCallback | None,
) -> None:
    temporary = tree.parent / f".unverified-{tree.name}"
    try:
        with stores.as_store_error(tree):
            tree.with_suffix(".ok").unlink(missing_ok=True)
            _remove_tree(tree)
            _remove_tree(temporary)
            temporary.mkdir(parents=True)
        unpacker = Unpacker(temporary, MTIME, layout.SKIPPED)
        _unpack_all(packages, debs, unpacker, note)
        with stores.as_store_error(tree):
            _finish(unpacker)
            text = manifest.dump(unpacker.entries())
            _seal(temporary)
            _compare_sizes(temporary, unpacker)
            os.rename(temporary, tree)
            files.write(tree.with_suffix(".manifest"), text.encode())
            _write_marker(tree, text)
    except BaseException:
        _remove_tree(temporary)
        raise


def _unpack_all(
    packages: Sequence[LockedPackage],
    debs: dict[str, Path],
    unpacker: Unpacker,
    note: UnpackCallback | None,
) -> None:
    stop = threading.Event()

    def unpack_one(package: LockedPackage) -> None:
        if not stop.is_set():
            _check(package, debs[package.name])
            unpacker.add(Deb(debs[package.name]), package.name)

    largest_first = sorted(packages, key=lambda package: -package.size)
    with ThreadPoolExecutor(WORKERS, "unpack") as pool:
        jobs = [pool.submit(unpack_one, package) for package in largest_first]
        try:
            for done, job in enumerate(as_completed(jobs), 1):
                job.result()
                if note is not None:
                    note(done, len(jobs))
        except BaseException:
            stop.set()
            unpacker.stop()
            pool.shutdown(cancel_futures=True)
            raise


def _check(package: LockedPackage, path: Path) -> None:
    actual = files.sha256(path)
    if actual != package.sha256:
        raise PackageError(
            f"package {package.name} {package.version}: expected sha256 {package.sha256},"
            f" found {actual} at {path}",
            f"rm -f {path}; the next build fetches it again",
        )


def _finish(unpacker: Unpacker) -> None:
    """Add the files and links that maintainer scripts would have created."""
    for name in layout.DIRECTORIES:
        unpacker.directory(name)
    for name in layout.MERGED_LINKS:
        if unpacker.has(f"usr/{name}") and not unpacker.has(name):
            unpacker.link(name, f"usr/{name}")
    for name, text in layout.FILES.items():
        if not unpacker.has(name):
            unpacker.file(name, text.encode())
    for name, targets in layout.ALTERNATIVES.items():
        folder = name.rpartition("/")[0]
        installed = next((item for item in targets if unpacker.has(f"{folder}/{item}")), None)
        if installed is not None and not unpacker.has(name):
            unpacker.link(name, installed)


def _seal(tree: Path) -> None:
    """Make all directories read-only, and give them the fixed mtime."""
    for folder, _, _ in os.walk(tree, topdown=False):
        os.utime(folder, (MTIME, MTIME))
        os.chmod(folder, 0o555)


def _compare_sizes(tree: Path, unpacker: Unpacker) -> None:
    """Check that the tree has exactly the unpacked paths, with the expected file sizes."""
    expected = {entry.path: entry for entry in unpacker.entries()}
    for path, info in manifest.walk(tree):
        entry = expected.pop(path, None)
        if entry is None or (entry.kind == "f" and entry.size != info.st_size):
            raise TreeError(f"{path} is not what was unpacked", "run the build again")
    if expected:
        raise TreeError(f"{min(expected)} was unpacked, but is missing", "run the build again")


def _write_marker(tree: Path, text: str) -> None:
    marker = {"manifest": manifest.digest(text), "boot": _boot_id()}
    files.write(tree.with_suffix(".ok"), f"{json.dumps(marker)}\n".encode())


def _has_current_marker(tree: Path) -> bool:
    return _read_marker(tree).get("boot") == _boot_id()


def _revalidate(tree: Path) -> bool:
    """Verify a tree from an earlier boot. If it is intact, renew its marker and return True."""
    marker = _read_marker(tree)
    if not marker:
        return False
    try:
        text = tree.with_suffix(".manifest").read_text("utf-8")
        if manifest.digest(text) != marker.get("manifest"):
            return False
        verify(tree)
    except (OSError, TreeError):
        return False
    _write_marker(tree, text)
    return True


def _read_marker(tree: Path) -> dict[str, str]:
    try:
        marker = json.loads(tree.with_suffix(".ok").read_text("utf-8"))
    except (OSError, ValueError):
        return {}
    return marker if isinstance(marker, dict) and tree.is_dir() else {}


def _boot_id() -> str:
    try:
        return _BOOT_ID.read_text("ascii").strip()
    except OSError:
        return "unknown"


def _remove_tree(tree: Path) -> None:
    if tree.exists():
        files.remove_tree(tree)


def _rebuild_hint(tree: Path) -> str:
    return f"rm {tree.with_suffix('.ok')}; the next build recreates the tree"
