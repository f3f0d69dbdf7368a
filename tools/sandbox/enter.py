"""The sandbox launcher: create the namespaces and mounts, then run a program in them.

`tools.sandbox.Sandbox` runs this file as a script with `python -I -S`. To start quickly, it imports
few modules and none from this repository. Its only argument is the JSON configuration that
`_sandbox.py` writes. It does the following:

1. Unshare the mount, PID, UTS, IPC and network namespaces. An ordinary user also needs a user
   namespace, in which that user is root.
2. Assemble a root file system from read-only bind mounts of the tools tree, with a private /proc,
   /dev and /tmp.
3. Pivot to that root, drop most capabilities, and run the program as the child of a minimal init
   that reaps orphans.

If the parent process exits for any reason, the kernel kills every process in the sandbox.

The exit status is the program's, or 128+N if signal N killed the program. If the sandbox cannot be
set up, the status is 125 and stderr has one line that starts with `sandbox: `.
"""

from __future__ import annotations

import ctypes
import fcntl
import json
import os
import signal
import socket
import struct
import sys
import warnings  # noqa: F401  os.execvpe imports it, when the new root hides Python's files.
from typing import TYPE_CHECKING, Any, NoReturn

if TYPE_CHECKING:
    from collections.abc import Callable

    Config = dict[str, Any]

FAILED = 125

# Constants of the kernel's interface (linux/sched.h, mount.h, prctl.h, capability.h, sockios.h).
CLONE_NEWNS = 0x00020000
CLONE_NEWUTS = 0x04000000
CLONE_NEWIPC = 0x08000000
CLONE_NEWUSER = 0x10000000
CLONE_NEWPID = 0x20000000
CLONE_NEWNET = 0x40000000
MS_RDONLY = 1
MS_NOSUID = 2
MS_NODEV = 4
MS_NOEXEC = 8
MS_REMOUNT = 32
MS_NOATIME = 1024
MS_NODIRATIME = 2048
MS_BIND = 4096
MS_REC = 16384
MS_PRIVATE = 1 << 18
MS_RELATIME = 1 << 21
MNT_DETACH = 2
PR_SET_PDEATHSIG = 1
PR_CAPBSET_DROP = 24
PR_SET_NO_NEW_PRIVS = 38
SYS_PIVOT_ROOT = {"x86_64": 155, "aarch64": 41}
SIOCSIFFLAGS = 0x8914
IFF_UP = 1
ADDR_NO_RANDOMIZE = 0x0040000
CAPABILITY_VERSION_3 = 0x20080522
# DAC_OVERRIDE, FOWNER, FSETID and KILL, which an ordinary build may need when it runs as root. All
# others (SYS_ADMIN, NET_ADMIN, CHOWN, SETUID, MKNOD, ...) are dropped, so the program cannot change
# its mounts and behaves the same with and without a user namespace.
KEPT_CAPABILITIES = (1, 3, 4, 5)
LAST_CAPABILITY = 63

libc = ctypes.CDLL(None, use_errno=True)


class SetupError(Exception):
    """The sandbox could not be set up. The message names the operation that failed."""


def check(result: int, what: str) -> None:
    if result < 0:
        error_number = ctypes.get_errno()
        raise SetupError("cannot " + what + ": " + os.strerror(error_number))


def mount(source: str, target: str, kind: str | None, flags: int, data: str | None = None) -> None:
    check(
        libc.mount(
            os.fsencode(source),
            os.fsencode(target),
            kind.encode() if kind else None,
            ctypes.c_ulong(flags),
            data.encode() if data else None,
        ),
        "mount " + source + " at " + target,
    )


def locked_flags(path: str) -> int:
    """Return the mount flags of `path` that a remount in a user namespace must preserve."""
    vfs = os.statvfs(path).f_flag
    pairs = (
        (os.ST_NOSUID, MS_NOSUID),
        (os.ST_NODEV, MS_NODEV),
        (os.ST_NOEXEC, MS_NOEXEC),
        (os.ST_NOATIME, MS_NOATIME),
        (os.ST_NODIRATIME, MS_NODIRATIME),
        (os.ST_RELATIME, MS_RELATIME),
    )
    return sum(flag for bit, flag in pairs if vfs & bit)


def bind(source: str, target: str, writable: bool, device: bool = False) -> None:
    """Bind-mount `source` at `target`, creating the mount point."""
    if os.path.isdir(source):
        os.makedirs(target, exist_ok=True)
    else:
        os.makedirs(os.path.dirname(target), exist_ok=True)
        if not os.path.lexists(target):
            os.close(os.open(target, os.O_CREAT | os.O_WRONLY, 0o644))
    mount(source, target, None, MS_BIND | MS_REC)
    if device:
        return
    flags = MS_BIND | MS_REMOUNT | MS_NOSUID | MS_NODEV | locked_flags(target)
    mount("none", target, None, flags | (0 if writable else MS_RDONLY))


