"""Random lives of a mirror, with a model of md and of the boot loader around the pure core."""

import itertools
import random
from collections import Counter
from dataclasses import dataclass, field, replace
from uuid import UUID

from services.lib.release.version import parse_version
from services.update.machine import slots
from services.update.machine.slots import UNFINISHED, Entry, Slot
from services.update.mirrored_disk import members, steps
from services.update.mirrored_disk.members import Member

ARRAY = UUID(int=7)
LOADER = "EFI/BOOT/BOOTX64.EFI"


class PowerCutError(Exception):
    pass


def release(number):
    return slots.SlotRelease(parse_version(f"{number}.0.0"), UUID(int=number), f"os_{number}.0.0")


@dataclass
class Disk:
    name: str
    slots: dict = field(default_factory=dict)
    entries: list = field(default_factory=list)
    files: dict = field(default_factory=dict)
    superblock: Member | None = None
    rows: int = 0

    @property
    def contents(self):
        found = tuple(Slot(label, uuid, 1) for label, uuid in self.slots.items())
        return steps.Contents(found, tuple(self.entries), dict(self.files))

    def apply(self, step, running, source=None):
        match step:
            case slots.Rename(file, new):
                self.entries = [replace(e, file=new) if e.file == file else e for e in self.entries]
            case slots.Remove(file):
                self.entries = [entry for entry in self.entries if entry.file != file]
            case slots.InvalidateSlot(slot):
                assert slot.partition != running
                self.slots[slot.label] = UNFINISHED
            case slots.WriteSlot(slot):
                self.slots[slot.label] = source.partition
            case slots.InstallUki(file):
                self.entries.append(Entry(file, source.version, source.partition))
            case steps.CopySlot(entry, slot):
                self.slots[slot.label] = entry.partition
            case steps.CopyUki(entry):
                self.entries.append(entry)
            case steps.CopyFile(path):
                self.files[path] = source.files[path]
            case steps.EraseFile(path):
                del self.files[path]
        assert all(entry.partition in self.slots.values() for entry in self.entries)
        assert self.entries or LOADER not in self.files


