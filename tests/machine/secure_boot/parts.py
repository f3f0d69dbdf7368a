"""Turn Secure Boot on as an owner would, and take the encrypted machine through its changes."""

import json
import os
import re
from collections.abc import Callable, Collection
from dataclasses import replace
from functools import cached_property
from pathlib import Path
from typing import Any

from services.lib.disk import addon
from services.lib.release.version import Version
from tests.harness.releases.derived import BootableRelease, adjacent_versions, policy_key
from tests.harness.scenario import expect
from tests.harness.scenario.context import Context
from tests.harness.scenario.machines import UpdateSetup, update, wait_booted
from tests.harness.scenario.shell import denials, fail, output, retry, succeed
from tests.machine.secure_boot import mok_manager
from tests.machine.secure_boot.releases import Key, files_of, with_newer_programs
from tests.storage.encrypted_machine import BOOT_DEVICE, PARTITION, EncryptedMachine
from tools.vm import Image, VirtualMachine, firmware

PARTS = ("shim", "new-key", "setup-mode", "boot-files")
ISO = "os/image/formats:iso"

_DISK_MIB = 4096
_ALLOW = "strakectl encryption allow-change"
_PCR = "cat /sys/class/tpm/tpm0/pcr-sha256/7"
_HELD = "changes what the TPM measures"
_REFUSED = "(?i)security (policy )?violation"
_ARGUMENT = "test.own"


def run(context: Context, parts: Collection[str], keep: Path | None) -> None:
    """Run the named parts, even after one has failed. The disks are in `keep`, if it is given."""
    directory = keep or context.work
    directory.mkdir(parents=True, exist_ok=True)
    owner = _Owner(context, context.update_setup(directory=directory, cpus=1, disk_size=_DISK_MIB))
    runs: dict[str, Callable[[], None]] = {
        "shim": owner.run_shim,
        "new-key": owner.run_new_key,
        "setup-mode": owner.run_setup_mode,
        "boot-files": owner.run_boot_files,
    }
    for part in (part for part in PARTS if part in parts):
        with context.step(f"part {part}"):
            runs[part]()


