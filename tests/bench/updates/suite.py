"""Run all update benchmarks in sequence."""

import tempfile
from collections.abc import Callable, Collection, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from release.signing.keys import KeyDirectory
from services.lib.release import flavors
from tests.bench import builds
from tests.bench.updates import checks, deltas, machine, without_delta
from tests.bench.updates.deltas import BuiltImage
from tests.harness.measurements import Row
from tests.harness.releases.derived import BootableRelease
from tools.debian.lock import Lock, load
from tools.vm import Programs
from tools.workspace import repo_root


def rows(
    old: Path | Lock | None,
    new: Path,
    image: str,
    keys: KeyDirectory,
    root: bytes,
    programs: Programs,
    base: Path,
    log: Callable[[str], None],
    *,
    parts: Collection[str] = (),
) -> Iterator[Row]:
    """Yield the results for the image `new`, which was built by the target `image`.

    Args:
        old: the image of an earlier release, or a package lock from which such an image is built.
        keys, root: the keys that sign the test repositories, and their TUF root metadata.
        base: the directory in which each benchmark gets a temporary directory.
        parts: if it is not empty, only the update from `old` is measured. With `size` in it, the
            delta is measured, and with `download`, the same update without a delta.

    Raises:
        BenchError: an image is incomplete, or the old image cannot apply deltas.
    """

    @contextmanager
    def part(title: str) -> Iterator[Path]:
        log(title)
        base.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(prefix="update-", dir=base) as work:
            yield Path(work)

    def download(change: deltas.Change, earlier: Path) -> list[Row]:
        with part(f"{change.name} without a delta") as work:
            releases = BootableRelease.load(earlier), BootableRelease.load(new)
            return without_delta.rows(change.name, *releases, keys, root, work)

    with ExitStack() as stack:
        packages = None
        if isinstance(old, Lock):
            # The lean flavor's kernel comes from no package that could be compared.
            if (flavor := BootableRelease.load(new).flavor) != flavors.LEAN:
                current = load(repo_root() / builds.LOCK)
                packages = builds.changed_bytes(current, old, ("image", flavor))
            work = stack.enter_context(part("the image with the earlier packages"))
            old = builds.with_packages_of(old, repo_root(), image, work, log)
        if old is not None:
            images = BuiltImage(old), BuiltImage(new)
            with part(f"the update from {old}") as work:
                if not parts:
                    yield from deltas.rows(deltas.RELEASE, *images, work, log)
                elif "size" in parts:
                    yield from deltas.size_rows(*images, packages, work, log)
            if not parts or "download" in parts:
                yield from download(deltas.RELEASE, old)
        if parts:
            return
        with part("one changed unit") as work:
            changed = BuiltImage(builds.one_unit_changed(repo_root(), image, work, log))
            yield from deltas.rows(deltas.ONE_UNIT, changed, BuiltImage(new), work, log)
            yield from download(deltas.ONE_UNIT, changed.directory)
        with part("a changed podman") as work:
            yield deltas.podman(BuiltImage(new), work)
        with part("update checks") as work:
            yield from checks.rows(keys, root, work)
        with part("an idle machine") as work:
            yield from machine.idle(new, programs, work)
        with part("a machine with etcd, during an update") as work:
            # Update from new to old, because the agent under test is the one in the running image.
            yield from machine.updating(new, old or new, keys, root, programs, work)
