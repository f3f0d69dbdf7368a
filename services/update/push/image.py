"""Write a development image to the inactive slot, with the steps of an update.

A development image often has the same version as the running one. With equal versions, the boot
loader prefers the UKI with the higher name. So each pushed UKI gets a serial number that is higher
than any on the disk, as in `acme_5.0.0push000002`.

A UKI (unified kernel image) is the kernel with its command line, which describes the slot to boot.
"""

from __future__ import annotations

import base64
import os
import re
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import BinaryIO

from services.lib import files, proc
from services.lib.disk.verity import BLOCK
from services.lib.machine import workloads
from services.lib.release.version import Version, parse_version
from services.lib.systemd import systemctl
from services.update.delta import hashtree, uki
from services.update.delta.hashtree import VerityParams
from services.update.errors import UnsupportedError
from services.update.extensions.follow import SELECT_UNIT
from services.update.extensions.host import ExtensionHost
from services.update.extensions.store import ExtensionStore
from services.update.install.bootable import require_bootable
from services.update.machine import disk, slots
from services.update.machine.disk import BootDisk
from services.update.push import facts
from services.update.push.server import Read

Runs = Sequence[tuple[int | None, int]]
"""The new slot, as a list of (start, count). For example, [(0, 100), (None, 5)].

`count` blocks are copied from the running slot, beginning at its block `start`. If `start` is None,
the host sends them.
"""

_SERIAL = re.compile(r"push(\d{6})$")
_COPY_BLOCKS = 1024
_REPLACED = "replaced"
"""The suffix under which an extension's old build is kept, in case the new image fails to boot."""


def running_blocks(_: Read) -> tuple[str, str]:
    """Return the running slot's salt and the digests of its blocks, in Base64."""
    machine = disk.this_machine()
    verity = machine.running
    with machine.slot(machine.running_slot) as slot:
        # The slot's dm-verity hash tree follows its data. The tree's leaves are the digests.
        slot.seek(verity.start * BLOCK)
        leaves = verity.leaves(slot.read(sum(verity.level_sizes) * BLOCK))
    return base64.b64encode(verity.salt).decode(), base64.b64encode(leaves).decode()


def install(read: Read, name: str, runs: Runs) -> None:
    """Install an image, and make the boot loader try it once at the next boot.

    The host offers the UKI as `uki`, and the blocks that the machine lacks as `blocks`. `name` is
    the beginning of the UKI's file name.

    Raises:
        StrakeError: it cannot boot this machine, or does not fit. The running image boots next.
    """
    machine = disk.this_machine()
    if not machine.has_bios and not Path("/sys/firmware/efi").exists():
        raise UnsupportedError(
            "this machine was started without a boot loader", "boot it without --direct"
        )
    facts.finish_boot(read)
    # The agent must not write the slot meanwhile, nor reboot for a release that it has staged.
    agent = ("update-engine.service", "update-engine.timer", "update-reboot.service")
    systemctl.run("stop", *agent, "update-reboot.timer", check=False)
    try:
        with tempfile.NamedTemporaryFile(dir="/var/tmp", prefix="push-") as kernel:
            kernel.writelines(read("uki"))
            kernel.flush()
            stage(machine, Path(kernel.name), name, runs, read("blocks"))
    except BaseException:
        systemctl.run("start", "update-engine.timer", check=False)
        raise
    workloads.start_recording()


