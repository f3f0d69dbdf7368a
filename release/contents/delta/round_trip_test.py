from __future__ import annotations

import hashlib
import json
import lzma
import random
import shutil
import struct
import threading
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from release.contents.delta.erofs import ClusterOptions
from release.contents.delta.generate import GenerateError, generate_delta
from release.contents.delta.testkit import MemoryTarget, lz4, make_uki, program, release, text
from services.update.delta import (
    ReleaseFiles,
    read_header,
    rebuild_slot,
    rebuild_uki,
    slot_writer,
    wire,
)
from services.update.delta.lz4 import Lz4
from services.update.delta.wire import PREAMBLE, VERSION
from services.update.errors import IntegrityError, UnsupportedError, UpdateError
from tests.harness.programs import package_tree
from tools.image.boot import lz4_legacy

SMALL = ClusterOptions(lookahead=1 << 16, segment=1 << 17)
"""Options with which even small files span several segments and exceed the lookahead."""

PROGRAM = text(1, 300_000)
FILES = {
    "etc/empty": b"",
    "etc/short": b"a few words",
    "usr/bin/noise": random.Random(5).randbytes(50_000),
    "usr/bin/program": PROGRAM,
    "usr/lib/lib.so.1.2": text(2, 60_000),
    "usr/lib/zeros": bytes(300_000),
}
KERNEL = text(3, 400_000)


def recompiled(data: bytes) -> bytes:
    """Simulate a recompilation: insert bytes at the start, and change addresses throughout."""
    changed = bytearray(data)
    for at in range(1000, len(data), 997):
        changed[at] = (changed[at] + 7) % 256
    return b"new code" * 10 + bytes(changed)


CHANGES = {
    "nothing": {},
    "a few words": {"etc/short": b"a few other words"},
    "a program": {"usr/bin/program": recompiled(PROGRAM)},
    "incompressible data": {"usr/bin/noise": recompiled(FILES["usr/bin/noise"])},
    "zeros": {"usr/lib/zeros": bytes(100_000) + b"x" + bytes(250_000)},
    "new files": {"etc/a": b"new", "usr/bin/zz": text(9, 70_000)},
    "machine code": {"usr/bin/code": program(1, 1_200_000)},
    "a truncated ELF header": {"usr/bin/code": program(1, 90_000)[:100]},
    "a program without most of its code": {"usr/bin/code": program(1, 90_000)[:50_001]},
    "a truncated file": {"usr/bin/program": PROGRAM[:100_001]},
    "a file emptied": {"usr/bin/program": b""},
    "an empty file filled": {"etc/empty": text(8, 20_000)},
    "everything": {path: recompiled(data) for path, data in FILES.items()}
    | {"usr/bin/code": program(2, 30_000)},
}


def reproduces(delta_path: Path, old: ReleaseFiles, new: ReleaseFiles, library: Lz4) -> bool:
    target = MemoryTarget()
    root_hash = rebuild_slot(delta_path, old, target, library)
    header = read_header(delta_path)
    assert root_hash == header.new_root_hash
    assert header.slot_bytes == new.slot.stat().st_size
    return (
        target.contents() == new.slot.read_bytes()
        and rebuild_uki(delta_path, old, library) == new.uki.read_bytes()
    )


QUICK_CHANGES = ("a few words", "a program", "new files", "a truncated file")


@pytest.mark.parametrize(
    "name",
    [
        name if name in QUICK_CHANGES else pytest.param(name, marks=pytest.mark.costly)
        for name in CHANGES
    ],
)
def test_round_trip_in_both_directions(tmp_path: Path, name: str) -> None:
    library = lz4()
    one = release(tmp_path / "one", FILES, KERNEL, SMALL)
    other = release(tmp_path / "other", FILES | CHANGES[name], recompiled(KERNEL), SMALL)
    generate_delta(one, other, tmp_path / "forward", library, SMALL)
    generate_delta(other, one, tmp_path / "back", library, SMALL)
    assert reproduces(tmp_path / "forward", one, other, library)
    assert reproduces(tmp_path / "back", other, one, library)


