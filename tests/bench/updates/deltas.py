"""Measure a delta's size and the cost of applying it, compared with other delta tools.

All tools get the same two images in the same run. casync, xdelta3 and zstd work on the root slot
images. ostree works on the extracted file trees, so it does not reproduce the slot itself.

A *limit* must hold, whereas a *target* is only reported as met or missed.
"""

import json
import os
import statistics
from collections.abc import Callable
from dataclasses import dataclass, replace
from pathlib import Path

from release.contents.delta import sandboxed
from release.contents.delta.generate import generate_delta
from services.lib.proc import run
from services.update.delta import ReleaseFiles, bytecode
from services.update.delta.lz4 import Lz4, library
from services.update.delta.wire import PARTS, STREAMS, Reader
from services.update.history.reverse_delta import View, encode
from tests.bench.builds import BenchError
from tests.bench.updates import apply_probe
from tests.harness.measurements import Row, median_row
from tools.debian import lock, toolstree
from tools.debian.launchers import launchers
from tools.workspace import repo_root, store_dir

KERNEL_LIMIT = 2500.0
"""The size of a delta's part for the UKI, in kB."""
KEPT_TARGET = 10.0
"""The space for keeping the old release on a machine, in percent of its slot image."""
PACKAGES_TARGET = 10.0
"""A delta's size, in percent of the size of the Debian packages that have changed."""
MEMORY_LIMIT, MEMORY_TARGET = 96.0, 64.0
"""The peak memory to apply a delta, in MiB."""
TIME_LIMIT = 1.3
"""The time to apply a delta, as a multiple of the time to write the full slot."""
ROUNDS = 11
UNCHECKED_NOTE = f"; the limit of {TIME_LIMIT} is applied in update.slice"

_KB = 1e3
_OSTREE = "ostree's static delta"
_PODMAN = "usr/bin/podman"


@dataclass(frozen=True, slots=True)
class Change:
    """A kind of change between two images, and its limits.

    Attributes:
        size_ratio: the maximum delta size, relative to ostree's static delta.
        time_ratio: the maximum time to apply the delta on this host, unthrottled, relative to
            writing the full slot.
    """

    name: str
    size_ratio: float
    time_ratio: float | None


RELEASE = Change("release", 0.8, None)
"""The change between two releases. It has no time limit on this host.

Compressing the changed files again with LZ4 already takes longer than writing the full slot to a
fast disk. So `TIME_LIMIT` is checked in a VM instead, in the update agent's update.slice.
"""
ONE_UNIT = Change("one unit", 0.4, TIME_LIMIT)
"""A minimal change: the two images differ by one line in one systemd unit file."""


@dataclass(frozen=True, slots=True)
class BuiltImage:
    """The output directory of an image build. Raises BenchError if it lacks the slot or the UKI."""

    directory: Path

    def __post_init__(self) -> None:
        for path in (self.slot, self.uki):
            if not path.is_file():
                raise BenchError(f"{path} does not exist", "pass the directory of a built image")

    @property
    def slot(self) -> Path:
        """The root slot image."""
        return self.directory / "root.slot"

    @property
    def uki(self) -> Path:
        """The signed UKI."""
        return self.directory / "strake.efi"


def rows(
    change: Change, old: BuiltImage, new: BuiltImage, work: Path, log: Callable[[str], None]
) -> list[Row]:
    """Measure the delta's size, and then the time and memory needed to apply it.

    Raises:
        BenchError: the old image cannot apply deltas.
    """
    uki, slot = _generate(old, new, work / "delta", log)
    trees = [_extracted(one, work / name) for one, name in ((old, "old"), (new, "new"))]
    others = _other_tools(old, new, trees, work, log)
    limit = round(others[_OSTREE] * change.size_ratio / _KB, 1)
    log("write the root slot, from the delta and from the full image")
    results = [
        Row("UKI", uki / _KB, "kB", KERNEL_LIMIT),
        Row("root slot", slot / _KB, "kB", limit, f"limit: {change.size_ratio} times ostree's"),
        *(Row(f"root slot with {name}", size / _KB, "kB") for name, size in others.items()),
        *_measure_apply(old, new, trees[0], work, change.time_ratio),
        _kept(old, new),
    ]
    return [replace(row, name=f"{change.name}: {row.name}") for row in results]


