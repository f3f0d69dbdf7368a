"""Run the commands of the pages' recorded blocks, and write their output into the pages."""

import re
from collections.abc import Callable
from functools import cache
from pathlib import Path

from services.lib.files import write
from services.lib.proc import Completed
from tests.harness.scenario.context import Context

Shell = Callable[[str], Completed]
"""Runs a shell script, and returns its result even if it fails."""

_PROMPT = "$ "


def record_scene(context: Context, root: Path, scene: str, shell: Shell) -> None:
    """Record the blocks of a scene in the source tree `root`, in the order of the pages' paths.

    Blocks with the same commands run once, and get the same output. If a command fails, its block
    stays as it was, and the session fails at its end.
    """

    @cache
    def transcript(commands: tuple[str, ...]) -> str | None:
        lines = []
        for command in commands:
            done = shell(f"exec 2>&1\n{command}")
            printed = [line.expandtabs().rstrip() for line in done.text.rstrip().splitlines()]
            context.check(done.returncode == 0, f"{scene}: {command}")
            if done.returncode != 0:
                context.log("\n".join(printed))
                return None
            lines += [f"{_PROMPT}{command}", *printed]
        return "".join(f"{line}\n" for line in lines)

    def recorded(block: re.Match[str]) -> str:
        typed = (line for line in block[0].splitlines() if line.startswith(_PROMPT))
        return transcript(tuple(line.removeprefix(_PROMPT) for line in typed)) or block[0]

    blocks = re.compile(rf"(?ms)(?<=^```console recorded {re.escape(scene)}\n).*?(?=^```$)")
    for path in (root / "README.md", *sorted((root / "docs").rglob("*.md"))):
        text, count = blocks.subn(recorded, path.read_text("utf-8"))
        if count:
            write(path, text.encode())
