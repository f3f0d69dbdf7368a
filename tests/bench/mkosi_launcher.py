"""Run a program in a tools tree, with all the capabilities of its own user namespace.

The sandbox of build steps drops most of them, but mkosi creates sandboxes of its own.
The argument is the configuration of a `Sandbox`.
"""

from __future__ import annotations

import json
import os
import signal
import sys

from tools.sandbox import enter


def _end_with_parent() -> None:
    enter.libc.prctl(enter.PR_SET_PDEATHSIG, signal.SIGKILL, 0, 0, 0)


def main(text: str) -> int:
    """Return the program's exit status. It is PID 1, so nothing that it starts outlives it."""
    config = json.loads(text)
    enter.unshare_with_user_namespace(enter.namespaces(config["network"]))
    _end_with_parent()
    child = os.fork()
    if child == 0:
        _end_with_parent()
        enter.build_root(config)
        os.chdir(config["cwd"])
        os.execvpe(config["argv"][0], config["argv"], config["env"])
    return enter.exit_code(os.waitpid(child, 0)[1])


if __name__ == "__main__":
    sys.exit(main(sys.argv[1]))
