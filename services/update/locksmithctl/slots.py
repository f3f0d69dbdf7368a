"""The commands that change the lock: `lock`, `unlock` and `set-max`."""

from __future__ import annotations

import os
import re
import socket
from dataclasses import replace

from services.lib.systemd import machine_id
from services.update.locksmith import http_reads, notices, reboot_record
from services.update.locksmith.fleet_lock import FleetLock
from services.update.locksmith.semaphore import Holder
from services.update.locksmithctl import target_lock
from services.update.locksmithctl.flags import CommandError, Invocation
from services.update.locksmithctl.output import Result
from services.update.machine.boot import utc_now

BY_HAND = "locked by hand"


def lock(call: Invocation) -> Result:
    """Take a slot by hand. No machine reboots under it or releases it."""
    target = target_lock.choose(call)
    machine = _named_machine(call)
    if isinstance(target, FleetLock):
        machine = call.arguments[0] if call.arguments else target.client
        replace(target, client=machine).pre_reboot()
    else:
        http_reads.check_free(target_lock.warn_if_separate(target, target.read()))
        hostname = socket.gethostname()
        is_own = not call.arguments or (target_lock.on_machine() and machine == machine_id.read())
        state = BY_HAND if is_own else f"{BY_HAND} from {hostname}"
        holder = Holder(
            machine, hostname if is_own else "", utc_now(), state, token=os.urandom(16).hex()
        )
        target.lock(holder)
    return {"group": target.group, "locked": machine}, ""


def unlock(call: Invocation) -> Result:
    """Release a slot."""
    target = target_lock.choose(call)
    machine = _named_machine(call)
    if isinstance(target, FleetLock):
        machine = call.arguments[0] if call.arguments else target.client
        target = replace(target, client=machine)
        target.steady_state()
        _forget(target)
    else:
        target_lock.warn_if_separate(target, target.read())
        target.unlock(machine)
    return {"group": target.group, "unlocked": machine}, ""


def set_max(call: Invocation) -> Result:
    """Set the number of slots."""
    if len(call.arguments) != 1:
        raise CommandError("New maximum value must be set.")
    if not re.fullmatch(r"\+?[0-9]{1,9}", call.arguments[0]):
        raise CommandError(f"Invalid maximum value: {call.arguments[0]}")
    target = target_lock.semaphore(call)
    new = int(call.arguments[0])
    target_lock.warn_if_separate(target, target.read())
    old = target.set_maximum(new)
    return {"group": target.group, "old_max": old, "max": new}, f"Old-Max: {old}\nMax: {new}"


def _named_machine(call: Invocation) -> str:
    if not call.arguments:
        return machine_id.read()
    if not call.arguments[0].strip():
        raise CommandError("The machine ID is empty.")
    return call.arguments[0]


def _forget(released: FleetLock) -> None:
    """Drop a released slot from the reboot record.

    A FleetLock server cannot be asked whether a slot is held, so the machine would otherwise go on
    reporting that it holds the lock.
    """
    if os.geteuid() != 0:
        return
    with reboot_record.exclusive(wait=True):
        current = reboot_record.load()
        if current is not None and current.lock == released:
            reboot_record.save(replace(current, lock=None, earlier=None))
            notices.clear(notices.HOLDING)
