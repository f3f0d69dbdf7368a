"""Set up a container's namespaces and mounts, and run the image's systemd as PID 1.

`tools.lab.container` runs this module as a program, with a JSON `Config` as its only argument. The
steps are:

1. Create mount, PID, UTS, IPC, network and cgroup namespaces, for an ordinary user inside a user
   namespace. The network namespace has a loopback interface and a TAP interface on the lab's
   network.
2. Extract the root file system into a tmpfs and make it the read-only `/`. STATE, which on a
   real machine is the writable partition, is a tmpfs too.
3. Mount /etc and /var from STATE using the image's own fstab, and exec systemd.

The outermost process holds STATE, and repeats these steps whenever the container reboots. Its child
relays console output and Ethernet frames during one boot. If the program's parent exits for any
reason, the kernel kills the entire container. If the container cannot be started, the program
prints a one-line reason and exits with status 125.

`--reset-cgroup CGROUP MAPPERS` empties a cgroup that only the user namespace's root may change.
"""

import fcntl
import json
import os
import pty
import select
import signal
import socket
import struct
import subprocess
import sys
import traceback
import uuid
from typing import NoReturn, TypedDict

from tools.sandbox.enter import (
    CLONE_NEWIPC,
    CLONE_NEWNET,
    CLONE_NEWNS,
    CLONE_NEWPID,
    CLONE_NEWUSER,
    CLONE_NEWUTS,
    FAILED,
    MS_BIND,
    MS_NODEV,
    MS_NOEXEC,
    MS_NOSUID,
    MS_PRIVATE,
    MS_RDONLY,
    MS_REC,
    MS_REMOUNT,
    PR_CAPBSET_DROP,
    PR_SET_PDEATHSIG,
    SetupError,
    bind,
    check,
    exit_code,
    libc,
    loopback_up,
    make_dev,
    mount,
    pivot_root,
    write,
)

ARGV = (sys.executable, "-SPB", __file__)
ENV = {"PYTHONPATH": os.path.realpath(__file__).removesuffix("/tools/lab/enter.py")}
"""The command and the environment that run this program."""
RESET = "--reset-cgroup"

CLONE_NEWCGROUP = 0x02000000
HOST_CAPABILITIES = (16, 17, 25, 35)
"""Capabilities to drop because no namespace confines them (capabilities(7)).

They are CAP_SYS_MODULE, CAP_SYS_RAWIO, CAP_SYS_TIME and CAP_WAKE_ALARM. With them, `timedatectl
set-timezone` in the container would change the host's clock.
"""
REBOOTED = 128 + signal.SIGHUP
"""The exit status of a PID namespace's init that has called reboot(2)."""
POWERED_OFF = (0, 128 + signal.SIGINT)
"""Its exit status after a power-off: systemd exits, or calls reboot(2) too."""
TAR = ("tar", "--numeric-owner", "--xattrs", "--xattrs-include=*")
MS_SHARED = 1 << 20
TUNSETIFF = 0x400454CA
IFF_TAP = 0x0002
IFF_NO_PI = 0x1000
SIOCSIFHWADDR = 0x8924
ARPHRD_ETHER = 1
NOSUID_NODEV = MS_NOSUID | MS_NODEV
INTERFACE = b"lab0"
HOST = "/run/host"
"""The directory for files from the container manager (systemd.io/CONTAINER_INTERFACE)."""
# This replaces preinit, which would search for partitions and could find the host's.
INIT_SCRIPT = """
mkdir -p /state/var /state/etc/upper /state/etc/work
mount -aT /usr/lib/strake/preinit.state
[ ! -x /usr/lib/strake/mount-packages ] || /usr/lib/strake/mount-packages
[ ! -x /usr/lib/strake/merge-etc ] || /usr/lib/strake/merge-etc
exec /usr/lib/systemd/systemd
"""
PODMAN_NETWORKS = (
    "f /var/roothome/.config/containers/containers.conf.d/lab.conf - - - - "
    "network.network_config_dir='/etc/containers/networks'\n"
)
"""A line of tmpfiles.d(5) that points root's podman to /etc/containers/networks.

In a user namespace, podman would otherwise ignore that directory.
"""


class Config(TypedDict):
    """The settings of a container. `console` and `port` are inherited socket descriptors."""

    name: str
    mappers: list[list[str]]
    """The commands that map the IDs of the user namespace, without the PID. Root has none."""
    tree: str
    """The root file system as a tar archive. It is opened again at every boot.

    Without one, the program exits with status 0 as soon as it knows that a container can start.
    """
    state: str
    """An empty directory on which STATE is mounted."""
    kept: str
    """A tar archive that gets STATE at the power-off, and provides it if it exists. May be ""."""
    work: str
    """Directory with the socket `notify` and the directory `credentials`."""
    cgroup: str
    console: int
    port: int
    mac: str