class _Owner:
    """The owner of the machines. A brand's key is not on this host, so others sign the updates."""

    def __init__(self, context: Context, setup: UpdateSetup) -> None:
        self._context = context
        self._setup = setup
        self._check = context.check
        self._first = context.release()
        self._has_test_key = files_of(self._first).certificate in firmware.read_certificates(
            Key().certificate
        )

    def run_shim(self) -> None:
        """With factory keys: start the ISO, enroll, install, encrypt, update and roll back."""
        host = self._install()
        second = self._release(1, lambda each: each.signed())
        with host.setup.machine(host.name) as machine:
            self._check_booted(host, machine, "the installed machine encrypts STATE")
            facts = _status(machine)
            way = (facts["chain"], facts["key"]["enrolled"], facts["next_step"])
            self._check(way == ("shim", "mok", None), "it boots by the shim and the owner's key")
            if not self._has_test_key:
                self._trust(host, machine, Key(), second)
            update(machine, second.version)
            self._reboot(host, machine, second.version, "the update boots")
            succeed(machine, "true" if self._has_test_key else _ALLOW)
            output(machine, "strakectl rollback")
            self._reboot(host, machine, self._first.version, "the rollback boots")
            self._finish(machine)

    def run_new_key(self) -> None:
        """Offer a release that another key has signed, before and after that key is enrolled."""
        host = self._stock_machine()
        key = Key.generate(self._context.work)
        if not any(host.directory.glob("disk-*")):
            host = self._install()
        other = self._release(
            2, lambda each: replace(each, uki=key.sign(with_newer_programs(each).uki))
        )
        with host.setup.machine(host.name) as machine:
            host.wait_booted(machine)
            if policy_key(other.uki) != policy_key(self._first.uki):
                _also_unlock_for(machine, Key())
            install = f"strakectl update --to {other.version}"
            self._context.log(fail(machine, install, reason="is not enrolled"))
            entry = f"/boot/EFI/Linux/{other.brand_id}_{other.version}+1.efi"
            machine.ssh(f"sudo tee {entry} >/dev/null && sync", stdin=other.uki)
            start = len(machine.console.text)
            booted = host.reboot(machine, may_ask=True)
            is_refused = re.search(_REFUSED, machine.console.text[start:])
            self._check(is_refused and booted != other.version, "the shim refuses that UKI")
            host.check_intact(machine, "the machine falls back, and unlocks STATE by itself")
            output(machine, f"rm -f {entry.rpartition('+')[0]}+*")
            self._trust(host, machine, key, other)
            update(machine, other.version)
            self._reboot(host, machine, other.version, "with the key enrolled, that release boots")
            self._check_bound(machine)
            if self._has_test_key:
                retry(machine, "strakectl secure-boot | grep 'systemd-boot 9'", interval=5)
            is_kept = not _status(machine)["shim"].startswith("9")
            self._check(is_kept, "a newer shim that Microsoft has not signed is not installed")
            self._finish(machine)

    def run_setup_mode(self) -> None:
        """Enroll the key lists on a machine that is encrypted already."""
        variables = firmware.setup_mode(self._context.programs, self._setup.directory / "setup.fd")
        host = EncryptedMachine(self._context, replace(self._setup, secure_boot=variables), "setup")
        with host.machine(fresh=True) as machine:
            host.wait_booted(machine)
            self._check(_status(machine)["state"] == "setup", "nothing is enrolled unasked")
            self._context.log(succeed(machine, "strakectl secure-boot"))
            self._context.log(fail(machine, "strakectl secure-boot enroll", reason=_HELD))
            self._context.log(succeed(machine, "strakectl secure-boot enroll --confirm"))
            self._reboot(host, machine, self._first.version, "the boot loader enrolls the keys")
            self._check(_status(machine)["key"]["enrolled"] == "db", "the key is in db")
            count = output(machine, "grep -ac 'Microsoft.*UEFI CA' /sys/firmware/efi/efivars/db-*")
            self._check(int(count), "Microsoft's certificates are in db too")
            self._check_bound(machine)
            self._reboot(host, machine, self._first.version, "the next boot needs no key either")
            self._finish(machine)

    def run_boot_files(self) -> None:
        """With the key in db: update the loader and the shim, and add another key's add-on."""
        work = self._context.work
        key = Key.generate(self._context.work)
        trusted = self._context.subject.secure_boot_certificate(work)
        others = (each.certificate.read_bytes() for each in (Key(), key))
        trusted.write_bytes(b"".join((trusted.read_bytes(), *others)))
        host = EncryptedMachine(self._context, replace(self._setup, secure_boot=trusted), "files")
        newer = self._release(3, with_newer_programs)
        with host.machine(fresh=True) as machine:
            self._check_booted(host, machine, "with only the brand's key in db, the disk boots")
            if not self._has_test_key:
                _also_unlock_for(machine, Key())
            self._context.log(succeed(machine, _ALLOW))
            machine.ssh("cat >own.addon.efi", stdin=key.sign(addon.build(_ARGUMENT)))
            output(machine, "install -D ~core/own.addon.efi /boot/loader/addons/own.addon.efi")
            update(machine, newer.version)
            self._reboot(host, machine, newer.version, "the system updates")
            arguments = output(machine, "cat /proc/cmdline").split()
            self._check(_ARGUMENT in arguments, "the add-on with another key is applied")
            self._check_bound(machine)
            self._check_shim_waits(machine)
            before = output(machine, _PCR)
            self._context.log(succeed(machine, "strakectl secure-boot update --confirm"))
            facts = _status(machine)
            succeed(machine, "true" if self._has_test_key else _ALLOW)
            output(machine, "strakectl rollback")
            self._reboot(host, machine, self._first.version, "the new programs boot the rollback")
            if facts["shim"]:
                self._check(output(machine, _PCR) != before, "PCR 7 has changed")
            self._check_bound(machine)
            kept = [(each["shim"], each["loader"]) for each in (facts, _status(machine))]
            self._check(kept[0] == kept[1] and kept[0][1][0] == "9", "the rollback keeps them")
            self._finish(machine)

    @cached_property
    def _successors(self) -> list[Version]:
        versions = [self._first.version]
        while len(versions) < len(PARTS):
            versions.append(adjacent_versions(versions[-1])[0])
        return versions

    def _release(
        self, number: int, change: Callable[[BootableRelease], BootableRelease]
    ) -> BootableRelease:
        release = change(self._first.derive(self._context.work, self._successors[number]))
        self._context.publish([release], deltas=False)
        return release

    def _stock_machine(self) -> EncryptedMachine:
        """Return the machine with Microsoft's keys, whose disk is blank until it is installed."""
        directory = self._setup.directory
        blank = directory / "blank.raw"
        blank.touch()
        os.truncate(blank, _DISK_MIB << 20)
        image = Image(blank, None, None, None, "")
        variables = directory / "factory.fd"
        setup = replace(self._setup, image=image, secure_boot=variables, tpm=True, disk_size=None)
        return EncryptedMachine(self._context, setup, "stock")

    def _install(self) -> EncryptedMachine:
        host = self._stock_machine()
        iso = self._context.subject.file(ISO, "system.iso")
        firmware.factory_keys(self._context.programs, self._setup.directory / "factory.fd")
        drive = f"if=none,id=cd,media=cdrom,format=raw,file={str(iso).replace(',', ',,')}"
        devices = ("ich9-ahci,id=sata", "ide-cd,drive=cd,bus=sata.0,bootindex=0")
        cd = ("-drive", drive, *(word for each in devices for word in ("-device", each)))
        # Under emulation, the firmware would take minutes to measure the ISO into a TPM.
        with replace(host.setup, qemu_args=cd, tpm=False).machine(host.name, fresh=True) as machine:
            mok_manager.enroll_from_iso(machine)
            self._context.log("the key on the ISO is confirmed in MokManager")
            wait_booted(machine)
            self._check(_status(machine)["state"] == "on", "the ISO boots with Secure Boot on")
            config = json.dumps({"variant": "fcos", "version": "1.5.0", **BOOT_DEVICE})
            script = "cat >/run/config.bu; coreos-install -d /dev/vda -i /run/config.bu"
            self._context.log(succeed(machine, script, config))
        return host

    def _trust(
        self, host: EncryptedMachine, machine: VirtualMachine, key: Key, release: BootableRelease
    ) -> None:
        """Do what an owner does when the vendor's key changes."""
        script = "cat >/run/new.crt; strakectl secure-boot enroll --certificate /run/new.crt"
        steps = output(machine, script, key.certificate.read_text())
        self._context.log(steps)
        password = re.search(r"password (\w+)", steps)
        expect(password, "the enrollment names no password")
        mok_manager.confirm_request(machine, password[1] if password else "")
        host.wait_booted(machine, machine.console.mark())
        host.check_intact(machine, "another machine owner key leaves STATE unlocking by itself")
        if policy_key(release.uki) != policy_key(self._first.uki):
            _also_unlock_for(machine, Key())
        self._context.log(fail(machine, f"strakectl update --to {release.version}", reason=_HELD))
        self._context.log(succeed(machine, _ALLOW))

    def _check_booted(self, host: EncryptedMachine, machine: VirtualMachine, claim: str) -> None:
        host.wait_booted(machine)
        host.check_intact(machine, claim)
        self._check(_status(machine)["state"] == "on", "Secure Boot is on")

    def _reboot(
        self, host: EncryptedMachine, machine: VirtualMachine, expected: Version, claim: str
    ) -> None:
        is_booted = host.reboot(machine) == expected
        self._check(is_booted and _status(machine)["state"] == "on", f"{claim}, with Secure Boot")
        host.check_intact(machine, "the TPM unlocks STATE")

    def _check_bound(self, machine: VirtualMachine) -> None:
        """Check that the key slots which an allowed change has added are gone."""
        retry(machine, "test ! -e /state/tpm-change.json", interval=5)
        dump = output(machine, f"cryptsetup luksDump --dump-json-metadata {PARTITION}")
        tokens = json.loads(dump)["tokens"].values()
        pcrs = {str(token["tpm2-pcrs"]) for token in tokens if token["type"] == "systemd-tpm2"}
        self._check(pcrs == {"[7]"}, "STATE is bound to the new PCR 7, and to nothing less")

    def _check_shim_waits(self, machine: VirtualMachine) -> None:
        facts = _status(machine)
        self._context.log(succeed(machine, "strakectl secure-boot"))
        if self._has_test_key:
            self._check(facts["loader"].startswith("9"), "the loader follows by itself")
        if facts["shim"]:
            is_named = "secure-boot update --confirm" in output(machine, "strakectl status")
            self._check(is_named and facts["shim"][0] != "9", "the shim waits for the owner")

    def _finish(self, machine: VirtualMachine) -> None:
        found = denials(machine)
        self._check(not found, "\n".join(["SELinux has denied nothing", *found]))
        machine.shutdown()


def _status(machine: VirtualMachine) -> dict[str, Any]:
    return dict(json.loads(output(machine, "strakectl secure-boot --json")))


def _also_unlock_for(machine: VirtualMachine, key: Key) -> None:
    script = "cat >/run/policy.crt; strakectl encryption bind --also /run/policy.crt"
    output(machine, script, key.certificate.read_text())
