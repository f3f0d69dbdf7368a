"""Run a program in a sandbox, with all the capabilities of its own user namespace.

`tests.bench.mkosi` runs mkosi through this launcher. The usual launcher, `tools.sandbox.enter`,
drops most capabilities, but mkosi needs them to create sandboxes of its own. The one argument is
the configuration of a `Sandbox`, as JSON.
"""

import json
import os
import signal
import sys

from tools.sandbox import enter


def _end_with_parent() -> None:
    enter.libc.prctl(enter.PR_SET_PDEATHSIG, signal.SIGKILL, 0, 0, 0)


def main(text: str) -> int:
    """Run the program, and return its exit status.

    The program is PID 1 of a new PID namespace, so nothing that it starts outlives it.
    """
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
