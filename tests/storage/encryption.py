"""Take a machine with an encrypted STATE through its life, as an operator would.

STATE is the writable partition. LUKS2 encrypts it, and the TPM unlocks it for any release with a
TPM policy that a trusted key has signed. `host` starts the virtual machine, and keeps its disk, its
TPM and its recovery key between boots.
"""

import datetime
import random
import shutil
import time
from collections.abc import Callable, Collection, Iterator
from dataclasses import dataclass, replace
from functools import cache
from pathlib import Path

from release.branding.brand.secureboot import generate_key_pair
from tests.harness.programs import package_tree
from tests.harness.releases.derived import (
    TEST_CERTIFICATE,
    BootableRelease,
    policy_key,
    with_policy_signed,
)
from tests.harness.scenario.context import Context
from tests.harness.scenario.machines import UPDATE_TIMEOUT_S, File, update
from tests.harness.scenario.shell import output
from tests.storage import database
from tests.storage.encrypted_disks import run_disks, serve_tang
from tests.storage.encrypted_machine import PARTITION, PROMPT, EncryptedMachine, wait_console
from tools.vm import Programs, VirtualMachine, tpm
from tools.vm.check import ENCRYPTING
from tools.vm.prompt import LOGIN

PARTS = ("power-cuts", "updates", "recovery", "disks", "new-key", "database")

_DISK_MIB = 4096
_EARLY = "a-file-from-before-the-encryption"
_STAGES = (ENCRYPTING, "preinit: encrypting STATE", "erasing STATE", "STATE is encrypted")
"""The console messages of the first boot, in order."""
_CUTS = ((0, 0.0), (1, 2.0), (2, 0.0), (2, 1.5), (3, 0.0))
"""For each power cut, the index of a message in `_STAGES`, and the longest delay after it, in s."""
_LABELS = {
    "/state": "state_t",
    "/state/recovery-key": "secret_t",
    "/etc/secret": "etc_t",
    "/etc/ssh/ssh_host_ed25519_key": "sshd_key_t",
    "/var/lib/strake": "secret_t",
    "/var/log/journal": "journal_t",
}
_UNSEAL = f"""signatures=/run/systemd/tpm2-pcr-signature.json
grep -haoE '."sha256":.*"sig":"[^"]*"...' /boot/EFI/Linux/*.efi | head -n 1 >$signatures
grep -c pkfp $signatures
cryptsetup open --test-passphrase --token-only {PARTITION} 2>/dev/null || echo refused
rm $signatures"""
"""A script that offers the TPM the signed policy from a UKI, and asks it for STATE's key.

It prints 1 if it has found a policy, and then `refused` if the TPM keeps the key, as it must once
the machine has booted.
"""
_CTRL_D = "\x04"


@dataclass(frozen=True, slots=True)
class Releases:
    """The image's release, and those that it is offered."""

    first: BootableRelease
    good: BootableRelease
    wrong_policy: BootableRelease
    """It claims to unlock STATE, but the TPM refuses it."""
    new_key: BootableRelease
    """Its TPM policy is signed with a new key, whose certificate is `certificate`."""
    unsupported: BootableRelease
    """It is from before disk encryption."""
    certificate: str

    @classmethod
    def derive(cls, first: BootableRelease, work: Path) -> Releases:
        """Derive the other releases from the first."""
        good, wrong, new, old = first.successors(work, 4)
        private, certificate = generate_key_pair("New", datetime.datetime.now(datetime.UTC), None)
        (work / "new.key").write_bytes(private)
        return cls(
            first,
            good,
            # Another command line changes PCR 11, which the signed policy then does not match.
            replace(wrong, uki=wrong.uki.replace(b" panic=1 ", b" panic=2 ")),
            replace(new, uki=with_policy_signed(new.uki, work / "new.key")),
            replace(old, uki=old.uki.replace(b".pcrpkey", b".nothing", 1)),
            certificate.decode(),
        )

    def __iter__(self) -> Iterator[BootableRelease]:
        return iter((self.first, self.good, self.wrong_policy, self.new_key, self.unsupported))


