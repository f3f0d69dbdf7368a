"""An encrypted machine with a data disk and a database gets a full disk, and then a new TPM.

The database is SQLite in a container. It logs whether it has found its file, or had to create it.
It must never create a second one because its data disk is locked.

This is one part of the scenario in `encryption`. STATE is the machine's writable partition. `host`
starts the virtual machine, and keeps its disks, its TPM and its recovery key between boots.
"""

import json
import shutil
from collections.abc import Callable
from dataclasses import replace

from services.lib.release.version import Version
from tests.harness.scenario.machines import update
from tests.harness.scenario.shell import fail, output, retry, succeed
from tests.storage.encrypted_machine import PROMPT, EncryptedMachine, wait_console
from tools.vm import VirtualMachine, tpm
from tools.vm.prompt import LOGIN

_DISK = "/dev/disk/by-id/virtio-data"
_DATA = "/var/mnt/data"
_DISK_BYTES = 256 << 20
_RUN = "podman run --network none -v /usr:/usr:ro"
_IMAGE = "tar -C / -c bin lib lib64 | podman import - localhost/base"
"""The programs come from the host's /usr."""
_DATABASE = """
import os, signal, sqlite3
print("found" if os.path.exists("/data/db") else "created", "the database", flush=True)
with sqlite3.connect("/data/db") as database:
    database.execute("CREATE TABLE IF NOT EXISTS starts (time)")
    database.execute("INSERT INTO starts VALUES (datetime())")
signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
signal.pause()
"""
_UNIT = f"""
[Container]
Image=localhost/base
Network=none
Volume=/usr:/usr:ro
Volume=/etc/database.py:/database.py:ro
Volume={_DATA}:/data
Exec=/usr/bin/python3 /database.py
[Service]
TimeoutStartSec=10min
[Install]
WantedBy=multi-user.target
"""
_FILL = "fallocate -l $(($(stat -f -c '%a * %S' /) - 4000000)) /big; cat /dev/zero >/log"
"""Allocates all free space but 4 MB at once, and then writes until the disk is full."""
_LOG = "journalctl --sync; journalctl --output=cat --unit=database"
_TIMEOUT_S = 900


def with_data_disk(host: EncryptedMachine) -> EncryptedMachine:
    """Return a machine of its own, with a blank second disk."""
    return replace(host, name="database", setup=host.setup.with_disk("data", _DISK_BYTES))


def run(host: EncryptedMachine, newer: Version, prepare: Callable[[VirtualMachine], None]) -> None:
    """Fill the disk, clean up and update. Then replace the TPM, and get every volume back."""
    host = with_data_disk(host)
    with host.machine(fresh=True) as machine:
        host.wait_booted(machine)
        prepare(machine)
        disk_key = install(host, machine)
        fill_and_clean_up(host, machine)
        update_and_check(host, machine, newer)
        host.power_off(machine)
    shutil.rmtree(host.directory / tpm.STATE)
    with host.machine() as machine:
        recover(host, machine, disk_key)
        host.reboot(machine)
        check_unattended(host, machine)
        host.power_off(machine)


def install(host: EncryptedMachine, machine: VirtualMachine) -> str:
    """Format the disk and start the database. Return the disk's recovery key."""
    host.key_file.write_text(output(machine, "strakectl encryption recovery-key"))
    command = f"strakectl disk format {_DISK} --mount {_DATA} --encrypt tpm --yes --json"
    key = str(json.loads(output(machine, command))["key"])
    succeed(machine, f"{_IMAGE}; cat >/etc/database.py", _DATABASE)
    quadlet = "mkdir -p /etc/containers/systemd; cat >/etc/containers/systemd/database.container"
    succeed(machine, f"{quadlet}; systemctl daemon-reload; systemctl start database", _UNIT)
    _await_database(machine, "created")
    host.context.check(not _problems(machine), "a new machine with a database has no problem")
    return key


def fill_and_clean_up(host: EncryptedMachine, machine: VirtualMachine) -> None:
    """Fill STATE from inside a container, and remove that container."""
    script = f'{_RUN} --name hog localhost/base sh -c "$(cat)"'
    fail(machine, script, _FILL, reason="No space left")
    greeting = machine.ssh("bash -lic true", check=False).text
    host.context.log(greeting)
    is_told = "is full" in greeting and "podman rm" in greeting
    host.context.check(is_told, "the next login says that STATE is full, and what to do")
    host.context.check("disk-full" in _problems(machine), "so does `strakectl health`")
    succeed(machine, "podman rm hog")
    host.context.check(not _problems(machine), "after `podman rm`, there is no problem")


def update_and_check(host: EncryptedMachine, machine: VirtualMachine, newer: Version) -> None:
    """Update, and find the database running again."""
    update(machine, newer)
    host.context.check(host.reboot(machine) == newer, "the machine updates")
    _await_database(machine, "found")


def recover(host: EncryptedMachine, machine: VirtualMachine, disk_key: str) -> None:
    """Follow the manual on a machine that has just been powered on with a new TPM."""
    check = host.context.check
    wait_console(machine, PROMPT, may_ask=True)
    machine.console.write(f"{host.key_file.read_text()}\r".encode())
    wait_console(machine, LOGIN, may_ask=True)
    machine.wait_ssh()
    machine.ssh("systemctl is-system-running --wait", check=False, timeout=_TIMEOUT_S)
    found = _problems(machine)
    check({"volume-locked", "not-mounted"} <= found.keys(), "the data disk is reported as locked")
    check("inactive" in output(machine, "systemctl is-active database || :"), "the database waits")
    fail(machine, f"touch {_DATA}/file", reason="not permitted")
    fail(machine, f"{_RUN} --rm -v {_DATA}:/data localhost/base true", reason="not mounted")
    is_empty = not output(machine, f"ls -A {_DATA}")
    check(is_empty, "neither root nor a container can write to the locked disk's mount point")

    name = found["volume-locked"]
    said = succeed(machine, "strakectl encryption bind")
    check(f"encryption bind {name}" in said, "`strakectl encryption bind` names the data disk")
    fail(machine, f"strakectl encryption bind {name}", "wrong\n", reason="does not unlock")
    host.context.log(succeed(machine, f"strakectl encryption bind {name}", f"{disk_key}\n"))
    succeed(machine, "systemctl start database")
    _await_database(machine, "found")
    check(not _problems(machine), "with the disk's recovery key, everything is back")


def check_unattended(host: EncryptedMachine, machine: VirtualMachine) -> None:
    """Check the first boot after the recovery."""
    host.check_intact(machine, "the new TPM unlocks STATE")
    _await_database(machine, "found")
    times = output(machine, _LOG).count("created the database")
    host.context.check(times == 1, "the database has never started on an empty directory again")


def _await_database(machine: VirtualMachine, verb: str) -> None:
    retry(machine, f"{_LOG} --boot | grep '{verb} the database'", _TIMEOUT_S, interval=2)


def _problems(machine: VirtualMachine) -> dict[str, str]:
    """Return the subject of each kind of problem. Checks for updates are not the topic here."""
    listed = json.loads(output(machine, "strakectl health --json || :"))["problems"]
    return {
        problem["kind"]: problem["subject"]
        for problem in listed
        if problem["kind"] != "update-failed"
    }
