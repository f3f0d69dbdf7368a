"""An emulated server with a mirrored system disk, whose disks can be pulled and replaced."""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from pathlib import Path

from services.lib.release.version import Version
from tests.harness.scenario import expect
from tests.harness.scenario.context import Context
from tests.harness.scenario.machines import UPDATE_TIMEOUT_S, UpdateSetup, wait_booted
from tests.harness.scenario.shell import expect_no_denials, output, retry
from tests.storage import metal_server
from tests.storage.encrypted_machine import wait_console
from tools.vm import VirtualMachine
from tools.vm.prompt import LOGIN

DISK_BYTES = 4 << 30
_ROWS = """
import sqlite3, sys
with sqlite3.connect("/var/rows.db") as database:
    # By default, a power cut right after a commit undoes it.
    database.execute("PRAGMA synchronous = EXTRA")
    database.execute("CREATE TABLE IF NOT EXISTS rows (number)")
    found = [number for number, in database.execute("SELECT number FROM rows ORDER BY 1")]
    database.executemany("INSERT INTO rows VALUES (?)", [(len(found) + n,) for n in range(100)])
print(len(found) if found == list(range(len(found))) else found)
"""
_ROWS_PER_CALL = 100
_IS_WHOLE = "grep -qx 0 /sys/block/$(ls /run/strake/mirror/array)/md/degraded"


def path_of(serial: str) -> str:
    """Return the name that the machine has for a disk."""
    return f"/dev/disk/by-id/nvme-QEMU_NVMe_Ctrl_{serial}"


@dataclass(frozen=True, slots=True)
class MirroredServer:
    """The server. Its disks, TPM and firmware variables are in the directory of `setup`."""

    context: Context
    setup: UpdateSetup
    name: str = "server"

    def disk(self, serial: str) -> Path:
        """Return the file of a disk."""
        return self.setup.directory / f"{serial}.raw"

    @contextmanager
    def powered(self, *serials: str) -> Iterator[VirtualMachine]:
        """Power on with these disks, and cut the power at the end. The firmware tries the first."""
        arguments = list(self.setup.qemu_args)
        for serial in serials:
            order = ",bootindex=0" if serial == serials[0] else ""
            sectors = "logical_block_size=4096,physical_block_size=4096"
            arguments += metal_server.drive(self.disk(serial), DISK_BYTES)
            arguments += ("-device", f"nvme,drive={serial},serial={serial},{sectors}{order}")
        with replace(self.setup, qemu_args=tuple(arguments)).machine(self.name) as machine:
            try:
                yield machine
            finally:
                with (self.setup.directory / f"{self.name}.log").open("a") as all_boots:
                    all_boots.write(f"{machine.console.text}\n")

    def wait_booted(self, machine: VirtualMachine, since: int = 0) -> Version:
        """Wait for a healthy boot, check that no confirmed row is lost, and store more."""
        wait_console(machine, LOGIN, since)
        booted = wait_booted(machine, since)
        self.context.log(f"{booted} has booted, with all {self.store_rows(machine)} rows")
        return booted

    def reboot(self, machine: VirtualMachine) -> Version:
        """Reboot, and go on as `wait_booted` does."""
        mark = machine.console.mark()
        machine.ssh("sudo systemctl reboot", check=False)
        return self.wait_booted(machine, mark)

    def store_rows(self, machine: VirtualMachine) -> int:
        """Check the rows that the machine has confirmed, and add some. Return how many it had."""
        ledger = self.setup.directory / f"{self.name}.rows"
        confirmed = int(ledger.read_text()) if ledger.exists() else 0
        found = output(machine, "python3 -", _ROWS)
        expect(found == str(confirmed), f"{confirmed} rows were confirmed, but there are {found}")
        ledger.write_text(str(confirmed + _ROWS_PER_CALL))
        return confirmed

    def problems(self, machine: VirtualMachine) -> str:
        """Return what `strakectl health` says about the mirror."""
        report = json.loads(output(machine, "strakectl health --json || true"))
        found = [problem for problem in report["problems"] if problem["kind"] == "mirror-degraded"]
        return "; ".join(problem["message"] for problem in found)

    def wait_until_whole(self, machine: VirtualMachine) -> None:
        """Wait for the end of a rebuild, and check that nothing is wrong then."""
        retry(machine, _IS_WHOLE, UPDATE_TIMEOUT_S, interval=5)
        self.context.check(not self.problems(machine), "the mirror is whole")
        expect_no_denials(machine)