def size_rows(
    old: BuiltImage, new: BuiltImage, packages: int | None, work: Path, log: Callable[[str], None]
) -> list[Row]:
    """Measure only a release's delta and the memory to apply it. Raises like `rows`.

    `packages` is the size of the Debian packages that differ between the images, if it is known.
    """
    uki, slot = _generate(old, new, work / "delta", log)
    results = [Row("UKI", uki / _KB, "kB"), Row("root slot", slot / _KB, "kB")]
    if packages:
        # In the name of any benchmark's row, "beside X" means "relative to X".
        share = 100 * (uki + slot) / packages
        note = f"{packages / 1e6:.1f} MB"
        name = "delta, beside the changed packages"
        results.append(Row(name, share, "%", note=note, target=PACKAGES_TARGET))
    log("write the root slot from the delta")
    root = _extracted(old, work / "old")
    _, mib = _probe(root, "delta", old.slot, root, old.uki, work / "delta", work / "made")
    results.append(Row("peak memory to apply", mib, "MiB", MEMORY_LIMIT, target=MEMORY_TARGET))
    return [replace(row, name=f"{RELEASE.name}: {row.name}") for row in results]


def podman(image: BuiltImage, work: Path) -> Row:
    """Measure peak memory when all of the largest binary has to be patched and recompressed.

    One image serves as both releases, so podman is changed in one of two extracted trees. That must
    be the old tree, because the new one has to match the slot image that the delta reproduces.
    """
    old, new = (
        ReleaseFiles(image.slot, _extracted(image, work / at), image.uki) for at in ("old", "new")
    )
    program = bytearray((old.root / _PODMAN).read_bytes())
    program[::256] = bytes(byte ^ 1 for byte in program[::256])
    (old.root / _PODMAN).write_bytes(program)
    generate_delta(old, new, work / "delta", library(old.root) or Lz4())
    argv = old.slot, old.root, old.uki, work / "delta", work / "made"
    _, mib = _probe(old.root, "delta", *argv)
    note = f"{len(program) / 1e6:.0f} MB, one byte in 256 changed"
    return Row("podman: peak memory to apply", mib, "MiB", MEMORY_LIMIT, note, target=MEMORY_TARGET)


def _kept(old: BuiltImage, new: BuiltImage) -> Row:
    """Measure what the old release takes on a machine that keeps it beside the new one."""
    size = 0
    for kept, base in ((old.slot, new.slot), (old.uki, new.uki)):
        with kept.open("rb") as one, base.open("rb") as other:
            size += sum(map(len, encode(View.of(one), View.of(other))))
    share = 100 * size / old.slot.stat().st_size
    return Row("kept release", share, "% of a slot", target=KEPT_TARGET)


def _generate(
    old: BuiltImage, new: BuiltImage, delta_path: Path, log: Callable[[str], None]
) -> tuple[int, int]:
    """Generate the delta. Return the size of its UKI part and that of the remainder, in bytes."""
    log("generate the delta")
    if sandboxed.generate_delta(old, new, delta_path) is None:
        raise BenchError("the old image cannot apply deltas: it has no liblz4")
    with Reader(delta_path) as reader:
        # The header has the lengths of all streams, part after part.
        first = PARTS.index("uki") * len(STREAMS)
        uki = sum(reader.header["streams"][first : first + len(STREAMS)])
    return uki, delta_path.stat().st_size - uki


def _programs(locked: str, name: str) -> Path:
    """Return a directory with the programs of the package set `name` in the lock file `locked`."""
    packages = lock.load(repo_root() / locked).subset(name)
    return launchers(toolstree.materialise(packages, store_dir()), store_dir())


def _extracted(image: BuiltImage, target: Path) -> Path:
    fsck = _programs("os/packages/packages.lock", "mkimage") / "fsck.erofs"
    run([fsck, f"--extract={target}", "--no-preserve", image.slot])
    return target


