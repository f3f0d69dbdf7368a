"""A virtual machine with a TPM and an encrypted STATE, for the encryption scenarios.

Every boot is slow under emulation. The scenarios therefore go on after a failed check, and take
over the disk of the scenario before them.
"""

import json
import mmap
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path

from services.lib.release.version import Version
from tests.harness.scenario import ScenarioError
from tests.harness.scenario.context import Context
from tests.harness.scenario.machines import UpdateSetup, version, wait_booted
from tests.harness.scenario.shell import denials, output
from tools.vm import VirtualMachine
from tools.vm.prompt import FATAL, IDLE_TIMEOUT_S, LOGIN, wait_login

PROMPT = "Enter the recovery key"
SECRET = "the secret on STATE"
SECRET_FILE = {"path": "/etc/secret", "contents": {"inline": SECRET}}
BOOT_DEVICE = {"boot_device": {"luks": {"tpm2": True}}, "storage": {"files": [SECRET_FILE]}}
PARTITION = "/dev/disk/system/STATE"

_DEAD_ENDS = (*FATAL, "ALL CHANGES WILL BE LOST", "cannot encrypt STATE")
_CONTROL = "the public text on the ESP"
_HOST_KEY = "OPENSSH PRIVATE KEY-----\nb3Bl"


@dataclass(frozen=True, slots=True)
class EncryptedMachine:
    """A machine's setup, name and Butane config."""

    context: Context
    setup: UpdateSetup
    name: str = "encrypted"
    config: Mapping[str, object] = field(default_factory=lambda: BOOT_DEVICE)

    @property
    def directory(self) -> Path:
        """The directory of the machine's disk and TPM."""
        return self.setup.directory / self.name

    @property
    def key_file(self) -> Path:
        """The operator's copy of the recovery key. `power_off` writes it."""
        return self.directory / "recovery-key"

    @contextmanager
    def machine(self, *, fresh: bool = False) -> Iterator[VirtualMachine]:
        """Power on the machine, and cut its power at the end. A new disk gets provisioned."""
        setup = with_tpm(self.setup, self.name, self.config)
        with setup.machine(self.name, fresh=fresh) as machine:
            try:
                yield machine
            finally:
                with (setup.directory / f"{self.name}.log").open("a") as all_boots:
                    all_boots.write(f"{machine.console.text}\n")

    def check_intact(self, machine: VirtualMachine, claim: str, unlocked_by: str = "tpm") -> None:
        """Check that STATE is encrypted, was unlocked in this way, and has the config's file."""
        script = (
            "findmnt -no SOURCE /state; cat /etc/secret; echo; strakectl encryption status --json"
        )
        source, secret, *status = output(machine, script).splitlines()
        found = (source, secret, json.loads("".join(status)).get("unlocked_by"))
        self.context.check(found == ("/dev/mapper/state", SECRET, unlocked_by), claim)

    def wait_booted(
        self, machine: VirtualMachine, since: int = 0, *, may_ask: bool = False
    ) -> Version:
        """Wait through any reboots for a login, and return the running version."""
        wait_console(machine, LOGIN, since, may_ask=may_ask)
        try:
            booted = wait_booted(machine, since)
        except ScenarioError as error:
            self.context.check(False, error.message)
            self.context.log(output(machine, "journalctl -b -p warning -n 40 --no-pager"))
            booted = version(machine)
        output(machine, "systemctl stop update-engine.timer")
        return booted

    def reboot(
        self, machine: VirtualMachine, command: str = "systemctl reboot", *, may_ask: bool = False
    ) -> Version:
        """Run a command that reboots the machine, and return the version that boots."""
        mark = machine.console.mark()
        machine.ssh(f"sudo {command}", check=False)
        return self.wait_booted(machine, mark, may_ask=may_ask)

    def power_off(self, machine: VirtualMachine, *hidden: str) -> None:
        """Write markers, power off, and search the disk file for them and for `hidden`."""
        found = denials(machine)
        self.context.check(not found, "\n".join(["SELinux has denied nothing", *found]))
        key = output(machine, "strakectl encryption recovery-key")
        self.key_file.write_text(key)
        output(machine, f"echo {SECRET} >/var/marker; echo {_CONTROL} >/boot/marker; sync")
        self.context.check(machine.shutdown(), "the machine powers off")
        disk = machine.spec.disks[0].path
        self.context.check(
            contains(disk, _CONTROL), "a marker on the ESP is found in the disk file"
        )
        is_hidden = not any(contains(disk, text) for text in (SECRET, key, _HOST_KEY, *hidden))
        self.context.check(
            is_hidden, "the markers on STATE, the recovery key and the host key are not"
        )


def with_tpm(setup: UpdateSetup, name: str, config: Mapping[str, object]) -> UpdateSetup:
    """Return a copy of the setup with a TPM, and with a Butane config for the machine `name`."""
    path = setup.directory / f"{name}.bu"
    lines = (f"{key}: {json.dumps(value)}\n" for key, value in config.items())
    path.write_text("variant: fcos\nversion: 1.5.0\n" + "".join(lines))
    option = f"name=opt/org.strake/config,file={str(path).replace(',', ',,')}"
    return replace(setup, tpm=True, qemu_args=(*setup.qemu_args, "-fw_cfg", option))


def wait_console(
    machine: VirtualMachine, pattern: str, since: int = 0, *, may_ask: bool = False
) -> None:
    """Wait for a console message. Raises VmError if the boot can no longer get there."""
    fatal = _DEAD_ENDS if may_ask else (*_DEAD_ENDS, PROMPT)
    timeout = machine.spec.accel.scale_timeout(IDLE_TIMEOUT_S)
    wait_login(machine, since, idle_timeout=timeout, pattern=pattern, fatal=fatal)


def contains(disk: Path, text: str) -> bool:
    """Return whether a text appears anywhere in a disk file."""
    with disk.open("rb") as file, mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ) as data:
        return data.find(text.encode()) >= 0