@pytest.mark.costly
def test_kernel_with_several_lz4_blocks(tmp_path: Path) -> None:
    """Content that moved to the next LZ4 block is still matched."""
    kernel = random.Random(4).randbytes(9 << 20)
    one = release(tmp_path / "one", FILES, kernel, SMALL)
    other = release(tmp_path / "other", FILES, bytes(500_000) + kernel, SMALL)
    generate_delta(one, other, tmp_path / "delta", lz4(), SMALL)
    assert reproduces(tmp_path / "delta", one, other, lz4())
    assert (tmp_path / "delta").stat().st_size < 2000


def test_moved_renamed_and_deleted_files(tmp_path: Path) -> None:
    files = {path: data for path, data in FILES.items() if path != "usr/bin/noise"}
    files["usr/lib/lib.so.1.3"] = recompiled(files.pop("usr/lib/lib.so.1.2"))
    files["usr/bin/again"] = files["usr/bin/program"]
    one = release(tmp_path / "one", FILES, KERNEL, SMALL)
    other = release(tmp_path / "other", files, KERNEL, SMALL)
    generate_delta(one, other, tmp_path / "delta", lz4(), SMALL)
    assert reproduces(tmp_path / "delta", one, other, lz4())
    size = (tmp_path / "delta").stat().st_size
    assert size < 6000, "a renamed library is encoded as a patch of the old library"


def size_of_adding(directory: Path, files: dict[str, bytes]) -> int:
    """Return the size of the delta that adds these files."""
    one = release(directory / "one", FILES, KERNEL, SMALL)
    other = release(directory / "other", FILES | files, KERNEL, SMALL)
    generate_delta(one, other, directory / "delta", lz4(), SMALL)
    assert reproduces(directory / "delta", one, other, lz4())
    return (directory / "delta").stat().st_size


def test_branch_filter_shrinks_new_machine_code(tmp_path: Path) -> None:
    code = program(3, 200_000)
    assert size_of_adding(tmp_path, {"usr/bin/code": code}) < 0.5 * len(lzma.compress(code))


@pytest.mark.costly
def test_many_similar_tails_are_deduplicated(tmp_path: Path) -> None:
    """The tails exceed the search range, and are similar only before they are compressed."""
    words = text(4, 9000)
    files = {f"usr/share/{at}": words[at : at + 4000] for at in range(0, 4500, 3)}
    assert size_of_adding(tmp_path, files) < 20_000


def test_duplicate_new_file_is_encoded_once(tmp_path: Path) -> None:
    data = text(11, 100_000)
    once = size_of_adding(tmp_path / "once", {"opt/a": data})
    assert size_of_adding(tmp_path / "twice", {"opt/a": data, "opt/b": data}) < 1.05 * once


@pytest.mark.costly
def test_deleted_large_file_is_not_in_the_patch_base(tmp_path: Path) -> None:
    large = {"usr/share/large": random.Random(6).randbytes(9 << 20)}
    one = release(tmp_path / "one", FILES | large, KERNEL, SMALL)
    other = release(tmp_path / "other", FILES, KERNEL, SMALL)
    generate_delta(one, other, tmp_path / "delta", lz4(), SMALL)
    with wire.Reader(tmp_path / "delta") as reader:
        plan, _ = reader.part("rest")
    assert 0 < sum(plan["kept"][1::2]) < 10


@pytest.fixture
def late(tmp_path: Path) -> tuple[Path, ReleaseFiles, ReleaseFiles]:
    """A delta that copies many blocks, followed by a changed file at the end of the slot."""
    unchanged, changed = random.Random(7).randbytes(6 << 20), text(7, 1_200_000)
    one = release(tmp_path / "one", {"a": unchanged, "z": changed}, KERNEL, SMALL)
    other = release(tmp_path / "other", {"a": unchanged, "z": recompiled(changed)}, KERNEL, SMALL)
    generate_delta(one, other, tmp_path / "delta", lz4(), SMALL)
    return tmp_path / "delta", one, other


