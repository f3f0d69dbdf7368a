"""Run the command of a RUN instruction in new namespaces, with a stage's directory as its root.

This works like the build's sandbox, `tools.sandbox.enter`, and has the same exit status. But the
root is writable, and the caller chooses the user. That is the only user in the namespace, so the
kernel would refuse a chown to any other. The command's chown calls are therefore recorded instead,
and written to the file that the key `owners` names.

The only argument is the path of the JSON configuration that `tools.containerfile.run` writes. Its
optional key `binfmt` registers an emulator for another architecture, which only these namespaces
see.

There are three processes: `_launch` creates the namespaces, its child `_init` is their PID 1, and
the child of `_init` is the command.
"""

from __future__ import annotations

import json
import os
import signal
import sys
from pathlib import Path
from typing import Any

from tools.containerfile.owners import Recorder
from tools.sandbox import enter
from tools.sandbox.enter import libc

MODULE = "tools.containerfile.launcher"
_NAMESPACES = (
    enter.CLONE_NEWNS
    | enter.CLONE_NEWUTS
    | enter.CLONE_NEWIPC
    | enter.CLONE_NEWPID
    | enter.CLONE_NEWNET
)
_BINFMT = "/proc/sys/fs/binfmt_misc"
_READ_ONLY = ("proc/sys", "proc/sysrq-trigger", "proc/irq", "proc/bus", "proc/fs")


def become(uid: int, gid: int, namespaces: int = 0) -> None:
    """Enter a new user namespace whose only user is the caller. Raises SetupError."""
    outer_uid = os.geteuid()
    outer_gid = os.getegid()
    enter.check(libc.unshare(enter.CLONE_NEWUSER | namespaces), "create a user namespace")
    enter.write("/proc/self/setgroups", "deny")
    enter.write("/proc/self/uid_map", f"{uid} {outer_uid} 1")
    enter.write("/proc/self/gid_map", f"{gid} {outer_gid} 1")


def _change_root(config: dict[str, Any]) -> None:
    root = config["root"]
    staging = config["staging"]
    enter.mount("none", "/", None, enter.MS_REC | enter.MS_PRIVATE)
    enter.bind(root, root, writable=True)
    for source, target in config["binds"]:
        enter.bind(source, f"{root}/{target}", writable=True)
    enter.make_dev(staging, [], terminal=False)
    enter.mount(f"{staging}/dev", f"{root}/dev", None, enter.MS_BIND | enter.MS_REC)
    enter.mount("proc", f"{root}/proc", "proc", enter.MS_NOSUID | enter.MS_NODEV | enter.MS_NOEXEC)
    for path in filter(os.path.exists, (f"{root}/{name}" for name in _READ_ONLY)):
        enter.bind(path, path, writable=False)
    if "binfmt" in config:
        enter.mount("binfmt_misc", root + _BINFMT, "binfmt_misc", enter.MS_NOSUID | enter.MS_NODEV)
    enter.pivot_root(root)
    if "binfmt" in config:
        enter.write(f"{_BINFMT}/register", config["binfmt"])


def _init(config: dict[str, Any]) -> int:
    """Run as PID 1. When it exits, the kernel kills whatever the command has left running."""
    libc.prctl(enter.PR_SET_PDEATHSIG, signal.SIGKILL, 0, 0, 0)
    enter.check(libc.sethostname(b"localhost", len(b"localhost")), "set the host name")
    enter.loopback_up()
    with open(config["owners"], "w") as report:
        _change_root(config)
        libc.prctl(enter.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0)
        os.chdir(config["cwd"])
        os.umask(0o022)
        recorder = Recorder()
        if (program := os.fork()) == 0:
            for ignored_by_python in (signal.SIGPIPE, signal.SIGXFSZ):
                signal.signal(ignored_by_python, signal.SIG_DFL)
            enter.execute(config)
        recorder.start()
        # PID 1 also inherits the command's orphans, and reaps them until the command itself ends.
        pid, status = os.wait()
        while pid != program:
            pid, status = os.wait()
        json.dump(list(recorder.owners().items()), report)
    return enter.exit_code(status)


def _launch(config: dict[str, Any]) -> int:
    libc.prctl(enter.PR_SET_PDEATHSIG, signal.SIGKILL, 0, 0, 0)
    become(config["uid"], config["gid"], _NAMESPACES)
    if (child := os.fork()) == 0:
        os._exit(enter.guarded(_init, config))
    return enter.exit_code(os.waitpid(child, 0)[1])


if __name__ == "__main__":
    sys.exit(enter.guarded(_launch, json.loads(Path(sys.argv[1]).read_text())))
