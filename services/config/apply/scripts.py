"""Plans the scripts of user data: which of them are due, and how a `#!` script is started.

A *marker* is the file that records which scripts of one name have run, and on which instance.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field

from services.config.apply import once
from services.config.apply.record import SCRIPT_FAILED
from services.config.apply.steps import Marker, Run, RunScript, Step, Write, WriteMarker
from services.config.desired import DesiredState, Frequency, Instance, Script
from services.config.machine import MachineView
from services.lib.systemd import systemctl

SCRIPT = "/run/strake/config/script"
UNIT_OPTIONS = (
    "--quiet",
    "--uid=root",
    "--property=Wants=systemd-resolved.service",
    "--property=After=systemd-resolved.service",
)
"""The options of systemd-run that all scripts share."""

_EPILOGUE = f"{SCRIPT}-ended"
_EPILOGUE_TEXT = f"""#!/bin/sh
[ "$SERVICE_RESULT" != success ] || exit 0
echo "the script failed ($EXIT_CODE $EXIT_STATUS): see journalctl -u user-script" >{SCRIPT_FAILED}
"""
"""A script may run for as long as the machine does, so its unit records the result."""


@dataclass(slots=True)
class ScriptPlan:
    """The cloud-init scripts that are due, and notes about those that are not run again."""

    steps: list[RunScript | WriteMarker] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)


def user_script(text: str) -> tuple[tuple[Step, ...], tuple[Run, ...]]:
    """Return the steps that install a `#!` script, and the commands that start it."""
    start = (
        "systemd-run",
        *UNIT_OPTIONS,
        "--unit=user-script",
        "--property=ExitType=cgroup",
        f"--property=ExecStopPost={_EPILOGUE}",
        SCRIPT,
    )
    return (
        (Write(_EPILOGUE, _EPILOGUE_TEXT.encode(), 0o700), Write(SCRIPT, text.encode(), 0o700)),
        (Run(systemctl.command("reset-failed", "user-script.*")), Run(start)),
    )


def failure_path(marker_path: str) -> str:
    """Return the file that keeps the failures of a once-only script for later boots."""
    return f"{marker_path}.failed"


def plan(desired: DesiredState, machine: MachineView, *, early: bool) -> ScriptPlan:
    """Plan the scripts that run before (`early`) or after the rest of the config."""
    result = ScriptPlan()
    scripts = [script for script in desired.scripts if script.early is early]
    for name in dict.fromkeys(script.name for script in scripts):
        group = [script for script in scripts if script.name == name]
        if group[0].frequency is Frequency.BOOT:
            result.steps += (RunScript(script, desired.instance.id) for script in group)
        else:
            result.steps += _once(group, desired.instance, machine, result.notes)
    return result


def _once(
    group: list[Script], instance: Instance, machine: MachineView, notes: list[str]
) -> Iterator[RunScript | WriteMarker]:
    """Yield the scripts of one name, unless they have run on this instance.

    As in cloud-init, an edit does not make them run again under the same instance ID. Without an
    ID, only the text tells a new script from one that has run.
    """
    name = group[0].name
    path = f"{once.DIRECTORY}/{name}"
    history = once.history(machine, path)
    hint = f"to run it, remove {path}, then reboot or apply the config again"
    entries = [once.Entry(instance.id, _fingerprint(script, instance)) for script in group]
    if instance.adopted and not history:
        notes.append(f"{name} was not run, because the machine was in use before: {hint}")
        # The note is stored like a failure, so that later boots show it too.
        yield WriteMarker(Marker(failure_path(path), f"{notes[-1]}\n".encode()))
        yield WriteMarker(once.marker(path, entries))
        return
    # This is True if no script of this name may run any more, not even a new or changed one.
    has_had_its_run = any(
        group[0].frequency is Frequency.MACHINE
        or not earlier.fingerprint  # the marker is damaged
        or (instance.id and earlier.instance_id == instance.id)
        for earlier in history
    )
    recorded = list(history)
    for script, entry in zip(group, entries, strict=True):
        if any(earlier.matches(entry) for earlier in history):
            if entry.instance_id and not has_had_its_run:
                # It ran while the instance ID was unknown. Record it under the present one.
                recorded = [entry if earlier.matches(entry) else earlier for earlier in recorded]
                yield WriteMarker(once.marker(path, recorded))
        elif has_had_its_run:
            notes.append(f"{name} is new or has changed, but runs only once: {hint}")
        else:
            recorded.append(entry)
            yield RunScript(script, instance.id, once.marker(path, recorded))
    runs_nothing = len(recorded) == len(history)
    if history and runs_nothing:
        notes += _earlier_failures(path, machine)


def _earlier_failures(marker_path: str, machine: MachineView) -> list[str]:
    if not machine.node(failure_path(marker_path)):
        return []
    failures = machine.content(failure_path(marker_path)).decode(errors="replace").splitlines()
    return [f"on an earlier run, {failure}" for failure in failures]


def _fingerprint(script: Script, instance: Instance) -> str:
    return once.fingerprint([script.program, *(item.text for item in script.commands)], instance)
