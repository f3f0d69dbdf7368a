"""The launcher of an action: run a command in its own namespaces, with no network.

Its argument is a JSON configuration in the format of `tools.sandbox.enter`. Unlike a step, an
action must be able to create a sandbox itself. It therefore runs as an ordinary user of its
namespace, without capabilities.

If the worker exits for any reason, the kernel kills every process of the action.
"""

import json
import os
import signal
import sys
from typing import Any

from tools.sandbox import enter

_USER = 1000
_NAMESPACES = (
    enter.CLONE_NEWUSER
    | enter.CLONE_NEWNS
    | enter.CLONE_NEWPID
    | enter.CLONE_NEWNET
    | enter.CLONE_NEWIPC
    | enter.CLONE_NEWUTS
)


def _launch(config: dict[str, Any]) -> int:
    _end_with_parent()
    if os.getppid() != config["parent"]:  # The worker exited before that request took effect.
        return enter.FAILED
    user = os.geteuid()
    group = os.getegid()
    enter.check(enter.libc.unshare(_NAMESPACES), "create a user namespace")
    enter.write("/proc/self/setgroups", "deny")
    enter.write("/proc/self/uid_map", f"{_USER} {user} 1")
    enter.write("/proc/self/gid_map", f"{_USER} {group} 1")
    if child := os.fork():
        return enter.exit_code(os.waitpid(child, 0)[1])
    os._exit(enter.guarded(_init, config))


def _init(config: dict[str, Any]) -> int:
    """Run as PID 1: assemble the root file system, run the command, and reap orphans."""
    _end_with_parent()
    enter.loopback_up()
    enter.build_root(config)
    enter.libc.prctl(enter.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0)
    os.chdir(config["cwd"])
    os.umask(0o022)
    program = os.fork()
    if program == 0:
        signal.signal(signal.SIGPIPE, signal.SIG_DFL)
        argv = config["argv"]
        try:
            os.execvpe(argv[0], argv, config["env"])
        except OSError as error:
            raise enter.SetupError(f"cannot run {argv[0]}: {error.strerror}") from error
    while True:
        pid, status = os.wait()
        if pid == program:
            return enter.exit_code(status)


def _end_with_parent() -> None:
    enter.libc.prctl(enter.PR_SET_PDEATHSIG, signal.SIGKILL, 0, 0, 0)


if __name__ == "__main__":
    sys.exit(enter.guarded(_launch, json.loads(sys.argv[1])))