def _other_tools(
    old: BuiltImage, new: BuiltImage, trees: list[Path], work: Path, log: Callable[[str], None]
) -> dict[str, int]:
    """Return the size in bytes of each other tool's delta for the root slot."""
    programs = _programs("3rdparty/debian/trixie.lock", "differs")
    log("generate deltas with the other tools")
    out = work / "other"
    sizes = {}
    repo = f"--repo={work / 'ostree'}"
    run([programs / "ostree", repo, "init", "--mode=archive"])
    commits = [
        run(
            [
                programs / "ostree", repo, "commit",
                "--branch=main",
                f"--tree=dir={tree}",
                "--timestamp=@1",
                "--owner-uid=0",
                "--owner-gid=0",
            ]
        ).text.strip()
        for tree in trees
    ]  # fmt: skip
    run(
        [
            programs / "ostree", repo, "static-delta", "generate",
            "--inline",
            "--max-bsdiff-size=64",
            f"--from={commits[0]}",
            f"--to={commits[1]}",
            # By default, ostree omits large new files and has clients download them separately.
            "--min-fallback-size=0",
            f"--filename={out}",
        ]
    )  # fmt: skip
    sizes[_OSTREE] = out.stat().st_size
    window = max(one.slot.stat().st_size for one in (old, new))
    run([programs / "xdelta3", "-e", "-9", "-f", f"-B{window}", "-s", old.slot, new.slot, out])
    sizes["xdelta3 -9"] = out.stat().st_size
    run([programs / "zstd", "-qf19", "--long=27", f"--patch-from={old.slot}", new.slot, "-o", out])
    sizes["zstd -19 --patch-from"] = out.stat().st_size
    store = f"--store={work / 'chunks'}"
    run([programs / "casync", "make", store, work / "old.caibx", old.slot])
    before = _size_of(work / "chunks")
    run([programs / "casync", "make", store, work / "new.caibx", new.slot])
    index = (work / "new.caibx").stat().st_size
    sizes["casync, new chunks and index"] = _size_of(work / "chunks") - before + index
    return sizes


def _size_of(directory: Path) -> int:
    return sum(path.stat().st_size for path in directory.rglob("*") if path.is_file())


def _measure_apply(
    old: BuiltImage, new: BuiltImage, root: Path, work: Path, time_ratio: float | None
) -> list[Row]:
    """Time delta and full writes in alternation, because disk speed varies over time."""
    os.sync()  # keep the other tools' writeback out of the timings
    applied = []
    written = []
    target = work / "made"
    for _ in range(ROUNDS):
        applied.append(_probe(root, "delta", old.slot, root, old.uki, work / "delta", target))
        written.append(_probe(root, "full", new.slot, new.uki, target))
    applies = [ms for ms, _ in applied]
    writes = [ms for ms, _ in written]
    applying, writing = map(statistics.median, (applies, writes))
    limit = round(time_ratio * writing) if time_ratio else None
    ratio_note = (
        f"{applying / writing:.2f} times the full write{'' if time_ratio else UNCHECKED_NOTE}"
    )
    peak = max(mib for _, mib in applied)
    return [
        median_row("time to write the full slot", writes, "ms", note="synced, not throttled"),
        median_row("time to apply", applies, "ms", limit, ratio_note),
        Row("peak memory to apply", peak, "MiB", MEMORY_LIMIT, target=MEMORY_TARGET),
    ]


def _probe(root: Path, *argv: str | Path) -> tuple[float, float]:
    """Run `apply_probe` with the Python of the release at `root`. Return milliseconds and MiB."""
    python = bytecode.interpreter(root)
    if python is None:
        raise BenchError("the old image has no Python", "pass the directory of a built image")
    env = {"PYTHONPATH": str(repo_root())}
    output = run([*python, "-SB", "-m", apply_probe.__name__, *argv], env=env)
    seconds, kib = json.loads(output.text)
    return seconds * 1e3, kib / 1024