def stage(machine: BootDisk, kernel: Path, name: str, runs: Runs, sent: Iterator[bytes]) -> None:
    """Do the work of `install` on the disk. `sent` yields the blocks that the host sends.

    `slots.next_step` returns the next change that makes a release boot next, such as writing its
    slot or renaming a UKI, and `machine.apply` carries that change out.
    """
    with kernel.open("rb") as image:
        line = uki.command_line(image)
    verity = VerityParams.from_command_line(line)
    version = disk.version_of(line)
    require_bootable(machine, kernel, version)

    def write(device: BinaryIO) -> None:
        with machine.slot(machine.running_slot) as running:
            device.writelines(_blocks(runs, running, sent))
        device.flush()
        os.fsync(device.fileno())
        # Drop the cached pages, so that the verification reads what the disk really has.
        os.posix_fadvise(device.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        for _ in hashtree.verified(device, verity):
            pass

    def select(release: slots.SlotRelease) -> None:
        while (step := slots.next_step(machine.read_disk_state(), release)) is not None:
            machine.apply(step, kernel, write)

    entries = machine.read_disk_state().entries
    if len(entries) == 1 and entries[0].boot_unconfirmed:
        # The machine has only one image, and that is not marked good, perhaps because a health
        # check fails. `next_step` writes no slot in that state, so the developer could never push
        # a fix. There is no other image to fall back to, so nothing is lost by marking this one
        # good, which means removing the boot counter from its file name.
        machine.apply(slots.Rename(entries[0].file, f"{entries[0].stem}.efi"), kernel, write)
    # Selecting the running image takes back whatever is staged. Then the new one is staged.
    select(slots.SlotRelease(machine.version, machine.running.partition, name=""))
    serial = max(
        (int(match[1]) for entry in entries if (match := _SERIAL.search(entry.stem))), default=0
    )
    stem = f"{name}push{serial + 1:06}"
    size = kernel.stat().st_size
    select(slots.SlotRelease(version, verity.partition, stem, size, verity.end))
    staged = machine.read_disk_state().entry(verity.partition)
    assert staged is not None
    # With the boot counter +1, the boot loader tries it once before it falls back.
    machine.apply(slots.Rename(staged.file, f"{staged.stem}+1.efi"), kernel, write)


def _blocks(runs: Runs, running: BinaryIO, sent: Iterator[bytes]) -> Iterator[bytes | memoryview]:
    """Yield the content of the new slot, from the running slot and from the chunks `sent`."""
    pending = memoryview(b"")
    for start, count in runs:
        left = count * BLOCK
        if start is not None:
            running.seek(start * BLOCK)
        while left:
            data: bytes | memoryview
            if start is not None:
                data = running.read(min(left, _COPY_BLOCKS * BLOCK))
            else:
                pending = pending or memoryview(next(sent, b""))
                data = pending[:left]
                pending = pending[left:]
            if not data:
                raise EOFError("the new slot is incomplete")
            left -= len(data)
            yield data


def put_extensions(read: Read, version: str, digests: Mapping[str, str]) -> list[str]:
    """Store the pushed image's extensions, and return the names of those that have changed.

    `digests` has the SHA-256 of each extension by name, and the host offers each as `NAME.raw`. The
    store has one directory for each version. If the pushed image has the running image's version,
    its docker extension overwrites the one in use. The old file is kept as `docker.replaced`, so
    that `settle_extensions` can put it back if the pushed image does not boot.
    """
    store = ExtensionStore(ExtensionHost())
    release = parse_version(version)
    changed = []
    with store.locked():
        store.create(release)
        for name, digest in digests.items():
            image = store.file(release, name)
            part = store.file(release, name, "raw.part")
            if image.exists() and files.sha256(image) == digest:
                continue
            with part.open("wb") as file:
                file.writelines(read(f"{name}.raw"))
            if image.exists() and not store.has(release, name, _REPLACED):
                os.link(image, store.file(release, name, _REPLACED))
            store.commit(part, release, name)
            changed.append(name)
    return changed


def settle_extensions(_: Read, version: str, has_booted: bool) -> None:
    """After the reboot, deal with the old builds that `put_extensions` has kept.

    If the pushed image has booted, they are deleted. If the machine has fallen back, they are put
    back and loaded again.
    """
    store = ExtensionStore(ExtensionHost())
    release: Version = parse_version(version)
    replaced = list((store.top / str(release)).glob(f"*.{_REPLACED}"))
    for file in replaced:
        if has_booted:
            file.unlink()
        else:
            store.commit(file, release, file.stem)
    if replaced and not has_booted:
        systemctl.run("restart", SELECT_UNIT)
        proc.run(["systemd-sysext", "refresh"])


def update(read: Read) -> str:
    """Run `strakectl update` to stage the channel's release. Return its last line of output."""
    facts.finish_boot(read)
    done = proc.run(["strakectl", "update"], check=False)
    if done.returncode != 0 or disk.this_machine().next_boot_version is None:
        lines = (done.stderr or done.stdout).decode(errors="replace").strip().splitlines()
        said = dict(line.split(": ", 1) for line in lines if line.startswith(("error: ", "hint: ")))
        reason = said.get("error", " ".join(lines))
        raise UnsupportedError(f"no release is installed: {reason}", said.get("hint", ""))
    return done.text.strip().rpartition("\n")[2]
