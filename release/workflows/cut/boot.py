"""The boot test of a release's disk image, in a virtual machine."""

import sys
from pathlib import Path


def boot_problems(directory: Path) -> tuple[str, ...]:
    """Boot the image in `directory` and return the problems found."""
    # Imported lazily: most commands that import this module boot nothing.
    from tools.vm.check import boot_check
    from tools.vm.launch import Options
    from tools.vm.programs import Programs
    from tools.vm.tree import materialised

    options = Options(name="release-check")
    return boot_check(directory, options, Programs(materialised()), notify=_log).problems


def _log(text: str) -> None:
    print(text, file=sys.stderr, flush=True)