@pytest.mark.costly
def test_files_are_rebuilt_concurrently_with_copies(
    late: tuple[Path, ReleaseFiles, ReleaseFiles],
) -> None:
    delta_path, old, new = late
    made_late, caller, fractions = threading.Event(), threading.current_thread(), []

    class Busy(MemoryTarget):
        def write(self, at: int, data: bytes) -> None:
            if threading.current_thread() is not caller:
                assert made_late.wait(60)
            elif at > 6 << 20:
                made_late.set()
            super().write(at, data)

    target = Busy()
    rebuild_slot(delta_path, old, target, lz4(), fractions.append)
    assert target.contents() == new.slot.read_bytes()
    assert fractions == sorted(fractions)
    assert fractions[0] < 0.2
    assert fractions[-1] == 1


@pytest.mark.costly
def test_unsynced_copies_are_bounded(
    late: tuple[Path, ReleaseFiles, ReleaseFiles], monkeypatch: pytest.MonkeyPatch
) -> None:
    delta_path, old, _ = late
    monkeypatch.setattr(slot_writer, "MAX_UNSYNCED_BLOCKS", 512)
    caller, waiting = threading.current_thread(), [0]

    class Slow(MemoryTarget):
        def write(self, at: int, data: bytes) -> None:
            if threading.current_thread() is not caller:
                waiting[-1] += len(data)

        def sync(self) -> None:
            waiting.append(0)

    rebuild_slot(delta_path, old, Slow(), lz4())
    assert sum(waiting) >= 6 << 20
    assert max(waiting) == 2 << 20


@pytest.mark.costly
@pytest.mark.parametrize("place", [0, 2 << 20, 13 << 19], ids=["inodes", "copies", "a file"])
def test_write_error_stops_all_threads(
    late: tuple[Path, ReleaseFiles, ReleaseFiles], place: int
) -> None:
    delta_path, old, _ = late

    class Failing(MemoryTarget):
        def write(self, at: int, data: bytes) -> None:
            if at <= place < at + len(data):
                raise OSError("a bad sector")

    threads = set(threading.enumerate())
    with pytest.raises(OSError, match="a bad sector"):
        rebuild_slot(delta_path, old, Failing(), lz4())
    assert set(threading.enumerate()) <= threads


@pytest.mark.costly
def test_error_in_the_last_copy_is_raised(late: tuple[Path, ReleaseFiles, ReleaseFiles]) -> None:
    """The error occurs after the caller's thread has rebuilt all of its blocks."""
    delta_path, old, _ = late
    caller, waits, fractions = threading.current_thread(), threading.Event(), [-1.0]

    def progress(fraction: float) -> None:
        if fraction == fractions[-1]:
            waits.set()
        fractions.append(fraction)

    class Failing(MemoryTarget):
        def write(self, at: int, data: bytes) -> None:
            if threading.current_thread() is not caller:
                assert waits.wait(60)
                raise OSError("a bad sector")

    with pytest.raises(OSError, match="a bad sector"):
        rebuild_slot(delta_path, old, Failing(), lz4(), progress)


def test_delta_is_small(tmp_path: Path) -> None:
    one = release(tmp_path / "one", FILES, KERNEL, SMALL)
    other = release(
        tmp_path / "other",
        FILES | {"usr/bin/program": recompiled(PROGRAM)},
        recompiled(KERNEL),
        SMALL,
    )
    generate_delta(one, other, tmp_path / "delta", lz4(), SMALL)
    assert (tmp_path / "delta").stat().st_size < 8000


@pytest.mark.costly
def test_delta_is_reproducible(tmp_path: Path) -> None:
    found = []
    for name in ("first", "second"):
        one = release(tmp_path / name / "one", FILES, KERNEL, SMALL)
        other = release(tmp_path / name / "other", FILES | CHANGES["everything"], KERNEL, SMALL)
        generate_delta(one, other, tmp_path / name / "delta", lz4(), SMALL)
        found.append((tmp_path / name / "delta").read_bytes())
    assert found[0] == found[1]


