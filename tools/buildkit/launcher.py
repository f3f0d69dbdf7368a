"""The launcher of the private daemon: create the namespaces, and run dockerd in them.

`daemon` runs this module with one argument, a JSON configuration. The launcher unshares a user
namespace, prints an empty line, and waits for a line on standard input while its parent writes the
ID maps. It then makes the tools tree the root, with the state directory at /state, and runs dockerd
below a minimal init. When standard input ends, for example because the parent was killed, every
process in the namespaces ends.

Without a tree in the configuration, it removes the state directory instead, whose files may belong
to subordinate IDs.
"""

import errno
import json
import os
import select
import signal
import sys
import time
from pathlib import Path
from typing import Any

from services.lib import files
from tools.sandbox import enter

_CLONE_NEWCGROUP = 0x02000000
_STOP_S = 20.0
_POLL_S = 0.02
_STDIN = 0
_STDOUT = 1
_STDERR = 2


def main(text: str) -> int:
    """Run the daemon, and return its exit status, or `enter.FAILED`."""
    return enter.guarded(_launch, json.loads(text))


def _launch(config: dict[str, Any]) -> int:
    enter.check(enter.libc.unshare(enter.CLONE_NEWUSER), "create a user namespace")
    os.write(_STDOUT, b"\n")
    if not os.read(_STDIN, 1):
        return enter.FAILED
    os.dup2(_STDERR, _STDOUT)
    if "tree" not in config:
        _remove(Path(config["state"]))
        return 0
    flags = enter.CLONE_NEWNS | enter.CLONE_NEWUTS | enter.CLONE_NEWIPC | enter.CLONE_NEWPID
    flags |= _CLONE_NEWCGROUP
    if not config["network"]:
        flags |= enter.CLONE_NEWNET
    enter.check(enter.libc.unshare(flags), "create namespaces")
    if (child := os.fork()) == 0:
        os._exit(enter.guarded(_init, config))
    return enter.exit_code(os.waitpid(child, 0)[1])


def _remove(state: Path) -> None:
    """Remove a directory, or only its contents if it is a mount point."""
    try:
        files.remove_tree(state)
    except OSError as error:
        if error.errno != errno.EBUSY or any(state.iterdir()):
            raise


def _init(config: dict[str, Any]) -> int:
    """Run as process 1: start dockerd, reap children, and stop dockerd when the input ends."""
    enter.libc.prctl(enter.PR_SET_PDEATHSIG, signal.SIGKILL, 0, 0, 0)
    if not config["network"]:
        enter.loopback_up()
    _build_root(config)
    os.umask(0o022)
    argv = list(config["argv"])
    if not _has_overlay():
        argv.append("--storage-driver=native")
    no_input = [(os.POSIX_SPAWN_OPEN, _STDIN, "/dev/null", os.O_RDONLY, 0)]
    daemon = os.posix_spawn(argv[0], argv, config["env"], file_actions=no_input)
    deadline: float | None = None  # It is set once dockerd has been told to stop.
    while deadline is None or time.monotonic() < deadline:
        pid, status = os.waitpid(-1, os.WNOHANG)
        if pid == daemon:
            return enter.exit_code(status)
        if deadline is not None:
            time.sleep(_POLL_S)
        elif not pid and _has_input_ended():
            os.kill(daemon, signal.SIGTERM)
            deadline = time.monotonic() + _STOP_S
    return 0


def _has_input_ended() -> bool:
    """Wait briefly for standard input, and return whether it is at its end."""
    readable, _, _ = select.select([_STDIN], [], [], 0.2)
    return bool(readable) and not os.read(_STDIN, 1)


def _build_root(config: dict[str, Any]) -> None:
    enter.mount("none", "/", None, enter.MS_REC | enter.MS_PRIVATE)
    tree_fd, state_fd = (
        os.open(config[name], os.O_PATH | os.O_CLOEXEC) for name in ("tree", "state")
    )
    root = "/tmp"  # Any directory works, because the mount is private.
    enter.mount("tmpfs", root, "tmpfs", 0, "mode=755")
    enter.bind_tree(f"/proc/self/fd/{tree_fd}/.", root, generated={}, taken={"var", "opt", "root"})
    for name in ("proc", "tmp", "run", "state", "var", "root"):
        os.mkdir(f"{root}/{name}")
    os.symlink("/run", f"{root}/var/run")
    enter.mount("proc", f"{root}/proc", "proc", enter.MS_NOSUID | enter.MS_NODEV | enter.MS_NOEXEC)
    # runc insists on a cgroup file system, but does without cgroups if it cannot write there.
    os.makedirs(f"{root}/sys/fs/cgroup")
    enter.mount("cgroup2", f"{root}/sys/fs/cgroup", "cgroup2", enter.MS_RDONLY)
    enter.make_dev(root, devices=[], terminal=True)
    if not os.path.exists(f"{root}/dev/tty"):
        enter.bind("/dev/null", f"{root}/dev/tty", writable=True, device=True)
    enter.mount(f"/proc/self/fd/{state_fd}", f"{root}/state", None, enter.MS_BIND | enter.MS_REC)
    for path, (mode, text) in config["files"].items():
        _put(root, path, mode, text)
    enter.pivot_root(root)


def _has_overlay() -> bool:
    """Return whether /state can hold overlay mounts. In a container, it often cannot."""
    names = ("lower", "upper", "work")
    for name in names:
        os.makedirs(f"/state/probe/{name}", exist_ok=True)
    options = ",".join(f"{name}dir=/state/probe/{name}" for name in names)
    try:
        os.setxattr("/state/probe", "user.probe", b"")
        enter.mount("overlay", "/tmp", "overlay", 0, f"{options},userxattr")
    except enter.SetupError, OSError:
        return False
    enter.check(enter.libc.umount2(b"/tmp", 0), "unmount the trial overlay")
    return True


def _put(root: str, path: str, mode: int, text: str) -> None:
    """Create a file in the new root, on top of any that the tree has there."""
    target = Path(root + path)
    target.parent.mkdir(parents=True, exist_ok=True)
    if target.is_symlink():
        target.unlink()
    elif target.exists():  # The tree's files in /etc are read-only bind mounts, one for each.
        enter.check(enter.libc.umount2(bytes(target), enter.MNT_DETACH), f"replace {path}")
    target.write_bytes(os.fsencode(text))
    target.chmod(mode)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1]))
