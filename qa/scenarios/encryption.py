"""Take a virtual machine with a TPM and an encrypted STATE through its life.

Each scenario drives the machine as an operator would, and raises ScenarioError at the first
expectation that does not hold.
"""

from __future__ import annotations

import json
import mmap
import random
import shutil
import time
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from pathlib import Path

from qa.scenarios.release import Release, adjacent_versions
from qa.scenarios.update import File, Log, UpdateSetup, expect_version, reboot, update, wait_booted
from qa.scenarios.update_progress import UPDATE_TIMEOUT_S, ScenarioError
from tools.vm import Machine, tpm
from tools.vm.check import ENCRYPTING
from tools.vm.prompt import LOGIN, wait_login

NAME = "encrypted"
PROMPT = "Enter the recovery key"

_SECRET = "the secret on STATE"
_EARLY = "a-file-from-before-the-encryption"
_CONTROL = "the public text on the ESP"
_BOOT_DEVICE = {
    "boot_device": {"luks": {"tpm2": True}},
    "storage": {"files": [{"path": "/etc/secret", "contents": {"inline": _SECRET}}]},
}
_DISK_MIB = 4096
_STAGES = (ENCRYPTING, "preinit: encrypting STATE", "erasing STATE", "STATE is encrypted")
"""The console messages of the first boot, after each of which the power is cut."""


@dataclass(frozen=True, slots=True)
class Releases:
    """The image's release, and those that it is offered."""

    first: Release
    good: Release
    wrong_policy: Release
    """It claims to unlock STATE, but the TPM refuses it."""
    unsupported: Release
    """It is from before disk encryption."""

    @classmethod
    def derive(cls, first: Release, work: Path) -> Releases:
        """Derive the other releases from the first."""
        derived = [first]
        for _ in range(3):
            derived.append(first.derive(work, adjacent_versions(derived[-1].version)[0]))
        _, good, wrong, old = derived
        return cls(
            first,
            good,
            replace(wrong, uki=wrong.uki.replace(b" quiet ", b" QUIET ")),
            replace(old, uki=old.uki.replace(b".pcrpkey", b".nothing", 1)),
        )

    def __iter__(self) -> Iterator[Release]:
        return iter((self.first, self.good, self.wrong_policy, self.unsupported))


def with_config(setup: UpdateSetup, config: Mapping[str, object]) -> UpdateSetup:
    """Return a setup whose machine has a TPM, and is provisioned with this Butane config."""
    path = setup.directory / "config.bu"
    lines = (f"{key}: {json.dumps(value)}\n" for key, value in config.items())
    path.write_text("variant: fcos\nversion: 1.5.0\n" + "".join(lines))
    option = f"name=opt/org.strake/config,file={path}"
    return replace(setup, tpm=True, qemu_args=(*setup.qemu_args, "-fw_cfg", option))


def root(machine: Machine, script: str) -> str:
    """Run a shell script as root, and return its output."""
    return machine.ssh("sudo sh -e", stdin=script.encode()).text.strip()


def expect(holds: object, claim: str, log: Log) -> None:
    """Log a claim, or raise ScenarioError if it does not hold."""
    if not holds:
        raise ScenarioError(f"not true: {claim}")
    log(claim)


def contains(disk: Path, text: str) -> bool:
    """Return whether a text appears anywhere in a disk file."""
    with disk.open("rb") as file, mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ) as data:
        return data.find(text.encode()) >= 0


def run_updates(setup: UpdateSetup, releases: Releases, log: Log) -> None:
    """Update and roll back, and offer two releases that cannot unlock STATE."""
    with with_config(setup, _BOOT_DEVICE).machine(NAME, fresh=True) as machine:
        wait_booted(machine)
        header = _header(machine)
        update(machine, releases.good.version)
        expect_version(reboot(machine), releases.good.version)
        expect(_is_intact(machine), "the TPM unlocks STATE after an update", log)
        root(machine, "strakectl rollback")
        expect_version(reboot(machine), releases.first.version)
        expect(_is_intact(machine), "the TPM unlocks STATE after a rollback", log)

        command = f"sudo strakectl update --to {releases.unsupported.version} 2>&1"
        refusal = machine.ssh(command, check=False, timeout=UPDATE_TIMEOUT_S)
        log(refusal.text.strip())
        is_refused = refusal.returncode and "does not support disk encryption" in refusal.text
        expect(is_refused, "a release without disk encryption is refused", log)

        update(machine, releases.wrong_policy.version)
        expect_version(reboot(machine), releases.first.version)
        has_fallen_back = PROMPT in machine.console.text and _is_intact(machine)
        expect(has_fallen_back, "a release that the TPM refuses rolls back by itself", log)
        expect(_header(machine) == header, "the LUKS2 header has never changed", log)