def main(text: str) -> int:
    config: Config = json.loads(text)
    libc.prctl(PR_SET_PDEATHSIG, signal.SIGKILL, 0, 0, 0)
    try:
        if config["mappers"]:
            enter_user_namespace(config["mappers"])
        check(libc.unshare(CLONE_NEWNS), "create namespaces")
        mount("none", "/", None, MS_REC | MS_PRIVATE)
        mount("tmpfs", config["state"], "tmpfs", NOSUID_NODEV, "mode=755")
        if os.path.exists(config["kept"]):
            subprocess.run([*TAR, "-xpf", config["kept"], "-C", config["state"]], check=True)
    except (SetupError, OSError, subprocess.CalledProcessError) as error:
        print(f"cannot start a container: {error}", file=sys.stderr)
        return FAILED
    while (status := boot_in_child(config)) == REBOOTED:
        reset_cgroup(config["cgroup"])
    if config["kept"] and status in POWERED_OFF:
        draft = config["kept"] + ".new"
        subprocess.run([*TAR, "-cSf", draft, "-C", config["state"], "."], check=True)
        os.replace(draft, config["kept"])
        return 0
    return status


def enter_user_namespace(mappers: list[list[str]]) -> None:
    """Become root in a new user namespace. A child that stays outside maps the IDs."""
    parent = str(os.getpid())
    unshared_reader, unshared_writer = os.pipe()
    child = os.fork()
    if child == 0:
        try:
            os.close(unshared_writer)
            has_unshared = os.read(unshared_reader, 1)
            if has_unshared and _map_ids(parent, mappers):
                os._exit(0)
        finally:
            os._exit(1)
    check(libc.unshare(CLONE_NEWUSER), "create a user namespace")
    os.write(unshared_writer, b"1")
    os.close(unshared_writer)
    os.close(unshared_reader)
    _, wait_status = os.waitpid(child, 0)
    if wait_status != 0:
        raise SetupError("cannot map the subordinate IDs")


def _map_ids(pid: str, mappers: list[list[str]]) -> bool:
    return all(subprocess.call([program, pid, *ids]) == 0 for program, *ids in mappers)


def boot_in_child(config: Config) -> int:
    """Run `boot` in a child process, because a process can create only one PID namespace."""
    child = os.fork()
    if child == 0:
        try:
            os._exit(boot(config))
        finally:
            traceback.print_exc()
            os._exit(1)
    return exit_code(os.waitpid(child, 0)[1])


def reset_cgroup(group: str) -> None:
    """Remove what systemd created in the cgroup, so that a process can join the cgroup again."""
    for directory, _, _ in os.walk(group, topdown=False):
        if directory != group:
            os.rmdir(directory)
    with open(group + "/cgroup.subtree_control", encoding="ascii") as file:
        controllers = file.read().split()
    for controller in controllers:
        write(group + "/cgroup.subtree_control", "-" + controller)


def boot(config: Config) -> int:
    """Boot the container in new namespaces, and return the exit status of its init."""
    libc.prctl(PR_SET_PDEATHSIG, signal.SIGKILL, 0, 0, 0)
    pty_master, pty_slave = pty.openpty()
    try:
        write(config["cgroup"] + "/cgroup.procs", str(os.getpid()))
        flags = CLONE_NEWNS | CLONE_NEWUTS | CLONE_NEWIPC | CLONE_NEWPID | CLONE_NEWNET
        check(libc.unshare(flags | CLONE_NEWCGROUP), "create namespaces")
        tap = open_tap(config["mac"])
        child = os.fork()
        if child == 0:
            run_init(config, os.ttyname(pty_slave))
    except (SetupError, OSError) as error:
        print(f"cannot start a container: {error}", file=sys.stderr)
        return FAILED
    # Keep the pty open. Otherwise it would hang up whenever no process in the container has it
    # open.
    relay(os.pidfd_open(child), {pty_master: config["console"], tap: config["port"]})
    return exit_code(os.waitpid(child, 0)[1])


def open_tap(mac: str) -> int:
    """Create the TAP interface and return the file descriptor for its Ethernet frames."""
    tap = os.open("/dev/net/tun", os.O_RDWR | os.O_CLOEXEC)
    fcntl.ioctl(tap, TUNSETIFF, struct.pack("16sH22x", INTERFACE, IFF_TAP | IFF_NO_PI))
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sock:
        address = bytes.fromhex(mac.replace(":", ""))
        fcntl.ioctl(sock, SIOCSIFHWADDR, struct.pack("16sH6s16x", INTERFACE, ARPHRD_ETHER, address))
    return tap


def relay(pidfd: int, pairs: dict[int, int]) -> None:
    """Copy data both ways between each pair of descriptors, until `pidfd` becomes readable."""
    destinations = pairs | {theirs: ours for ours, theirs in pairs.items()}
    while True:
        ready = select.select([pidfd, *destinations], [], [])[0]
        if pidfd in ready:
            return
        for source in ready:
            try:
                data = os.read(source, 65536)
                if data:
                    os.write(destinations[source], data)
                else:  # the console's reader is gone
                    del destinations[source]
            except OSError:  # the interface is down, or the switch port is closed
                continue


