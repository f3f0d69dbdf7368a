"""Tests of the A/B state machine, from every state that a power failure can leave."""

from __future__ import annotations

import random
from dataclasses import replace
from uuid import UUID

import pytest

from services.lib.release.version import parse_version
from services.update.errors import NoSpaceError, NotMarkedGoodError
from services.update.machine.slots import (
    TRIES,
    UNFINISHED,
    Disk,
    Entry,
    InstallUki,
    InvalidateSlot,
    Remove,
    Rename,
    Slot,
    SlotRelease,
    WriteSlot,
    boot_order,
    boot_result,
    next_step,
)
from services.update.machine.status import Result

SIZE = 1 << 30
CUTS = 4000


def release(number: int) -> SlotRelease:
    version = parse_version(f"{number}.0.0")
    return SlotRelease(version, UUID(int=number), f"strake_{version}", 10, 100)


def entry(number: int, tries: str = "") -> Entry:
    one = release(number)
    return Entry(f"{one.name}{tries}.efi", one.version, one.partition, 10)


def disk(running: int, inactive: UUID, *entries: Entry) -> Disk:
    slots = (Slot("ROOT-A", release(running).partition, SIZE), Slot("ROOT-B", inactive, SIZE))
    return Disk(release(running).partition, slots, entries)


def apply_step(disk: Disk, step: object, target: SlotRelease) -> Disk:
    """Return the disk state after applying a step."""
    match step:
        case Remove(file):
            return replace(disk, entries=tuple(e for e in disk.entries if e.file != file))
        case Rename(file, new):
            renamed = tuple(replace(e, file=new) if e.file == file else e for e in disk.entries)
            return replace(disk, entries=renamed)
        case InstallUki(file):
            added = Entry(file, target.version, target.partition, target.kernel_size)
            return replace(disk, entries=(*disk.entries, added))
        case InvalidateSlot(slot) | WriteSlot(slot):
            new = UNFINISHED if isinstance(step, InvalidateSlot) else target.partition
            slots = tuple(replace(s, partition=new) if s == slot else s for s in disk.slots)
            return replace(disk, slots=slots)
    raise AssertionError(step)


def apply_all_steps(disk: Disk, target: SlotRelease) -> Disk:
    for _ in range(12):
        step = next_step(disk, target)
        if step is None:
            return disk
        disk = apply_step(disk, step, target)
    raise AssertionError(f"no end: {disk}")


def default_entry(disk: Disk) -> Entry:
    """Return the entry that the boot loader chooses."""
    return boot_order(disk.entries)[0]


def after_boot(disk: Disk, good: bool) -> Disk:
    """Simulate one boot: update the boot counter, or mark the entry good."""
    first = default_entry(disk)
    left = first.tries_left
    if good:
        new = f"{first.stem}.efi"
    elif left is None:
        new = first.file
    else:
        new = f"{first.stem}+{max(0, left - 1)}-{TRIES - max(0, left - 1)}.efi"
    entries = tuple(replace(e, file=new) if e == first else e for e in disk.entries)
    return replace(disk, running=first.partition if good else disk.running, entries=entries)


@pytest.mark.parametrize(
    ("state", "target", "steps"),
    [
        pytest.param(
            disk(1, UUID(int=99), entry(1)),
            2,
            [InvalidateSlot, WriteSlot, InstallUki],
            id="first-update-of-a-machine",
        ),
        pytest.param(
            disk(2, UUID(int=1), entry(2), entry(1)),
            3,
            [Remove, InvalidateSlot, WriteSlot, InstallUki],
            id="the-old-kernel-goes-first",
        ),
        pytest.param(
            disk(2, UNFINISHED, entry(2)),
            3,
            [WriteSlot, InstallUki],
            id="interrupted-while-writing",
        ),
        pytest.param(
            disk(2, UUID(int=3), entry(2)), 3, [InstallUki], id="interrupted-before-the-uki"
        ),
        pytest.param(disk(2, UUID(int=3), entry(2), entry(3, "+3")), 3, [], id="staged"),
        pytest.param(
            disk(2, UUID(int=3), entry(2), entry(3, "+3")),
            4,
            [Remove, InvalidateSlot, WriteSlot, InstallUki],
            id="a-newer-one-replaces-the-staged",
        ),
        pytest.param(
            disk(3, UUID(int=1), entry(3), entry(1)), 1, [Rename, Rename], id="back-to-the-other"
        ),
        pytest.param(
            disk(3, UUID(int=2), entry(3), entry(2)),
            1,
            [Remove, InvalidateSlot, WriteSlot, InstallUki, Rename],
            id="an-older-one-by-command",
        ),
        pytest.param(
            disk(2, UUID(int=3), entry(2), entry(3, "+0-3")), 3, [Rename], id="a-failed-one-again"
        ),
        pytest.param(
            disk(2, UUID(int=3), entry(2), entry(3, "+3")), 2, [Rename], id="staged-then-withdrawn"
        ),
    ],
)
def test_steps(state: Disk, target: int, steps: list[type]) -> None:
    found = []
    while (step := next_step(state, release(target))) is not None:
        found.append(type(step))
        state = apply_step(state, step, release(target))
    assert found == steps
    assert default_entry(state).partition == release(target).partition


@pytest.mark.parametrize("tries", ["+2-1", "+1-2", "+0-3"])
def test_inactive_slot_is_kept_until_the_boot_is_marked_good(tries: str) -> None:
    """Only the health checks decide whether the release is marked good."""
    state = disk(2, UUID(int=1), entry(2, tries), entry(1))
    for target in (1, 3):
        with pytest.raises(NotMarkedGoodError, match=r"2\.0\.0 is not marked good yet"):
            next_step(state, release(target))
    assert next_step(state, release(2)) is None


@pytest.mark.parametrize(
    ("change", "what"),
    [({"slot_size": SIZE + 1}, "ROOT-B has"), ({"kernel_size": 1 << 50}, "/boot has")],
)
def test_space_is_checked_before_anything_is_deleted(change: dict[str, int], what: str) -> None:
    state = disk(2, UUID(int=1), entry(2), entry(1))
    with pytest.raises(NoSpaceError, match=what):
        next_step(state, replace(release(3), **change))


def test_random_updates_with_power_failures() -> None:
    """The booted slot is always complete, bad releases are rolled back, and updates finish."""
    rng = random.Random(15)
    state = disk(1, UUID(int=99), entry(1))
    for _ in range(CUTS):
        target = release(rng.randrange(1, 9))
        for _ in range(rng.randrange(8)):  # steps until the power fails
            step = next_step(state, target)
            if step is None:
                break
            state = apply_step(state, step, target)
            complete = {slot.partition for slot in state.slots} - {UNFINISHED}
            assert default_entry(state).partition in complete
            assert state.running in complete
        good = rng.random() < 0.7
        before = state.running
        for _ in range(1 if good else TRIES):
            state = after_boot(state, good or default_entry(state).partition == before)
        if not good:
            state = after_boot(state, good=True)
            assert state.running == before
    assert apply_all_steps(state, release(9)).entry(release(9).partition) is not None


@pytest.mark.parametrize(
    ("file", "result"),
    [
        (None, Result.DROPPED),
        ("os_2+3.efi", Result.DROPPED),
        ("os_2+0.efi", Result.DROPPED),
        ("os_2+0-3.efi", Result.FAILED),
        ("os_2.efi", Result.GOOD),
    ],
)
def test_only_a_release_that_was_tried_has_failed(file: str | None, result: Result) -> None:
    version = parse_version("325.0.0")
    entries = [Entry(file, version, UUID(int=2))] if file else []
    assert boot_result(entries, version) is result