def run_recovery(setup: UpdateSetup, log: Log) -> None:
    """Grow STATE, search the disk, move it to another TPM, repair it, and reset the machine."""
    setup = replace(with_config(setup, _BOOT_DEVICE), disk_size=_DISK_MIB)
    with setup.machine(NAME, fresh=True) as machine:
        wait_booted(machine)
        expect(_is_intact(machine), "the first boot encrypts STATE and applies the config", log)
        size = int(root(machine, "df --output=size -m /state | tail -n 1"))
        expect(size > 1024, f"STATE has grown to {size} MiB", log)
        command = "cryptsetup open --test-passphrase --token-only /dev/disk/system/STATE"
        is_locked = machine.ssh(f"sudo {command}", check=False).returncode
        expect(is_locked, "the TPM does not release the key to the running system", log)
        key = root(machine, "strakectl encryption recovery-key")
        root(machine, f"echo {_SECRET} >/var/marker; echo {_CONTROL} >/boot/marker; sync")
        machine.shutdown()
    disk = machine.spec.disks[0].path
    expect(contains(disk, _CONTROL), "a marker on the ESP is found in the disk file", log)
    secrets = (_SECRET, key, "OPENSSH PRIVATE KEY-----\nb3Bl")
    is_hidden = not any(contains(disk, text) for text in secrets)
    expect(is_hidden, "the marker on STATE, the recovery key and the host key are not", log)

    shutil.rmtree(machine.directory / tpm.STATE)
    with setup.machine(NAME) as machine:
        wait_login(machine, pattern=PROMPT)
        log("with another TPM, the console asks for the recovery key")
        machine.console.write(key[::-1].encode() + b"\n")
        wait_login(machine, pattern="does not unlock STATE")
        machine.console.write(key.encode() + b"\n")
        wait_booted(machine)
        expect(_is_intact(machine, "recovery key"), "only the right key opens it", log)
        expect(key not in machine.console.text, "the console does not echo the key", log)
        root(machine, "strakectl encryption bind; strakectl encryption recovery-key --renew")
        root(machine, "echo trial | tee /sys/fs/ext4/dm-*/trigger_fs_error")
        reboot(machine)
        expect(_is_intact(machine), "after `strakectl encryption bind`, that TPM unlocks it", log)
        is_repaired = root(machine, "cat /sys/fs/ext4/dm-*/errors_count") == "0"
        expect(is_repaired, "a file system error was repaired at boot", log)

        header, mark = _header(machine), machine.console.mark()
        machine.ssh("sudo strakectl reset --yes", check=False)
        wait_booted(machine, mark)
        is_new = _header(machine) != header and "marker" not in root(machine, "ls /var")
        expect(is_new and _is_intact(machine), "a factory reset erases and encrypts it again", log)


def run_power_cuts(setup: UpdateSetup, seed: int, log: Log) -> None:
    """Cut the power at and after each stage of the first boot. No file may be lost or exposed."""
    setup, rng = with_config(setup, _BOOT_DEVICE), random.Random(seed)
    cuts = [(stage, delay) for stage in _STAGES for delay in (0, rng.uniform(0, 0.5))]
    current = replace(setup, files=(File(f"/var/{_EARLY}", ""),))
    for number, (stage, delay) in enumerate(cuts):
        with current.machine(NAME, fresh=not number) as machine:
            later = (*_STAGES[_STAGES.index(stage) :], LOGIN)
            wait_login(machine, pattern="|".join(later))
            time.sleep(machine.spec.accel.scale_timeout(delay))
            last = next(line.text for line in reversed(machine.console.lines) if line.text.strip())
        log(f"power cut after: {last}")
        if _STAGES[-1] in machine.console.text or "login:" in machine.console.text:
            break
        current = setup
    with setup.machine(NAME) as machine:
        wait_booted(machine)
        expect(_is_intact(machine), "STATE is encrypted and the config is applied", log)
        is_kept = _EARLY in root(machine, "ls /var")
        expect(is_kept, "a file from before the encryption is kept", log)
        machine.shutdown()
    expect(not contains(machine.spec.disks[0].path, _EARLY), "it is not in the disk file", log)


def _is_intact(machine: Machine, unlocked_by: str = "tpm") -> bool:
    """Return whether STATE is encrypted, was unlocked as expected, and has the config's file."""
    status = json.loads(root(machine, "strakectl encryption status --json"))
    facts = root(machine, "findmnt -no SOURCE /state; cat /etc/secret").splitlines()
    return status.get("unlocked_by") == unlocked_by and facts == ["/dev/mapper/state", _SECRET]


def _header(machine: Machine) -> str:
    return root(machine, "cryptsetup luksDump /dev/disk/system/STATE")