class Server:
    def __init__(self, chance):
        self.chance = chance
        self.serials = itertools.count(1000)
        self.survivor = None
        self.is_on = False
        self.fuse = None
        self.confirmed = 0
        self.newest = 400
        self.done = Counter()
        self.crashing = set()
        self.given_up = set()
        self.disks = [self.blank(), self.blank()]
        first = release(400)
        for role, disk in enumerate(self.disks):
            disk.slots["ROOT-A"] = first.partition
            disk.entries = [Entry(f"{first.name}.efi", first.version, first.partition)]
            disk.files = {LOADER: "1"}
            disk.superblock = replace(self.spare(disk), role=role, active=frozenset({0, 1}))

    def blank(self):
        uuids = {label: UUID(int=next(self.serials)) for label in ("ROOT-A", "ROOT-B")}
        return Disk(f"sd{next(self.serials)}", uuids)

    def spare(self, disk):
        uuid = UUID(int=next(self.serials))
        return Member(
            disk=disk.name, array=ARRAY, uuid=uuid, events=5, role=None, active=frozenset()
        )

    def tick(self):
        if self.fuse is not None:
            self.fuse -= 1
            if self.fuse < 0:
                raise PowerCutError

    def write_superblocks(self):
        self.events += 1
        active = frozenset(self.roles.values())
        for disk in self.chance.sample(self.array, len(self.array)):
            self.tick()
            role = None if disk is self.rebuilding else self.roles[disk.name]
            disk.superblock = replace(disk.superblock, events=self.events, role=role, active=active)

    def reach(self, wanted, copy):
        taken = []
        while step := steps.next_step(wanted, copy.contents, self.running):
            self.tick()
            copy.apply(step, self.running, wanted)
            taken.append(step)
            assert len(taken) < 20
        return taken

    def copy(self):
        for disk in self.array:
            self.reach(self.primary.contents, disk)

    def boot(self, attached):
        """Boot until a release opens STATE. Return False if the machine waits for a disk."""
        self.is_on = False
        by_name = {disk.name: disk for disk in attached}
        for _ in range(12):
            self.tick()
            bootable = [disk for disk in attached if LOADER in disk.files]
            if not bootable:
                return False
            booted = bootable[0]
            entry = slots.boot_order(booted.entries)[0]
            if (left := entry.tries_left) is not None:  # The loader counts a `+0` too.
                counted = f"{entry.stem}+{max(left - 1, 0)}-{next(self.serials)}.efi"
                booted.apply(slots.Rename(entry.file, counted), None)
            if entry.partition in self.crashing:
                continue
            self.running = entry.partition
            found = [disk.superblock for disk in attached if disk.superblock]
            selection = members.select(found, self.survivor)
            if selection.is_outdated or not selection.current:
                return False
            current = [by_name[member.disk] for member in selection.current]
            source = booted if booted in current else next(d for d in current if d.entries)
            everywhere = [disk.contents for disk in (booted, *current)]
            wanted = steps.with_tries_counted(source.contents, everywhere)
            is_unwanted = steps.is_unwanted(self.running, source.contents, wanted)
            is_changed = any(map(steps.affects_boot, self.reach(wanted, booted)))
            if is_changed or (is_unwanted and booted not in current):
                self.done["repair"] += 1
                continue
            self.start(booted, current, selection, attached)
            return True
        raise AssertionError("the machine keeps rebooting")

    def start(self, booted, current, selection, attached):
        self.primary = booted
        self.array = current
        self.rebuilding = None
        self.roles = {member.disk: member.role for member in selection.current}
        self.events = selection.current[0].events
        assert all(disk.rows >= self.confirmed for disk in current), "old data is back"
        assert self.running not in self.given_up, "a release that was left is back"
        self.note()
        self.store()
        self.note()
        self.is_on = True
        self.copy()
        for disk in attached:
            in_array = [member.superblock for member in self.array]
            if len(self.array) < 2 and disk not in self.array and disk.superblock:
                assert members.may_rejoin(disk.superblock, in_array)
                self.reach(self.primary.contents, disk)
                self.add(disk)
                self.done["rejoin"] += 1
        own = self.primary.contents.twin(
            next(e for e in booted.entries if e.partition == self.running)
        )
        if own.boot_unconfirmed:
            self.tick()
            self.primary.apply(slots.Rename(own.file, f"{own.stem}.efi"), None)
            self.copy()
            self.given_up = {UUID(int=n) for n in range(400, self.newest + 1)} - {self.running}

    def note(self):
        current = [disk.superblock for disk in self.array if disk is not self.rebuilding]
        current.sort(key=lambda member: -member.events)
        self.survivor = members.survivor_after(current, self.survivor, is_degraded=len(current) < 2)

    def add(self, disk):
        self.roles[disk.name] = 1 - next(iter(self.roles.values()))
        self.array.append(disk)
        self.rebuilding = disk
        self.write_superblocks()
        self.copy()
        self.tick()
        disk.rows = self.confirmed
        self.rebuilding = None
        self.write_superblocks()

    def store(self):
        self.write_superblocks()
        for disk in self.array:
            self.tick()
            disk.rows = self.confirmed + 1
        self.confirmed += 1
        self.write_superblocks()

    def select(self, target):
        def disk():
            contents = self.primary.contents
            return slots.Disk(self.running, contents.slots, contents.entries)

        self.given_up.discard(target.partition)
        while step := slots.next_step(disk(), target):
            self.tick()
            self.primary.apply(step, self.running, target)
            if not isinstance(step, slots.DestructiveStep):
                self.copy()

    def operate(self, operation):
        others = [entry for entry in self.primary.entries if entry.partition != self.running]
        if operation == "store":
            self.store()
        elif operation in ("update", "bad update"):
            self.newest += 1
            if operation == "bad update":
                self.crashing.add(release(self.newest).partition)
            self.select(release(self.newest))
        elif operation == "rollback" and others:
            self.select(release(others[0].version.build))
        elif operation == "new loader":
            self.primary.files[LOADER] = str(next(self.serials))
            self.copy()
        elif operation == "replace" and len(self.array) < 2:
            new = self.blank()
            self.disks = [*self.array, new]
            new.superblock = self.spare(new)
            self.add(new)
        else:
            return
        self.done[operation] += 1


def live(seed):
    chance = random.Random(seed)
    server = Server(chance)
    for _ in range(40):
        server.fuse = chance.randrange(25) if chance.random() < 0.4 else None
        attached = chance.sample(server.disks, chance.choice((1, 2, 2)))
        try:
            if not server.boot(attached):
                assert len(attached) == 1, "a machine with all its disks does not boot"
                server.done["wait"] += 1
                continue
            operations = ("store", "update", "bad update", "rollback", "new loader", "replace")
            server.operate(chance.choice(operations))
        except PowerCutError:
            server.done["power cut"] += 1
    # Once the faults have stopped, the mirror becomes whole, and either disk boots alone.
    server.fuse = None
    assert server.boot(server.disks)
    assert len(server.array) == 2
    assert server.boot([chance.choice(server.disks)])
    return server.done


def search(seeds):
    """Live one life for each seed, and return how often each operation took effect."""
    done = sum(map(live, seeds), Counter())
    assert len(done) == 10, done
    return done