def run(context: Context, parts: Collection[str], seed: int, cpus: int, keep: Path | None) -> None:
    """Run the named parts, even after one has failed. The disks are in `keep`, if it is given."""
    directory = keep or context.work
    directory.mkdir(parents=True, exist_ok=True)
    setup = context.update_setup(directory=directory, cpus=cpus, disk_size=_DISK_MIB)
    host = EncryptedMachine(context, setup)

    @cache
    def releases() -> Releases:
        derived = Releases.derive(context.release(), context.work)
        context.publish(derived, deltas=False)
        return derived

    def disks() -> None:
        with serve_tang(Programs(package_tree("tang")), context.work / "tang") as tang:
            run_disks(host, tang)

    runs: dict[str, Callable[[], None]] = {
        "power-cuts": lambda: run_power_cuts(host, seed),
        "updates": lambda: run_updates(host, releases()),
        "recovery": lambda: run_recovery(host),
        "disks": disks,
        "new-key": lambda: run_new_key(replace(host, name="new-key"), releases()),
        "database": lambda: run_database(host, releases()),
    }
    for part in (part for part in PARTS if part in parts):
        with context.step(f"part {part}"):
            runs[part]()


def run_power_cuts(host: EncryptedMachine, seed: int) -> None:
    """Cut the power at each stage of the first boot. No file may be lost or exposed."""
    rng = random.Random(seed)
    with_early_file = replace(
        host, setup=replace(host.setup, files=(File(f"/var/{_EARLY}", "early"),))
    )
    for number, (stage, longest) in enumerate(_CUTS):
        is_first_boot = number == 0
        with (with_early_file if is_first_boot else host).machine(fresh=is_first_boot) as machine:
            wait_console(machine, "|".join((*_STAGES[stage:], LOGIN)))
            time.sleep(machine.spec.accel.scale_timeout(rng.uniform(0, longest)))
        reached = [text for text in _STAGES if text in machine.console.text]
        host.context.log(f"power cut after “{reached[-1] if reached else 'login'}”")
        if not reached or reached[-1] == _STAGES[-1]:
            break
    with host.machine() as machine:
        host.wait_booted(machine)
        _check_provisioned(host, machine, "the next boot continues, and applies the config")
        host.context.check(
            _EARLY in output(machine, "ls /var"), "a file from before the encryption is kept"
        )
        host.power_off(machine, _EARLY)


def run_updates(host: EncryptedMachine, releases: Releases) -> None:
    """Update and roll back, and offer two releases that cannot unlock STATE."""
    with host.machine() as machine:
        host.wait_booted(machine)
        if policy_key(releases.good.uki) != policy_key(releases.first.uki):
            # A brand's own key is not on this host, so the test key has signed the other releases.
            _also_trust(machine, TEST_CERTIFICATE.read_text())
        header = _header(machine)
        update(machine, releases.good.version)
        host.context.check(host.reboot(machine) == releases.good.version, "the update boots")
        host.check_intact(machine, "the TPM unlocks STATE after the update")
        output(machine, "strakectl rollback")
        host.context.check(host.reboot(machine) == releases.first.version, "the rollback boots")
        host.check_intact(machine, "the TPM unlocks STATE after the rollback")

        _expect_refusal(host, machine, releases.unsupported, "does not support disk encryption")
        update(machine, releases.wrong_policy.version)
        is_back = host.reboot(machine, may_ask=True) == releases.first.version
        attempts = machine.console.text.count("to fall back to the previous release")
        claim = f"a release that the TPM refuses rolls back by itself, after {attempts} attempts"
        host.context.check(is_back and attempts, claim)
        host.context.check(_header(machine) == header, "the LUKS2 header has never changed")
        host.power_off(machine)


def run_new_key(host: EncryptedMachine, releases: Releases) -> None:
    """Update to a release whose TPM policy another key has signed."""
    with host.machine(fresh=True) as machine:
        host.wait_booted(machine)
        _check_provisioned(host, machine, "the first boot encrypts STATE and applies the config")
        _expect_refusal(host, machine, releases.new_key, "is signed with another key")
        _also_trust(machine, releases.certificate)
        update(machine, releases.new_key.version)
        is_booted = host.reboot(machine) == releases.new_key.version
        host.context.check(
            is_booted, "after `strakectl encryption bind --also`, that release boots"
        )
        host.check_intact(machine, "the TPM unlocks STATE with the new key")


def run_database(host: EncryptedMachine, releases: Releases) -> None:
    """Run the scenario in `database`. As in `run_updates`, the test key must be trusted first."""

    def prepare(machine: VirtualMachine) -> None:
        if policy_key(releases.good.uki) != policy_key(releases.first.uki):
            _also_trust(machine, TEST_CERTIFICATE.read_text())

    database.run(host, releases.good.version, prepare)


