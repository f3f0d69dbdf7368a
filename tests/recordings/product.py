"""A vendor's way from a clone to an installer of their own product, on this host."""

import re
from dataclasses import replace
from enum import StrEnum
from itertools import groupby
from pathlib import Path

from services.lib.proc import Completed, run
from tests.harness.scenario.context import Context
from tests.recordings.transcripts import record_scene
from tests.release.builds.vendor_environment import vendor_environment

_RESULT = re.compile(r"created |\d+ packages of |qualification: |\S+ is in stable|wrote ")
"""The lines that a transcript shows. `…` stands for the others."""


class ProductScene(StrEnum):
    """The one scene. It begins in a clone of the last commit."""

    PRODUCT = "product"


def record(context: Context, root: Path) -> None:
    """Record the scene. A command's working directory is the one that the command before left."""
    clone = context.work / "strake"
    directory = context.work / "directory"
    run(["git", "clone", "--quiet", root, clone])
    directory.write_text(str(clone))

    def shell(script: str) -> Completed:
        in_place = f'cd "$(cat "$0")"\ntrap \'pwd >"$0"\' EXIT\n{script}'
        done = run(["sh", "-ec", in_place, directory], base=vendor_environment(), check=False)
        context.log(done.text)
        lines = done.text.replace(str(context.work), "~").splitlines()
        shown = groupby(line if _RESULT.match(line) else "…" for line in lines)
        return replace(done, stdout="\n".join(line for line, _ in shown).encode())

    record_scene(context, root, ProductScene.PRODUCT, shell)
