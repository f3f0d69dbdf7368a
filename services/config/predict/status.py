"""Examines a provisioned machine: whether the config's users can log in and its units run.

`strakectl config status` shows the results. Provisioning also prints `lockouts` on the console,
because a user who cannot log in cannot run that command.
"""

from __future__ import annotations

import json
import re
import time
from collections.abc import Iterator, Mapping
from contextlib import suppress
from pathlib import Path

from services.config.apply import quadlets
from services.config.desired import Level
from services.config.notice import Notice
from services.config.predict import intent, units
from services.config.predict.review import review
from services.config.predict.setup import ProvisionedMachine
from services.config.predict.simulation import LowerLayer, Simulation
from services.config.predict.unit_files import is_valid_name
from services.lib import proc
from services.lib.systemd import systemctl
from services.lib.text.plural import counted
from services.lib.text.redaction import redact

_NOT_STARTED = "units-not-started"
"""The kind of problem that `strakectl health` has for an enabled unit that does not run."""
_PROPERTIES = (
    "Id,LoadState,ActiveState,SubState,Result,NRestarts,RestartUSec,ExecMainCode,ExecMainStatus,"
    "ExecMainStartTimestampMonotonic"
)
_TIMEOUT_S = 20
_SETTLED_S = 30
"""A restarted unit that has run for this long counts as recovered."""
_MAX_UNITS = 500


def current(machine: LowerLayer, root: Path = Path("/")) -> ProvisionedMachine:
    """Return the machine with the configs that are in effect on it."""
    return ProvisionedMachine(Simulation(machine), intent.load(root))


def warnings(setup: ProvisionedMachine) -> list[Notice]:
    """Return the settings of the configs that do not work on the machine as it is now."""
    return review(setup) if setup.intent != intent.Intent() else []


def lockouts(machine: LowerLayer, root: Path = Path("/")) -> list[str]:
    """Return what keeps users from logging in, for the console."""
    try:
        setup = current(machine, root)
        notices = review(setup, access_only=True) if setup.intent != intent.Intent() else []
    # Advice must never keep the units of the config from starting.
    except Exception as error:  # noqa: BLE001
        return [f"warning: cannot check whether users can log in: {error!r}"]
    return [str(notice) for notice in notices if notice.level is Level.WARNING]


def failing_units(setup: ProvisionedMachine) -> dict[str, str]:
    """Return a description of each unit of the configs that has failed, loops or was skipped."""
    names = _watched(setup)
    try:
        states = systemctl.show(names, [_PROPERTIES], _TIMEOUT_S)
    except proc.ProgramError:
        return {}
    failing: dict[str, str] = {}
    inactive = []
    for name, state in states.items():
        if problem := unit_problem(state, time.monotonic()):
            failing.setdefault(state["Id"], f"{name} {problem}{_last_output(state['Id'])}")
        elif state.get("ActiveState") == "inactive" and state.get("LoadState") == "loaded":
            inactive.append(state["Id"])
    if inactive:
        failing |= {name: why for name, why in _not_started().items() if name in inactive}
    return failing


def _not_started() -> dict[str, str]:
    """Return why each enabled unit has not started, by its name.

    An inactive unit is often fine, as when a job has finished. `strakectl health` tells these cases
    apart, so this reads its report.
    """
    try:
        answer = proc.run(("strakectl", "health", "--json"), check=False, timeout=3 * _TIMEOUT_S)
        problems = json.loads(answer.text)["problems"]
    except (proc.ProgramError, ValueError):
        return {}
    return {
        problem["subject"]: f"not started: {problem['message'].removeprefix('the unit ')}"
        for problem in problems
        if problem["kind"] == _NOT_STARTED
    }


def unit_problem(state: Mapping[str, str], now: float) -> str:
    """Describe a unit's trouble from the output of `systemctl show`, or return "".

    `now` is the monotonic time in seconds. A unit "keeps restarting" in three cases:

    - It is waiting for an automatic restart. That is no problem if the unit has exited successfully
      and `RestartSec=` is a minute or more, as for a job that is meant to run every five minutes.
    - It is starting, and has been restarted before.
    - It has been restarted at least twice, and has been running for less than `_SETTLED_S`.
    """
    restarts = int(state.get("NRestarts") or 0)
    cause = state.get("Result", "")
    if cause in ("exit-code", "success"):
        cause = f"exit status {state.get('ExecMainStatus')}"
    if state.get("LoadState") in ("bad-setting", "error"):
        return "has an invalid unit file"
    if state.get("ActiveState") == "failed":
        # The status is that of the main process. If it is 0, another command of the unit failed.
        return f"has failed ({cause.replace('exit status 0', 'a command failed')})"
    count = f"{counted(restarts, 'restart')} so far"
    if state.get("SubState", "").startswith("auto-restart"):
        is_periodic = state.get("Result") == "success" and re.search(
            r"min|[hdw]", state.get("RestartUSec", "")
        )
        return "" if is_periodic else f"keeps restarting ({cause}, {count})"
    age = now - int(state.get("ExecMainStartTimestampMonotonic") or 0) / 1e6
    is_starting = state.get("ActiveState") == "activating"
    is_unsettled = state.get("ActiveState") == "active" and age < _SETTLED_S and restarts > 1
    return f"keeps restarting ({count})" if restarts and (is_starting or is_unsettled) else ""


def _watched(setup: ProvisionedMachine) -> list[str]:
    """Return the units that the configs enable, start or have files for, but do not stop."""

    def names() -> Iterator[str]:
        yield from (*setup.intent.enabled, *setup.intent.started)
        yield from (file.unit for file in units.own_files(setup))
        yield from (quadlets.unit_name(path, text) for path, text in setup.texts.items())
        yield from (p.rpartition("/")[2] for p in setup.intent.paths if ".wants/" in p)

    stopped = set(setup.intent.stopped)
    usable = (n for n in names() if is_valid_name(n) and "@." not in n and n not in stopped)
    return list(dict.fromkeys(usable))[:_MAX_UNITS]


def _last_output(unit: str) -> str:
    """Return the end of the unit's own output, and the command that shows all of it."""
    options = ("--boot", "--quiet", "--lines=2", "--output=cat")
    lines: list[str] = []
    with suppress(proc.ProgramError):
        argv = ("journalctl", *options, f"_SYSTEMD_UNIT={unit}")
        lines = proc.run(argv, check=False, timeout=_TIMEOUT_S).text.splitlines()
    words = "; ".join(redact(line.strip())[:200] for line in dict.fromkeys(lines))
    quoted = f": {words}" if words else ""
    return f"{quoted}; see `journalctl -b -u {unit}`"
