"""The commands that reboot: `reboot` and `send-need-reboot`."""

from __future__ import annotations

import contextlib
import os
import signal
import socket
import sys
from collections.abc import Iterator

from services.lib.errors import StrakeError
from services.lib.systemd import machine_id, systemctl
from services.update import settings
from services.update.agent import hooks, reboot_schedule
from services.update.locksmith import discovery, locks, preparation, reboot_record
from services.update.locksmith.errors import LockError
from services.update.locksmith.etcd_lock import EtcdLock
from services.update.locksmith.locks import Lock
from services.update.locksmithctl import target_lock
from services.update.locksmithctl.flags import CommandError, Invocation
from services.update.locksmithctl.output import Result
from services.update.locksmithctl.slots import BY_HAND, lock, unlock
from services.update.machine import boot
from services.update.machine import status as agent_status
from services.update.machine.boot import boot_id


def reboot_now(call: Invocation) -> Result:
    """Take the lock and reboot, whatever the strategy and the window are."""
    if os.geteuid() != 0:
        raise CommandError("Must be root to initiate reboot.")
    if not target_lock.on_machine():
        return _reboot_other_host(call)
    for signal_number in (signal.SIGHUP, signal.SIGTERM):  # They release the lock, as Ctrl-C does.
        signal.signal(signal_number, signal.default_int_handler)
    config = settings.load()
    etcd = discovery.discover(config.values)
    target = target_lock.choose(call, own_group=True)
    lock_to_take: Lock | None = target
    if isinstance(target, EtcdLock):
        is_configured = call.connection.endpoints or etcd.cluster or locks.choose(config, etcd)
        if not is_configured and not target.connection.is_listening():
            print("etcd is neither configured nor running, so no lock is taken", file=sys.stderr)
            lock_to_take = None
        elif _is_held_by_hand(target):
            print("The lock was taken by hand, and stays held until unlock", file=sys.stderr)
            lock_to_take = None
    pending = reboot_schedule.pending_reboot(agent_status.load())
    version = pending.version if pending else ""
    # A drain hook may stop a program that inhibits the shutdown, so with hooks it is too early to
    # tell. `prepared.reboot` checks in any case.
    if not any(hooks.hooks(hooks.DRAIN)):
        preparation.check_inhibitors(LockError)
    with (
        _taking_over(),
        contextlib.redirect_stdout(sys.stderr),  # stdout is for the result.
        preparation.preparing(lock_to_take, etcd, boot.running(), version, boot_id()) as prepared,
    ):
        prepared.drain()
        hooks.drain(hooks.DRAIN)
        prepared.confirm()
        prepared.reboot()
    return {"group": target.group, "rebooting": True}, ""


def send_need_reboot(call: Invocation) -> Result:
    """Start the sequence that follows an update."""
    if not target_lock.on_machine():
        raise CommandError("send-need-reboot needs the update agent, which this host does not have")
    if os.geteuid() != 0:
        raise CommandError("Must be root to request a reboot.")
    requested = reboot_schedule.request()
    if not requested:
        print(
            "Automatic reboots are off, so nothing happens: see strakectl status", file=sys.stderr
        )
    return {"requested": requested}, ""


def _is_held_by_hand(target: EtcdLock) -> bool:
    mine = (machine_id.read(), socket.gethostname(), BY_HAND)
    return any(
        (holder.machine, holder.hostname, holder.state) == mine
        for holder in target.read().holders(target.group)
    )


@contextlib.contextmanager
def _taking_over() -> Iterator[None]:
    """Get exclusive use of the reboot record.

    An automatic reboot that is using it, for example while it warns users, is stopped. It is
    started again if the block fails.
    """
    with reboot_record.exclusive(wait=False) as alone:
        if alone:
            yield
            return
    systemctl.run("stop", reboot_schedule.SERVICE)
    try:
        with reboot_record.exclusive(wait=True):
            yield
    except BaseException:
        systemctl.run("start", "--no-block", reboot_schedule.SERVICE, check=False)
        raise


def _reboot_other_host(call: Invocation) -> Result:
    """Lock and reboot as locksmith does. Nothing on this host releases the lock afterwards."""
    lock(call)
    try:
        systemctl.run("reboot")
    except StrakeError:
        unlock(call)
        raise
    print("After the reboot, release the lock with: locksmithctl unlock", file=sys.stderr)
    return {"group": call.group or "", "rebooting": True}, ""
