"""Finds the system's units that should run, but do not. Users' units are checked elsewhere.

An enabled unit that is down is no problem if the owner has stopped it. Only the journal shows who
has stopped a unit, and only root can read all of the journal. So the work has three parts:

    collect_unprivileged   finds the problems that any user can see, such as a failed unit
    has_down_units         tells any user whether `collect` is worth asking root for
    collect                runs as root, and reports the units that are down
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path

from services.health import enabled_units, quadlets, system, unit_history, unit_links
from services.health.service_manager import ServiceManager
from services.lib.machine.problems import Problem

_CONFIG_SERVICES = ("strake-config", "strake-cluster-config", "strake-cluster-config-start")
_INTENT = "run/strake/config/intent.json"
"""What this boot's config has asked for. Its key `stopped` lists the units that it stops."""


def is_booted(root: Path) -> bool:
    """Return whether systemd runs, as sd_booted(3) does."""
    return (root / "run/systemd/system").exists()


def collect_unprivileged(root: Path, manager: ServiceManager) -> Iterator[Problem]:
    """Yield the units that fail, wait or cannot be triggered. Raises StrakeError."""
    if not is_booted(root):
        return
    yield from system.failing(manager, set(system.started_long_ago(root)))
    # `wanted` has the enabled units that are inactive. `triggers` has the owner's active timers,
    # path units and sockets.
    wanted = unit_links.wanted(root, manager)
    triggers = unit_links.own_triggers(root, manager)
    if wanted or triggers:  # Otherwise `enabled_units`, which is imported lazily, is not loaded.
        yield from enabled_units.waiting(wanted, manager)
        yield from enabled_units.blocked_jobs(triggers, manager)
    yield from quadlets.of_system(root)


def has_down_units(root: Path, manager: ServiceManager) -> bool:
    """Return whether an enabled unit is down, or a stop has failed. Raises StrakeError."""
    if system.failed_while_stopping(manager):
        return True
    wanted = unit_links.wanted(root, manager)
    return bool(wanted and enabled_units.down(wanted, manager))


def collect(root: Path, manager: ServiceManager) -> Iterator[Problem]:
    """Yield the enabled units that are down, unless the owner has stopped them."""
    yield from enabled_units.failed_stops(manager)
    wanted = unit_links.wanted(root, manager) - _stopped_by_config(root)
    if not (names := enabled_units.down(wanted, manager)):
        return
    events = unit_history.read(enabled_units.history_units(names, manager))
    # systemd did not start these units at boot, to break an ordering cycle.
    in_cycles = unit_links.left_out_of_cycles(root)
    is_provisioning = any(
        unit.sub in ("start", "running")
        for name in _CONFIG_SERVICES
        if (unit := manager.listed.get(f"{name}.service"))
    )
    for problem in enabled_units.judge(names, manager, events, in_cycles):
        # While a config is being applied, it starts its units one after another. A mere warning,
        # such as "has not been started", may then be about a unit that still gets its turn.
        if problem.severity == "critical" or not is_provisioning:
            yield problem


def _stopped_by_config(root: Path) -> set[str]:
    """Return the units that a cloud-config turns off by stopping them at each boot.

    Such a unit may never have run, and then the journal does not show that it was stopped.
    """
    try:
        return set(json.loads((root / _INTENT).read_bytes())["stopped"])
    except (FileNotFoundError, ValueError, LookupError):
        return set()
