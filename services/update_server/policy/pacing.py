"""When a machine that may have a version can download it, and when it can reboot.

The group's time windows and limits decide. A machine that is updating is `BUSY`, and holds one of
the slots that those limits allow.
"""

from __future__ import annotations

from services.update_server.model import BUSY, Group, MachineRecord, Reason, Report, State
from services.update_server.policy import limits
from services.update_server.policy.group_state import GroupState
from services.update_server.policy.waits import Wait

QUEUED = limits.REASONS | {Reason.REBOOT_HELD}
"""The reasons of a machine that waits for others, or for an operator to allow its reboot."""
_SLOT_KEPT_FOR = 12 * 3600
"""How long a machine that puts off its reboot keeps its slot."""
_STAGED = frozenset({State.INSTALLED, State.DEFERRED, State.HELD})


def pace(
    state: GroupState, machine: MachineRecord, report: Report, version: str, now: float
) -> tuple[bool, Wait | None]:
    """Return whether a machine may have the package now, and what it waits for.

    (True, None)    it may install the package and reboot
    (True, wait)    it may install the package, but must not reboot yet
    (False, wait)   it must not download the package yet

    The limit per period applies to downloads and to reboots separately. A machine that already has
    a slot, or whose reboot has been counted, does not wait for the same limit again.
    """
    policy = state.group.policy
    usage = state.usage
    is_granted = machine.target == version
    staged = is_staged(machine, report, version)
    has_slot = is_granted and machine.state in BUSY
    # `machine.cleared` says that the server has allowed its reboot, and has counted that reboot.
    is_reboot_counted = is_granted and machine.cleared and (has_slot or staged)
    window_wait = limits.window_wait(policy, now)
    reboot_hold = window_wait
    if policy.hold_reboots:
        reboot_hold = Wait(
            Reason.REBOOT_HELD, "the group holds all reboots until an operator allows them"
        )
    needs_no_slot = has_slot or (staged and yields_slot(state.group, machine, report, now))
    slot_wait = None if needs_no_slot else limits.slot_wait(policy, usage, machine.zone)
    reboot_wait = None if is_reboot_counted else limits.period_wait(policy, usage.reboots)
    if staged or has_slot:
        return True, reboot_hold or slot_wait or reboot_wait
    if window_wait and not policy.download_early:
        return False, window_wait
    download_wait = slot_wait or limits.period_wait(policy, usage.downloads)
    if download_wait:
        return False, download_wait
    return True, reboot_hold or reboot_wait


def yields_slot(group: Group, machine: MachineRecord, report: Report, now: float) -> bool:
    """Return whether a machine has put off its reboot for so long that others get its slot.

    With `max_concurrent=1`, one machine that never reboots would block the group. After twelve
    hours in the state `DEFERRED`, it therefore loses its slot. It becomes `HELD` with the reason
    `MACHINE`, and stays so while it reports a `wait_reason` of its own. This is safe only with
    Strake's agent, which asks the server again before it reboots.
    """
    policy = group.policy
    limits_slots = policy.max_concurrent or policy.max_per_zone or policy.max_zones
    if not (limits_slots and report.is_from_agent and report.wait_reason):
        return False
    if machine.state is State.HELD:
        return machine.reason == Reason.MACHINE
    return machine.state is State.DEFERRED and now - machine.changed_at >= _SLOT_KEPT_FOR


def is_staged(machine: MachineRecord, report: Report, version: str) -> bool:
    """Return whether a machine has installed a version, and has not booted it yet."""
    # Strake's agent reports what it has staged. For other clients, the server infers that from the
    # state that their events have led to.
    if report.staged or report.is_from_agent:
        return report.staged == version
    return machine.state in _STAGED and machine.target == version