def namespaces(network: bool) -> int:
    """Return the flags of unshare(2) for a sandbox, without the user namespace."""
    flags = CLONE_NEWNS | CLONE_NEWUTS | CLONE_NEWIPC | CLONE_NEWPID
    return flags if network else flags | CLONE_NEWNET


def unshare_all(flags: int) -> None:
    """Unshare the namespaces in `flags`, with a user namespace only if the caller needs one.

    In a user namespace, root could not open a clone in another user's private home directory.
    Root still needs one in a container that has taken CAP_SYS_ADMIN away.
    """
    if os.geteuid() != 0 or libc.unshare(flags) != 0:
        unshare_with_user_namespace(flags)


def unshare_with_user_namespace(flags: int) -> None:
    """Unshare the namespaces in `flags` and a user namespace, in which the caller is root."""
    uid = os.geteuid()
    gid = os.getegid()
    check(libc.unshare(flags | CLONE_NEWUSER), "create a user namespace")
    write("/proc/self/setgroups", "deny")
    write("/proc/self/uid_map", f"0 {uid} 1")
    write("/proc/self/gid_map", f"0 {gid} 1")


def write(path: str, text: str) -> None:
    try:
        with open(path, "w") as file:
            file.write(text)
    except OSError as error:
        raise SetupError(f"cannot write {path}: {error.strerror}") from error


def loopback_up() -> None:
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sock:
        fcntl.ioctl(sock, SIOCSIFFLAGS, struct.pack("16sh14x", b"lo", IFF_UP))


def bind_tree(tree: str, new: str, generated: dict[str, str], taken: set[str]) -> None:
    """Bind-mount each top-level entry of the tools tree under the new root.

    /etc is mounted entry by entry, so that the `generated` files can be added to it. Entries in
    `taken` are skipped, because the caller's bind mounts need their own mount points there.
    """
    for name in sorted(os.listdir(tree)):
        source = os.path.join(tree, name)
        target = os.path.join(new, name)
        if os.path.islink(source):
            os.symlink(os.readlink(source), target)
        elif name == "etc":
            os.makedirs(target, exist_ok=True)
            for entry in sorted(os.listdir(source)):
                entry_source = os.path.join(source, entry)
                entry_target = os.path.join(target, entry)
                if os.path.islink(entry_source):
                    os.symlink(os.readlink(entry_source), entry_target)
                elif "/etc/" + entry not in generated:
                    bind(entry_source, entry_target, writable=False)
        elif name not in ("proc", "dev", "tmp", "sys", "run") and name not in taken:
            bind(source, target, writable=False)
    for path, text in generated.items():
        target = new + path
        if os.path.lexists(target):
            os.unlink(target)
        os.makedirs(os.path.dirname(target), exist_ok=True)
        write(target, text)


def make_dev(new: str, devices: list[str], terminal: bool) -> None:
    dev = os.path.join(new, "dev")
    os.mkdir(dev)
    mount("tmpfs", dev, "tmpfs", MS_NOSUID | MS_NOEXEC, "mode=755")
    for path in ("/dev/null", "/dev/zero", "/dev/full", "/dev/random", "/dev/urandom", *devices):
        bind(path, new + path, writable=True, device=True)
    for name, to in (("fd", ""), ("stdin", "/0"), ("stdout", "/1"), ("stderr", "/2")):
        os.symlink("/proc/self/fd" + to, os.path.join(dev, name))
    os.mkdir(os.path.join(dev, "shm"))
    mount("tmpfs", os.path.join(dev, "shm"), "tmpfs", MS_NOSUID | MS_NODEV, "mode=1777")
    if terminal and os.path.exists("/dev/tty"):
        bind("/dev/tty", os.path.join(dev, "tty"), writable=True, device=True)


def pivot_root(new: str) -> None:
    """Make the mount at `new` the root, and detach the host's file systems.

    The old root is stacked on the new one, as pivot_root(2) describes for `pivot_root(".", ".")`.
    This needs no temporary directory, whose name could collide with an entry of the new root.
    """
    os.chdir(new)
    check(libc.syscall(SYS_PIVOT_ROOT[os.uname().machine], b".", b"."), "change the root")
    check(libc.umount2(b".", MNT_DETACH), "detach the host's file systems")
    os.chdir("/")