def test_release_with_another_compression_level(tmp_path: Path) -> None:
    """If the new release uses another compression level, the delta is larger but still correct."""
    other_options = ClusterOptions(level=4, lookahead=1 << 16, segment=1 << 17)
    one = release(tmp_path / "one", FILES, KERNEL, SMALL)
    other = release(tmp_path / "other", FILES | CHANGES["a program"], KERNEL, other_options)
    line = other.uki.read_bytes().split(b"setup")[0][168:].decode()
    other.uki.write_bytes(make_uki(lz4(), line, recompiled(KERNEL), level=3))
    generate_delta(one, other, tmp_path / "delta", lz4(), SMALL)
    assert reproduces(tmp_path / "delta", one, other, lz4())


@pytest.fixture(scope="module")
def releases(tmp_path_factory: pytest.TempPathFactory) -> tuple[Path, ReleaseFiles, ReleaseFiles]:
    directory = tmp_path_factory.mktemp("releases")
    one = release(directory / "one", FILES, KERNEL, SMALL)
    other = release(directory / "other", FILES | CHANGES["everything"], recompiled(KERNEL), SMALL)
    generate_delta(one, other, directory / "delta", lz4(), SMALL)
    return directory / "delta", one, other


@pytest.fixture
def delta_copy(
    releases: tuple[Path, ReleaseFiles, ReleaseFiles], tmp_path: Path
) -> tuple[Path, ReleaseFiles, ReleaseFiles]:
    """A disposable copy of a delta, with its source and target releases."""
    delta_path, one, other = releases
    return Path(shutil.copy(delta_path, tmp_path)), one, other


def test_the_wrong_old_release(delta_copy: tuple[Path, ReleaseFiles, ReleaseFiles]) -> None:
    delta_path, _, other = delta_copy
    with pytest.raises(IntegrityError):
        rebuild_slot(delta_path, other, MemoryTarget(), lz4())
    with pytest.raises(IntegrityError):
        rebuild_uki(delta_path, other, lz4())


def test_flipped_bits_are_noticed(delta_copy: tuple[Path, ReleaseFiles, ReleaseFiles]) -> None:
    """Each bit flip either raises UpdateError or does not affect the result."""
    delta_path, old, new = delta_copy
    original = delta_path.read_bytes()
    rng = random.Random(11)
    refused = 0
    for _ in range(60):
        data = bytearray(original)
        data[rng.randrange(len(data))] ^= 1 << rng.randrange(8)
        delta_path.write_bytes(data)
        try:
            assert reproduces(delta_path, old, new, lz4())
        except UpdateError:
            refused += 1
    assert refused > 30


@pytest.mark.parametrize("keep", [0, 7, 16, 100, -1])
def test_truncated_delta_is_rejected(
    delta_copy: tuple[Path, ReleaseFiles, ReleaseFiles], keep: int
) -> None:
    delta_path, _, _ = delta_copy
    delta_path.write_bytes(delta_path.read_bytes()[:keep])
    with pytest.raises(IntegrityError, match="the delta is corrupt"):
        read_header(delta_path)


def edit_header(delta_path: Path, change: Callable[[dict[str, Any]], object]) -> None:
    data = delta_path.read_bytes()
    magic, version, length = PREAMBLE.unpack_from(data)
    header = json.loads(data[PREAMBLE.size : PREAMBLE.size + length])
    change(header)
    text = json.dumps(header).encode()
    rest = data[PREAMBLE.size + length :]
    delta_path.write_bytes(PREAMBLE.pack(magic, version, len(text)) + text + rest)


@pytest.mark.parametrize(
    "change",
    [
        pytest.param(lambda header: header.pop("new"), id="no slot"),
        pytest.param(lambda header: header["new"].update(blocks=-1), id="negative"),
        pytest.param(lambda header: header["new"].update(blocks=1 << 60, start=1), id="huge"),
        pytest.param(lambda header: header["new"].update(root_hash="12"), id="short hash"),
        pytest.param(lambda header: header["clusters"].update(level="high"), id="text"),
        pytest.param(lambda header: header["uki"].update(bytes=1e9), id="fraction"),
        pytest.param(lambda header: header["uki"].update(bytes=True), id="boolean"),
        pytest.param(lambda header: header["streams"].pop(), id="missing stream"),
        pytest.param(
            lambda header: header.update(streams=[0] * len(header["streams"])), id="no streams"
        ),
    ],
)
def test_invalid_header_is_rejected(
    delta_copy: tuple[Path, ReleaseFiles, ReleaseFiles], change: Callable[[dict[str, Any]], object]
) -> None:
    delta_path, _, _ = delta_copy
    edit_header(delta_path, change)
    with pytest.raises(IntegrityError, match="the delta is corrupt"):
        read_header(delta_path)


