"""The boot test of a release's disk image, in a virtual machine."""

__lazy_modules__ = ["tools.vm.check", "tools.vm.launch", "tools.vm.programs", "tools.vm.tree"]

import sys
from pathlib import Path

from tools.vm.check import boot_check
from tools.vm.launch import Options
from tools.vm.programs import Programs
from tools.vm.tree import materialised


def boot_problems(directory: Path) -> tuple[str, ...]:
    """Boot the image in `directory` and return the problems found."""
    options = Options(name="release-check")
    return boot_check(directory, options, Programs(materialised()), notify=_log).problems


def _log(text: str) -> None:
    print(text, file=sys.stderr, flush=True)
