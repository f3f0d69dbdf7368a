"""Runs a cloud-init script as a transient unit, and finds out which of its commands failed.

As in cloud-init, the entries of `runcmd` share one shell, and a failure does not stop the next
entry. cloud-init sees only the exit status of the last entry. Here, every entry reports its own.
"""

from __future__ import annotations

import re
import shlex
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path

from services.config.apply.scripts import UNIT_OPTIONS
from services.config.apply.steps import RunScript
from services.config.desired import Command
from services.lib import files
from services.lib.proc import ProgramError
from services.lib.systemd import systemctl

DIRECTORY = "run/strake/config"

_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin:/opt/bin"
_PROGRAM = re.compile(r"\s*'?([\w./-]{1,60})'?(?:\s|$)")
_LAUNCHER = """#!/bin/sh
{script}
status=$?
echo "end $status" >>{results}
! grep -qv ' 0$' {results}
"""
"""Records the script's own exit status, and fails the unit if anything has failed."""
_RECORD = '_record() {{ set -- "$1" "$?"; echo "$1 $2" >>{results}; return "$2"; }}\n'
"""Records the exit status of an entry, and leaves `$?` as it was."""


def run(step: RunScript, root: Path) -> list[str]:
    """Run a script to its end. Return a message for each failure. Raises OSError."""
    name = step.script.name
    commands = step.script.commands
    script, launcher, results = (
        root / DIRECTORY / f"{name}{suffix}" for suffix in ("", "-launcher", "-results")
    )
    script.parent.mkdir(parents=True, exist_ok=True)
    quoted = {"script": shlex.quote(str(script)), "results": shlex.quote(str(results))}
    statements = list(_statements(commands))
    text = step.script.program or _script_text(statements, quoted["results"])
    files.write(script, text.encode(), mode=0o700)
    files.write(launcher, _LAUNCHER.format(**quoted).encode(), mode=0o700)
    files.write(results, b"", mode=0o600)
    with suppress(ProgramError):
        systemctl.run("reset-failed", f"{name}.service")
    process = subprocess.run(
        _start_command(step, launcher),
        capture_output=True,
        text=True,
        errors="replace",
        check=False,
    )
    failures = list(_failures(results.read_text(), [statement for statement, _ in statements]))
    if process.returncode and not failures:
        failures = [" ".join(process.stderr.split()[:30]) or "it was interrupted"]
    return [f"{name} failed: {failure}; see journalctl -u {name}" for failure in failures]


def _script_text(statements: Sequence[tuple[Command, bool]], results: str) -> str:
    """Return a script that records the status of each complete statement in the file `results`."""
    text = "#!/bin/sh\n" + _RECORD.format(results=results)
    for index, (statement, is_complete) in enumerate(statements):
        text += f"{statement.text}\n"
        if is_complete:
            # `&& :` keeps `set -e` from ending the script where it would not have ended.
            text += f"_record {index} && :\n"
    return text


def _start_command(step: RunScript, launcher: Path) -> tuple[str, ...]:
    return (
        "systemd-run",
        *UNIT_OPTIONS,
        f"--unit={step.script.name}",
        "--service-type=oneshot",
        "--property=KillMode=process",  # programs that were started in the background keep running
        *([f"--property=TimeoutStartSec={step.timeout_s}"] if step.timeout_s else []),
        f"--property=SyslogIdentifier={step.script.name}",
        "--working-directory=/",
        f"--setenv=PATH={_PATH}",
        f"--setenv=INSTANCE_ID={step.instance_id}",
        str(launcher),
    )


def _statements(commands: Sequence[Command]) -> Iterator[tuple[Command, bool]]:
    """Join entries that continue each other, such as the lines of an `if` or a here-document.

    Yield each statement and whether it is complete. Only the last one can be incomplete.
    """
    pending: Command | None = None
    for command in commands:
        if pending:
            command = Command(f"{pending.text}\n{command.text}", pending.line)
        elif all(line.lstrip()[:1] in ("", "#") for line in command.text.split("\n")):
            continue  # only comments and blank lines
        if _is_complete(command.text):
            pending = None
            yield command, True
        else:
            pending = command
    if pending:
        yield pending, False


def _is_complete(text: str) -> bool:
    # `sh -n` accepts a here-document that is still open. To detect one, add a stray parenthesis:
    # that is a syntax error, unless it becomes part of the here-document.
    return not text.endswith("\\") and _parses(f"{text}\n") and not _parses(f"{text}\n)\n")


def _parses(text: str) -> bool:
    process = subprocess.run(
        ("/bin/sh", "-n"), input=text.encode(), capture_output=True, check=False
    )
    return process.returncode == 0


def _failures(results: str, statements: Sequence[Command]) -> Iterator[str]:
    """Describe the failures in a results file. They never quote arguments, which may be secret.

    The line "2 127" gives the exit status of statement 2, and "end 1" that of the whole script.
    """
    rows = (line.partition(" ") for line in results.splitlines())
    statuses = {key: value for key, _, value in rows}
    end = statuses.pop("end", "0")
    for index, statement in enumerate(statements):
        status = statuses.get(str(index))
        program = _PROGRAM.match(statement.text)
        what = f"the command on line {statement.line}" + (f" ({program[1]})" if program else "")
        if status is None:
            if end != "0":
                yield f"{what} ended the script with status {end}"
            return
        if status != "0":
            yield f"{what} exited with status {status}"
    if not statements and end != "0":
        yield f"it exited with status {end}"