def edit_plan(delta_path: Path, part: str, change: Callable[[dict[str, Any]], object]) -> None:
    """Modify the plan of one part, leaving the rest of the delta valid."""
    data = delta_path.read_bytes()
    index = wire.PARTS.index(part) * len(wire.STREAMS)

    def fits(header: dict[str, Any]) -> None:
        header["streams"][index] = len(compressed)

    with wire.Reader(delta_path) as reader:
        plan, _ = reader.part(part)
        lengths = reader.header["streams"]
    change(plan)
    filters = wire.filters("plan")
    compressed = lzma.compress(json.dumps(plan).encode(), lzma.FORMAT_RAW, filters=filters)
    start = len(data) - sum(lengths[index:])
    delta_path.write_bytes(data[:start] + compressed + data[start + lengths[index] :])
    edit_header(delta_path, fits)


def first_run(field: int, value: object) -> Callable[[dict[str, Any]], object]:
    return lambda plan: plan["runs"][0].__setitem__(field, value)


def with_sources(*sources: list[object]) -> Callable[[dict[str, Any]], object]:
    return lambda plan: plan.update(sources=sources)


def first_step(field: int, value: object) -> Callable[[dict[str, Any]], object]:
    return lambda plan: plan["steps"].__setitem__(field, value)


@pytest.mark.parametrize(
    ("part", "change"),
    [
        pytest.param("files", lambda plan: plan.pop("runs"), id="no runs"),
        pytest.param("files", lambda plan: plan["runs"].append([0, "", 0]), id="no clusters"),
        pytest.param("files", first_run(0, 1 << 30), id="past the rest"),
        pytest.param("files", first_run(1, "../x"), id="path traversal"),
        pytest.param("files", first_run(1, "/etc/x"), id="absolute"),
        pytest.param("files", first_run(1, "etc"), id="a directory"),
        pytest.param("files", first_run(1, "etc/no"), id="no file"),
        pytest.param("files", first_run(2, 1 << 50), id="a large file"),
        pytest.param("files", first_run(3, [9, 0, 0]), id="half a cluster"),
        pytest.param("files", first_run(3, [9, 0, 0, 0]), id="an empty run"),
        pytest.param("files", first_run(3, [9, 0, 1 << 40, 9]), id="huge capacity"),
        pytest.param("files", first_run(3, [4 << 20, 4 << 20, 0, 9]), id="a long run"),
        pytest.param(
            "files", lambda plan: plan["runs"][0][3].__setitem__(3, 1), id="wrong cluster length"
        ),
        pytest.param("files", first_run(1, 0), id="no prepared file"),
        pytest.param("files", first_run(1, -1), id="before the prepared files"),
        pytest.param("files", first_run(1, None), id="no base"),
        pytest.param("sources", lambda plan: plan.pop("sources"), id="no sources"),
        pytest.param("sources", with_sources(["a.py", ""]), id="half a source"),
        pytest.param("sources", with_sources([1, "", 9]), id="a source without a path"),
        pytest.param("sources", with_sources(["a.py", "../x", 9]), id="a source from outside"),
        pytest.param("sources", with_sources(["a.py", "", 9]), id="a source without a patch"),
        pytest.param("sources", with_sources(["a.py", "", 1 << 30]), id="a large source"),
        pytest.param("sources", with_sources(*[["a.py", "", 60_000]] * 999), id="many sources"),
        pytest.param("rest", lambda plan: plan["steps"].pop(), id="part of a step"),
        pytest.param("rest", first_step(0, "0"), id="text"),
        pytest.param("rest", first_step(0, 10**99), id="huge number"),
        pytest.param("rest", first_step(2, 0), id="few blocks"),
        pytest.param("rest", first_step(2, 1 << 30), id="many blocks"),
        pytest.param(
            "rest",
            lambda plan: plan.update(
                steps=[-9, sum(plan["steps"][1::3]), sum(plan["steps"][2::3])]
            ),
            id="before the old slot",
        ),
        pytest.param("rest", lambda plan: plan["steps"].extend([0, 1, -1]), id="negative count"),
        pytest.param("rest", lambda plan: plan.update(steps=[]), id="nothing"),
        pytest.param("rest", lambda plan: plan.update(kept=[0, 1 << 30]), id="huge patch base"),
        pytest.param("rest", lambda plan: plan.update(kept=[1 << 20, 1]), id="beyond the old slot"),
        pytest.param("uki", lambda plan: plan.update(before=0), id="wrong offset"),
        pytest.param("uki", lambda plan: plan.update(pieces=[1 << 40]), id="a large block"),
        pytest.param("uki", lambda plan: plan.update(pieces=[0]), id="an empty block"),
        pytest.param("uki", lambda plan: plan.update(old=[[0, 1 << 40]]), id="huge old block"),
        pytest.param("uki", lambda plan: plan.update(old=[[0, 9]]), id="invalid old block"),
        pytest.param("uki", lambda plan: plan.update(old=[[5]]), id="no block length"),
        pytest.param("uki", lambda plan: plan.update(old=7), id="a number"),
    ],
)
def test_invalid_plan_is_rejected(
    delta_copy: tuple[Path, ReleaseFiles, ReleaseFiles],
    part: str,
    change: Callable[[dict[str, Any]], object],
) -> None:
    delta_path, old, new = delta_copy
    edit_plan(delta_path, part, change)
    with pytest.raises(IntegrityError):
        reproduces(delta_path, old, new, lz4())