def run_init(config: Config, console: str) -> NoReturn:
    """As PID 1, set up the root file system and exec the image's systemd."""
    env = {
        "container": "strake",
        "PATH": "/usr/sbin:/usr/bin",
        "TERM": "linux",
        "NOTIFY_SOCKET": HOST + "/notify",
        "CREDENTIALS_DIRECTORY": HOST + "/credentials",
    }
    try:
        libc.prctl(PR_SET_PDEATHSIG, signal.SIGKILL, 0, 0, 0)
        name = config["name"].encode()
        check(libc.sethostname(name, len(name)), "set the host name")
        loopback_up()
        if not config["tree"]:  # Only find out whether these mounts are allowed.
            mount("proc", config["state"], "proc", NOSUID_NODEV | MS_NOEXEC)
            mount("sysfs", config["state"], "sysfs", NOSUID_NODEV | MS_NOEXEC | MS_RDONLY)
            os._exit(0)
        set_up_root(config, console)
        os.setsid()
        for capability in HOST_CAPABILITIES:
            check(libc.prctl(PR_CAPBSET_DROP, capability, 0, 0, 0), "drop a capability")
        os.execve("/bin/sh", ["sh", "-c", INIT_SCRIPT], env)
    except (SetupError, OSError, subprocess.CalledProcessError) as error:
        print(f"cannot start a container: {error}", file=sys.stderr)
    os._exit(FAILED)


def set_up_root(config: Config, console: str) -> None:
    """Extract the root file system, add the API file systems and /run/host, and pivot into it."""
    mount("none", "/", None, MS_REC | MS_PRIVATE)
    # Open these first, because the mount on /tmp may hide their paths.
    tree = os.open(config["tree"], os.O_RDONLY)
    work = os.open(config["work"], os.O_PATH)
    state = os.open(config["state"], os.O_PATH)
    new = "/tmp"  # Any directory works: the mount is private and moves with the pivot.
    mount("tmpfs", new, "tmpfs", 0, "mode=755")
    subprocess.run([*TAR, "-xp", "-C", new], stdin=tree, check=True)
    for path, mode in (("/run", "755"), ("/tmp", "1777")):
        mount("tmpfs", new + path, "tmpfs", NOSUID_NODEV, "mode=" + mode)
    if config["mappers"]:
        os.mkdir(new + "/run/tmpfiles.d")
        with open(new + "/run/tmpfiles.d/lab.conf", "w", encoding="ascii") as file:
            file.write(PODMAN_NETWORKS)
    mount(f"/proc/self/fd/{state}/.", new + "/state", None, MS_BIND)
    mount("proc", new + "/proc", "proc", NOSUID_NODEV | MS_NOEXEC)
    # The kernel's settings are read-only, except those of the container's own network namespace.
    bind(new + "/proc/sys", new + "/proc/sys", writable=False)
    bind(new + "/proc/sys/net", new + "/proc/sys/net", writable=True)
    set_boot_id(new)
    # A user namespace may mount proc only if some proc has nothing mounted on it. As in
    # systemd-nspawn, a second one in a private directory serves only that purpose.
    os.mkdir(new + "/run/lab", 0o700)
    os.mkdir(new + "/run/lab/proc")
    mount("proc", new + "/run/lab/proc", "proc", NOSUID_NODEV | MS_NOEXEC)
    mount("sysfs", new + "/sys", "sysfs", NOSUID_NODEV | MS_NOEXEC | MS_RDONLY)
    mount("cgroup2", new + "/sys/fs/cgroup", "cgroup2", NOSUID_NODEV | MS_NOEXEC)
    set_up_dev(new, console)
    bind(f"/proc/self/fd/{work}/.", new + HOST, writable=True)
    pivot(new)


def set_boot_id(new: str) -> None:
    """Cover the host's boot ID with a random one."""
    path = new + "/run/boot_id"
    with open(path, "w", encoding="ascii") as file:
        print(uuid.uuid4(), file=file)
    mount(path, new + "/proc/sys/kernel/random/boot_id", None, MS_BIND)


def set_up_dev(new: str, console: str) -> None:
    """Populate /dev with a private devpts instance, and bind `console` to /dev/console."""
    os.rmdir(new + "/dev")
    make_dev(new, ["/dev/fuse"] if os.path.exists("/dev/fuse") else [], terminal=True)
    os.mkdir(new + "/dev/pts")
    mount("devpts", new + "/dev/pts", "devpts", MS_NOSUID, "newinstance,ptmxmode=666,mode=620")
    os.symlink("pts/ptmx", new + "/dev/ptmx")
    bind(console, new + "/dev/console", writable=True, device=True)


def pivot(new: str) -> None:
    """Make `new` the read-only root, and detach the host's mounts."""
    pivot_root(new)
    mount("none", "/", None, MS_BIND | MS_REMOUNT | MS_RDONLY)
    # systemd expects the container manager to make mounts shared, and needs mount propagation to
    # pass credentials to units.
    mount("none", "/", None, MS_REC | MS_SHARED)


if __name__ == "__main__":
    if sys.argv[1] == RESET:
        enter_user_namespace(json.loads(sys.argv[3]))
        reset_cgroup(sys.argv[2])
    else:
        sys.exit(main(sys.argv[1]))