def build_root(config: Config) -> None:
    """Assemble the new root file system and pivot to it."""
    mount("none", "/", None, MS_REC | MS_PRIVATE)
    new = "/tmp"  # any directory works: the mount is private, and moves to / at the pivot
    binds = [(os.path.realpath(source), target, rw) for source, target, rw in config["binds"]]
    # Open the sources first, because the mount on /tmp may hide their paths.
    handles = [os.open(source, os.O_PATH | os.O_CLOEXEC) for source, _, _ in binds]
    tree = os.open(config["root"], os.O_PATH | os.O_CLOEXEC)
    mount("tmpfs", new, "tmpfs", MS_NOSUID | MS_NODEV, "mode=755")
    taken = {target.split("/")[1] for _, target, _ in binds}
    bind_tree(f"/proc/self/fd/{tree}/.", new, config["files"], taken)
    for name in ("proc", "tmp", "run"):
        os.makedirs(os.path.join(new, name), exist_ok=True)
    mount("proc", os.path.join(new, "proc"), "proc", MS_NOSUID | MS_NODEV | MS_NOEXEC)
    mount("tmpfs", os.path.join(new, "tmp"), "tmpfs", MS_NOSUID | MS_NODEV, "mode=1777")
    make_dev(new, config["devices"], config["terminal"])
    for handle, (_, target, writable) in zip(handles, binds, strict=True):
        bind(f"/proc/self/fd/{handle}", new + target, writable)
    os.makedirs(new + config["cwd"], exist_ok=True)
    pivot_root(new)
    mount("none", "/", None, MS_BIND | MS_REMOUNT | MS_RDONLY | MS_NOSUID | MS_NODEV)


def init(config: Config) -> int:
    """Run as PID 1: set up the sandbox, run the program, reap children, and return its status."""
    libc.prctl(PR_SET_PDEATHSIG, signal.SIGKILL, 0, 0, 0)
    hostname = config["hostname"].encode()
    check(libc.sethostname(hostname, len(hostname)), "set the host name")
    if not config["network"]:
        loopback_up()
    build_root(config)
    libc.prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0)
    os.chdir(config["cwd"])
    os.umask(0o022)
    program = os.fork()
    if program == 0:
        execute(config)
    for signum in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
        signal.signal(signum, lambda signo, _: os.kill(program, signo))
    while True:
        try:
            pid, status = os.wait()
        except InterruptedError:
            continue
        if pid == program:
            return exit_code(status)


def drop_capabilities() -> None:
    """Leave only `KEPT_CAPABILITIES` to the next program that this process executes."""
    for capability in range(LAST_CAPABILITY + 1):
        if capability not in KEPT_CAPABILITIES:
            libc.prctl(PR_CAPBSET_DROP, capability, 0, 0, 0)
    # The bounding set does not limit inheritable capabilities, which some containers give to root.
    header = (ctypes.c_uint32 * 2)(CAPABILITY_VERSION_3, 0)
    sets = (ctypes.c_uint32 * 6)()  # effective, permitted and inheritable, for each half
    check(libc.capget(header, sets), "read the capabilities")
    for inheritable in (2, 5):
        sets[inheritable] = 0
    check(libc.capset(header, sets), "drop the inheritable capabilities")


def execute(config: Config) -> NoReturn:
    drop_capabilities()
    libc.personality(ctypes.c_ulong(ADDR_NO_RANDOMIZE))
    argv = config["argv"]
    try:
        os.execvpe(argv[0], argv, config["env"])
    except OSError as error:
        print(f"sandbox: cannot run {argv[0]}: {error.strerror}", file=sys.stderr)
        os._exit(FAILED)


def exit_code(status: int) -> int:
    """Return the exit code in a wait status, or 128+N for a process that signal N killed."""
    code = os.waitstatus_to_exitcode(status)
    return code if code >= 0 else 128 - code


def main(text: str) -> int:
    config = json.loads(text)
    parent = os.getppid()
    libc.prctl(PR_SET_PDEATHSIG, signal.SIGKILL, 0, 0, 0)
    if os.getppid() != parent:
        return FAILED
    try:
        unshare_all(namespaces(config["network"]))
        child = os.fork()
        if child == 0:
            os._exit(guarded(init, config))
    except (SetupError, OSError) as error:
        print(f"sandbox: {error}", file=sys.stderr)
        return FAILED
    for signum in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
        signal.signal(signum, lambda signo, _: os.kill(child, signo))
    return exit_code(os.waitpid(child, 0)[1])


def guarded(function: Callable[[Config], int], config: Config) -> int:
    """Return the status of `function`. If the setup fails, print one line and return 125."""
    try:
        return function(config)
    except (SetupError, OSError) as error:
        print(f"sandbox: {error}", file=sys.stderr)
        return FAILED


if __name__ == "__main__":
    sys.exit(main(sys.argv[1]))
