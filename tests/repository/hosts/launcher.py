"""Run a command as an ordinary user in an imitated host. The argument is a JSON configuration.

The limits that it sets are those of its own user namespace, so the real host's stay as they are.
"""

import json
import os
import signal
import sys
from typing import TypedDict

from tools.containerfile.launcher import become
from tools.sandbox import enter

USER_ID = 1000
WRITABLE = ("home", "tmp", "var/tmp")


class Config(TypedDict):
    """What to run, and where. `limits` has values for the files in /proc/sys/user."""

    root: str
    argv: list[str]
    env: dict[str, str]
    cwd: str
    limits: dict[str, int]


def change_root(root: str) -> None:
    """Make `root` the root directory. As on a real host, the user can write to few places."""
    enter.mount("none", "/", None, enter.MS_REC | enter.MS_PRIVATE)
    enter.bind(root, root, writable=True)
    for name in WRITABLE:
        enter.bind(f"{root}/{name}", f"{root}/{name}", writable=True)
    for name in ("dev", "sys"):
        enter.bind(f"/{name}", f"{root}/{name}", writable=True, device=True)
    enter.mount("proc", f"{root}/proc", "proc", enter.MS_NOSUID | enter.MS_NODEV | enter.MS_NOEXEC)
    enter.pivot_root(root)
    flags = enter.MS_BIND | enter.MS_REMOUNT | enter.MS_RDONLY
    enter.mount("none", "/", None, flags | enter.locked_flags("/"))


def _init(config: Config) -> int:
    """Run as PID 1. When it exits, the kernel ends what the command has left, such as pantsd."""
    enter.libc.prctl(enter.PR_SET_PDEATHSIG, signal.SIGKILL, 0, 0, 0)
    change_root(config["root"])
    for name, value in config["limits"].items():
        enter.write(f"/proc/sys/user/{name}", str(value))
    os.chdir(config["cwd"])
    os.umask(0o002)
    if (command := os.fork()) == 0:
        os.execve(config["argv"][0], config["argv"], config["env"])
    while (ended := os.wait())[0] != command:
        pass
    return enter.exit_code(ended[1])


def main(config: Config) -> int:
    """Return the command's exit status."""
    become(USER_ID, USER_ID, enter.CLONE_NEWNS | enter.CLONE_NEWPID)
    enter.libc.prctl(enter.PR_SET_PDEATHSIG, signal.SIGKILL, 0, 0, 0)
    if (child := os.fork()) == 0:
        os._exit(_init(config))
    return enter.exit_code(os.waitpid(child, 0)[1])


if __name__ == "__main__":
    sys.exit(main(json.loads(sys.argv[1])))
