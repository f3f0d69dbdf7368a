"""The signs that several machines use one ID, as clones of one disk do.

One machine has one boot at a time, never returns to an earlier one, and is seldom renamed.

`MachineRecord.boots` is a JSON list of the boot IDs and aliases that a machine had before, each
with the time at which it ended: `[["3f9a", "web-1", 1798459200.0]]`. A client that sends no boot ID
is judged by its aliases alone.
"""

from __future__ import annotations

import json

from services.update_server.model import MachineRecord, Report

SUSPECTED_FOR = 86400
"""An ID counts as shared for this long after the last sign."""

_KEPT = 8
"""The most entries in `MachineRecord.boots`."""
_HOUR = 3600


def observe(machine: MachineRecord, report: Report, now: float) -> str:
    """Note a request's boot and alias in a machine's record. Return a sign of clones, or ""."""
    boot = report.boot_id or machine.boot_id
    alias = report.alias or machine.alias
    if (boot, alias) == (machine.boot_id, machine.alias):
        return ""
    earlier: list[tuple[str, str, float]] = json.loads(machine.boots or "[]")
    if boot != machine.boot_id:
        has_returned = any(old_boot == boot for old_boot, _, _ in earlier)
    else:
        has_returned = not boot and any(old_alias == alias for _, old_alias, _ in earlier)
    # At a machine's first request, there is no earlier boot or alias to remember.
    previous_identity = machine.boot_id if boot else machine.alias
    if previous_identity:
        earlier = [*earlier, (machine.boot_id, machine.alias, now)][-_KEPT:]
        machine.boots = json.dumps(earlier, separators=(",", ":"))
    machine.boot_id = boot
    recent = [(old_boot, name) for old_boot, name, ended in earlier if now - ended < _HOUR]
    return _sign(boot, alias, recent, has_returned=has_returned)


def _sign(boot: str, alias: str, recent: list[tuple[str, str]], *, has_returned: bool) -> str:
    """Describe a sign of clones, or return "". `recent` has the last hour's boots and aliases."""
    aliases = sorted({alias, *(name for _, name in recent)} - {""})
    boots = {boot, *(old_boot for old_boot, _ in recent)}
    named = f" ({', '.join(aliases)})" if len(aliases) > 1 else ""
    if has_returned:
        return f"requests alternate between machines{named}"
    # Renames within one or two boots can be one machine's, so the boot IDs must differ too, if the
    # client sends any.
    if len(aliases) > 2 and (len(boots) > 2 or not boot):
        return f"it had {len(aliases)} aliases within an hour{named}"
    if len(boots) > _KEPT:
        return f"it had more than {_KEPT} boot IDs within an hour{named}"
    return ""