def run_recovery(host: EncryptedMachine) -> None:
    """Turn Secure Boot on, replace the TPM, repair STATE, and reset the machine."""
    if not host.key_file.exists():
        with host.machine() as machine:
            host.wait_booted(machine)
            _check_provisioned(host, machine, "the first boot encrypts STATE")
            host.power_off(machine)
    key = host.key_file.read_text()
    certificate = host.context.subject.secure_boot_certificate(host.context.work)
    secure = replace(host, setup=replace(host.setup, secure_boot=certificate))
    with secure.machine() as machine:
        wait_console(machine, PROMPT, may_ask=True)
        host.context.log("with Secure Boot turned on, the console asks for the recovery key")
    shutil.rmtree(host.directory / tpm.STATE)
    with host.machine() as machine:
        wait_console(machine, PROMPT, may_ask=True)
        host.context.log("with another TPM, the console asks for the recovery key")
        machine.console.write(f"{_CTRL_D}{key[::-1]}\n".encode())
        wait_console(machine, "That key does not unlock STATE", may_ask=True)
        host.context.log("a wrong key does not unlock STATE")

    with secure.machine() as machine:
        wait_console(machine, PROMPT, may_ask=True)
        typed = key.replace("-", "").upper()
        machine.console.write(f"{typed}\r".encode())
        host.wait_booted(machine, may_ask=True)
        host.check_intact(machine, "the recovery key unlocks it", "recovery key")
        host.context.check(typed not in machine.console.text, "the console does not echo the key")
        _bind_and_repair(host, machine, key)
        header = _header(machine)
        host.reboot(machine, "strakectl reset --yes")
        is_new = _header(machine) != header and "marker" not in output(machine, "ls /var")
        host.context.check(is_new, "a factory reset erases STATE and its keys")
        _check_provisioned(host, machine, "it is then encrypted again, with Secure Boot on")
        host.power_off(machine)


def _bind_and_repair(host: EncryptedMachine, machine: VirtualMachine, old_key: str) -> None:
    output(machine, "strakectl encryption bind; strakectl encryption recovery-key --renew")
    command = f"sudo cryptsetup open --test-passphrase --key-file=- {PARTITION}"
    is_revoked = machine.ssh(command, stdin=old_key.encode(), check=False).returncode
    host.context.check(
        is_revoked, "after `strakectl encryption recovery-key --renew`, the old key fails"
    )
    # Make ext4 record an error on STATE, which the next boot must repair.
    output(machine, "echo trial | tee /sys/fs/ext4/dm-*/trigger_fs_error")
    host.reboot(machine)
    host.check_intact(machine, "after `strakectl encryption bind`, the new TPM unlocks STATE")
    log = output(machine, "dmesg; cat /sys/fs/ext4/dm-*/errors_count")
    host.context.check("Secure boot enabled" in log, "Secure Boot is on")
    is_repaired = "STATE has errors" in log and log.splitlines()[-1] == "0"
    host.context.check(is_repaired, "a file system error was repaired at boot")


def _check_provisioned(host: EncryptedMachine, machine: VirtualMachine, claim: str) -> None:
    """Check a machine after the boot that has applied its config."""
    host.check_intact(machine, claim)
    size = int(output(machine, "df --output=size -m /state | tail -n 1"))
    host.context.check(size > 1024, f"STATE has grown to {size} MiB")
    found = [
        line.split(":")[2] for line in output(machine, f"stat -c %C {' '.join(_LABELS)}").split()
    ]
    host.context.check(
        found == [*_LABELS.values()], f"its files have SELinux types: {' '.join(found)}"
    )
    host.context.check("state.luks" not in output(machine, "ls /boot"), "the staged files are gone")
    is_locked = output(machine, _UNSEAL).split() == ["1", "refused"]
    host.context.check(is_locked, "the TPM does not release the key to the running system")


def _expect_refusal(
    host: EncryptedMachine, machine: VirtualMachine, release: BootableRelease, cause: str
) -> None:
    command = f"sudo strakectl update --to {release.version} 2>&1"
    refusal = machine.ssh(command, check=False, timeout=UPDATE_TIMEOUT_S)
    host.context.log(refusal.text.strip())
    host.context.check(
        refusal.returncode and cause in refusal.text, "the update is refused for that"
    )


def _header(machine: VirtualMachine) -> str:
    return output(machine, f"cryptsetup luksDump {PARTITION}")


def _also_trust(machine: VirtualMachine, certificate: str) -> None:
    output(machine, "cat >/run/new.crt; strakectl encryption bind --also /run/new.crt", certificate)