@pytest.mark.parametrize("version", [VERSION - 1, VERSION + 1], ids=["older", "newer"])
def test_other_format_version_is_rejected(
    delta_copy: tuple[Path, ReleaseFiles, ReleaseFiles], version: int
) -> None:
    delta_path, _, _ = delta_copy
    data = bytearray(delta_path.read_bytes())
    data[8:12] = struct.pack("<I", version)
    delta_path.write_bytes(data)
    with pytest.raises(UnsupportedError, match=f"format {version}"):
        read_header(delta_path)


def test_no_liblz4() -> None:
    with pytest.raises(UnsupportedError, match="liblz4"):
        Lz4("libnowhere.so.1")


def test_delta_that_fails_verification_is_not_written(tmp_path: Path) -> None:
    one = release(tmp_path / "one", FILES, KERNEL, SMALL)
    other = release(tmp_path / "other", FILES | CHANGES["a program"], KERNEL, SMALL)
    with other.slot.open("r+b") as slot:
        slot.seek(20 * 4096)
        slot.write(hashlib.sha256().digest())
    with pytest.raises(GenerateError):
        generate_delta(one, other, tmp_path / "delta", lz4(), SMALL)
    assert not list(tmp_path.glob("*delta*"))


def test_initrd_behind_data_that_has_the_magic_number(tmp_path: Path) -> None:
    """In the metal flavor, a kernel in another format and the microcode precede the LZ4 stream."""
    (library,) = package_tree("mkimage").glob(f"usr/lib/*/{lz4_legacy.LIBRARY}")
    other_data = bytes.fromhex("02214c18") + random.Random(6).randbytes(100_000)
    releases = []
    for name, initrd in (("one", KERNEL), ("other", recompiled(KERNEL))):
        made = release(tmp_path / name, FILES, b"", SMALL)
        with made.uki.open("ab") as uki:
            uki.write(other_data + lz4_legacy.compress(initrd, library=str(library)) + b"signature")
        releases.append(made)
    one, other = releases
    generate_delta(one, other, tmp_path / "delta", lz4(), SMALL)
    assert reproduces(tmp_path / "delta", one, other, lz4())
    assert (tmp_path / "delta").stat().st_size < 2000
