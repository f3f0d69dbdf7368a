"""Run systemctl(1). Unless they say otherwise, the functions raise `proc.ProgramError`.

The functions named `command` only build a command line, for callers that put it into a plan, or
that run it in their own way.
"""

from __future__ import annotations

import subprocess
from collections.abc import Iterable, Sequence

from services.lib import proc

_QUERY_TIMEOUT_S = 120
"""Longer than systemctl's own timeout for a reply, whose error says more."""


def command(*words: str) -> tuple[str, ...]:
    """Return the command line with these arguments."""
    return ("systemctl", *words)


def unit_command(verb: str, *units: str, wait: bool = True) -> tuple[str, ...]:
    """Return the command line that applies a verb to units, whose names may begin with a dash."""
    flags = () if wait else ("--no-block",)
    return command(*flags, verb, "--", *units)


def show_command(units: Sequence[str], properties: Iterable[str]) -> tuple[str, ...]:
    """Return the command line whose output `parse_show` reads."""
    return command("show", f"--property={','.join(properties)}", "--", *units)


def run(*words: str, check: bool = True, timeout: float | None = None) -> proc.Completed:
    """Run systemctl. By default there is no timeout, because systemd limits each job."""
    return proc.run(command(*words), check=check, timeout=timeout)


async def run_async(*words: str, with_stderr: bool = False) -> tuple[int, bytes]:
    """Return systemctl's exit status and output. Raises OSError if it cannot be started.

    Cancellation kills systemctl. A job that it has queued continues.
    """
    from services.lib.runtime import (
        tasks,  # asyncio is slow to import, and most callers do not need it.
    )

    stderr = subprocess.STDOUT if with_stderr else subprocess.DEVNULL
    done = await tasks.run_process(command(*words), stderr=stderr)
    return done.returncode, done.stdout


def show(
    units: Sequence[str], properties: Iterable[str], timeout: float = _QUERY_TIMEOUT_S
) -> dict[str, dict[str, str]]:
    """Return properties by unit. The result is empty in a chroot, where systemctl does nothing.

    The values of a property that is printed several times, such as EnvironmentFiles, are joined
    with newlines.
    """
    if not units:
        return {}
    shown = run(*show_command(units, properties)[1:], timeout=timeout)
    return parse_show(units, shown.text)


def parse_show(units: Sequence[str], output: str) -> dict[str, dict[str, str]]:
    """Parse what `systemctl show` has printed for `units`."""
    if not output.strip():
        return {}
    blocks = output.strip("\n").split("\n\n")
    if len(blocks) != len(units):
        raise proc.ProgramError(f"systemctl show describes {len(blocks)} of {len(units)} units")
    found: dict[str, dict[str, str]] = {}
    for unit, block in zip(units, blocks, strict=True):
        values = found[unit] = {}
        for line in block.split("\n"):
            key, _, text = line.partition("=")
            values[key] = f"{values[key]}\n{text}" if key in values else text
    return found


def value(unit: str, name: str, *, check: bool = True) -> str:
    """Return one property of a unit. Without `check`, a failure gives an empty string."""
    words = ("show", "--value", f"--property={name}", "--", unit)
    return run(*words, check=check, timeout=_QUERY_TIMEOUT_S).text.strip()


def is_active(unit: str) -> bool:
    """Return whether a unit is active. It is not if systemd does not answer."""
    return run("is-active", "--quiet", unit, check=False, timeout=_QUERY_TIMEOUT_S).returncode == 0


def is_stopping() -> bool:
    """Return whether the machine is shutting down."""
    state = run("is-system-running", check=False, timeout=_QUERY_TIMEOUT_S)
    return state.text.strip() == "stopping"
