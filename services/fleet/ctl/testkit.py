"""Test helpers for `fleetctl`: transcript comparison and fake external programs."""

from __future__ import annotations

import shlex
import sys
from collections.abc import Callable
from difflib import ndiff
from pathlib import Path
from textwrap import dedent

from services.fleet.ctl.program import main

Capture = Callable[[], tuple[str, str]]
"""Returns the stdout and stderr written since the last call."""

_SSH = """\
#!{python}
# A fake ssh that logs its arguments and runs the remote command locally.
import os, sys
with open({log!r}, "a") as log:
    print(*sys.argv[1:], file=log)
words = sys.argv[sys.argv.index("--") + 2 :]
if words[:1] == ["fleetctl"]:
    words[0] = "{python} -m services.fleet.ctl"
os.environ.pop("FLEETCTL_ASKED", None)  # A real ssh would not pass it on.
os.execv("/bin/sh", ["sh", "-c", " ".join(words) or "echo a shell"])
"""


def check_transcript(
    script: str, capture: Capture, fleetctl: Callable[[list[str]], int] = main
) -> None:
    """Run each `$ ` line of a transcript, and assert that the output matches the transcript.

    For each command, stderr comes first, with the prefix `! `, then stdout, then a nonzero exit
    status in brackets.
    """
    expected = dedent(script).strip()
    transcript: list[str] = []
    for line in expected.splitlines():
        if not line.startswith("$ "):
            continue
        status = fleetctl(shlex.split(line)[2:])
        out, err = capture()
        transcript += [
            line,
            *(f"! {text}".rstrip() for text in err.splitlines()),
            *out.splitlines(),
        ]
        transcript += [f"[{status}]"] if status else []
    found = "\n".join(transcript).splitlines()
    assert found == expected.splitlines(), "\n".join(ndiff(expected.splitlines(), found))


def programs(directory: Path, **scripts: str) -> Path:
    """Install scripts and a fake ssh in a directory for PATH. Return the path of the ssh log."""
    log = directory / "ssh.log"
    scripts.setdefault("ssh", _SSH.format(python=sys.executable, log=str(log)))
    for name, text in scripts.items():
        (directory / name).write_text(text)
        (directory / name).chmod(0o755)
    return log
