"""Reading and changing the limits of one service or container."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from contextlib import suppress
from typing import cast

from services.console.containers import cgroups, podman
from services.console.containers.cgroups import Usage
from services.console.containers.inventory import Workload
from services.console.containers.limits import MIB, LimitError, Limits
from services.lib.systemd import manager, systemctl
from services.lib.text.sizes import nearest_mebibytes

_INFINITY = 2**64 - 1
_TIMEOUT_S = 120
_LEAST_MEMORY = {"podman": 6 * MIB, "unit": 32 * MIB}
"""A unit's limit also covers the podman process that starts the container."""


def stored(entry: Workload) -> Limits:
    """Return the limits that are stored for an entry. Raises StrakeError."""
    if _place(entry) == "unit":
        return asyncio.run(_unit_limits(entry.key))
    return podman.limits(str(entry.container))


def apply(entry: Workload, wanted: Limits, *, force: bool) -> list[str]:
    """Store limits and apply them at once. Return warnings. Raises StrakeError."""
    running_usage = _usage(entry)
    check(entry, wanted, running_usage, force=force)
    if _place(entry) == "unit":
        _set_properties(entry.key, wanted)
        # gear's container runs in a scope of its own, which gets the unit's limits only at a start.
        if running_usage and entry.cgroup != entry.key:
            _set_properties(str(entry.cgroup), wanted, "--runtime")
    else:
        _require_controllers(wanted)
        _update_container(str(entry.container), wanted)
        removes_cpu_limit = "cpus" in wanted and wanted["cpus"] is None
        if running_usage and removes_cpu_limit:  # crun leaves the quota of the scope in place.
            _set_properties(str(entry.cgroup), {"cpus": None}, "--runtime")
    # For a stopped container, podman shows the limits of its last run, and not the stored ones.
    can_be_read = _place(entry) == "unit" or entry.state != "stopped"
    if can_be_read and not _includes(stored(entry), wanted):
        raise LimitError(f"the limits of {entry.name} were not stored")
    return list(warnings(entry, wanted, _usage(entry)))


def check(entry: Workload, wanted: Limits, usage: Usage | None, *, force: bool) -> None:
    """Raise LimitError if a memory limit would keep the container from running."""
    if (size := wanted.get("memory")) is None:
        return
    if size < (least := _LEAST_MEMORY[_place(entry)]):
        raise LimitError(
            f"{entry.name} cannot start with less than {nearest_mebibytes(least)} of memory",
            "choose a higher limit, or leave the field empty for none",
        )
    if not force and usage and usage.memory and size < usage.memory:
        raise LimitError(
            f"{entry.name} uses {nearest_mebibytes(usage.memory)} now, so a limit of "
            f"{nearest_mebibytes(size)} may kill its processes",
            "choose a higher limit, or allow a limit below the current use",
        )


def warnings(entry: Workload, wanted: Limits, usage: Usage | None) -> Iterator[str]:
    """Yield the reasons why the stored limits are not the ones that count."""
    enforced = usage is None or _includes(usage.limits, wanted)
    if entry.lasting and entry.quadlet and entry.quadlet.sets_limits:
        yield f"{entry.quadlet.source} also passes limits to podman. The lower ones apply."
    elif not enforced:
        yield "The limits are stored, but the kernel does not enforce them now."
    if usage and usage.slice_memory and (wanted.get("memory") or 0) > usage.slice_memory:
        shared = nearest_mebibytes(usage.slice_memory)
        yield f"All containers in {usage.slice} together get only {shared}."
    if not entry.lasting:
        yield "The container is removed when it stops, and these limits with it."


def _includes(actual: Limits, wanted: Limits) -> bool:
    """Return whether every wanted limit has the same value in `actual`."""
    return wanted.items() <= actual.items()


def _require_controllers(wanted: Limits) -> None:
    """Raise LimitError if podman would store a value with which the container cannot start."""
    available = (cgroups.ROOT / "cgroup.controllers").read_text().split()
    for limit, controller in (("memory", "memory"), ("cpus", "cpu")):
        if limit in wanted and controller not in available:
            raise LimitError(f"this machine's kernel has no {controller} controller for containers")


def _place(entry: Workload) -> str:
    """Return where the limits are stored, "unit" or "podman". Raises LimitError if nowhere."""
    if entry.limits_in is None:
        raise LimitError(
            f"{entry.unit} runs its container outside the unit's cgroup",
            "remove CgroupsMode= or --cgroups from its Quadlet file",
        )
    return entry.limits_in


def _usage(entry: Workload) -> Usage | None:
    return cgroups.usage(cgroups.find_units(cgroups.ROOT).get(entry.cgroup or ""))


def _update_container(container: str, wanted: Limits) -> None:
    """Set limits, and restore the old ones on failure: podman stores even those that fail."""
    before = podman.limits(container)
    try:
        podman.update(container, wanted)
    except podman.PodmanError:
        with suppress(podman.PodmanError):
            podman.update(container, cast(Limits, {k: v for k, v in before.items() if k in wanted}))
        raise


def _set_properties(unit: str, wanted: Limits, *options: str) -> None:
    settings = []
    if "memory" in wanted:
        settings.append(f"MemoryMax={wanted['memory'] or 'infinity'}")
    if "cpus" in wanted:
        cpus = wanted["cpus"]
        settings.append(f"CPUQuota={cpus:.0%}" if cpus else "CPUQuota=")
    systemctl.run("set-property", *options, "--", unit, *settings, timeout=_TIMEOUT_S)


async def _unit_limits(unit: str) -> Limits:
    async with manager.connected() as systemd:
        memory = await systemd.get(unit, "MemoryMax", "Service")
        quota = await systemd.get(unit, "CPUQuotaPerSecUSec", "Service")
    return {
        "memory": None if memory == _INFINITY else memory,
        "cpus": None if quota == _INFINITY else round(quota / 1e6, 2),
    }
