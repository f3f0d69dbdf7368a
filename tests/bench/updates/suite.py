"""Run all update benchmarks in sequence."""

from __future__ import annotations

import tempfile
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from release.signing.keys import KeyDirectory
from tests.bench import builds
from tests.bench.updates import checks, deltas, machine
from tests.bench.updates.deltas import BuiltImage
from tests.harness.measurements import Row
from tools.debian.lock import Lock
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
    only_release: bool = False,
) -> Iterator[Row]:
    """Yield the results for the image `new`, which was built by the target `image`.

    `old` is the image of an earlier release, or a package lock from which such an image is built.
    With `only_release`, only the delta from `old` is measured.

    Raises:
        BenchError: an image is incomplete, or the old image cannot apply deltas.
    """

    @contextmanager
    def part(title: str) -> Iterator[Path]:
        log(title)
        base.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(prefix="update-", dir=base) as work:
            yield Path(work)

    with ExitStack() as stack:
        if isinstance(old, Lock):
            work = stack.enter_context(part("the image with the earlier packages"))
            old = builds.with_packages_of(old, repo_root(), image, work, log)
        if old is not None:
            with part(f"the update from {old}") as work:
                yield from deltas.rows(deltas.RELEASE, BuiltImage(old), BuiltImage(new), work, log)
        if only_release:
            return
        with part("one changed unit") as work:
            changed = BuiltImage(builds.one_unit_changed(repo_root(), image, work, log))
            yield from deltas.rows(deltas.ONE_UNIT, changed, BuiltImage(new), work, log)
        with part("a changed podman") as work:
            yield deltas.podman(BuiltImage(new), work)
        with part("update checks") as work:
            yield from checks.rows(keys, root, work)
        with part("an idle machine") as work:
            yield from machine.idle(new, programs, work)
        with part("a machine with etcd, during an update") as work:
            # Update from new to old, because the agent under test is the one in the running image.
            yield from machine.updating(new, old or new, keys, root, programs, work)
