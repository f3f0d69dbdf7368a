"""The lab backend that runs a root file system in Linux namespaces.

A container shares the host's kernel but has none of its hardware devices, and sees only the lab's
network. All of its storage is in memory. For an ordinary user, it runs in a user namespace.
"""

import json
import os
import select
import socket
import subprocess
import tempfile
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from services.lib.proc import FIXED_ENV, Completed, Output, run
from services.lib.systemd import systemctl
from tools.lab import enter, inotify, subordinate_ids
from tools.lab.cgroups import new_cgroup
from tools.lab.errors import LabError, NotAllowed
from tools.lab.lab import SwitchPort
from tools.sandbox.enter import FAILED
from tools.vm import evidence
from tools.vm.serial import Serial
from tools.vm.spec import Credential

_BOOT_TIMEOUT_S = 300.0
_COMMAND_TIMEOUT_S = 300.0
_POLL_S = 0.1
_TUN = "/dev/net/tun"
_NOT_ALLOWED_HINT = "allow user namespaces, or run as root; a container needs --privileged"
_NAMESPACES = ("--mount", "--uts", "--ipc", "--net", "--pid", "--cgroup")
# Without --expand-environment=no, systemd would expand ${…} before the shell sees it.
_SYSTEMD_RUN = (
    "systemd-run", "--quiet", "--wait", "--pipe", "--collect",
    "--expand-environment=no",
    # If INVOCATION_ID is set, podman leaves its containers in the cgroup of the command's unit. A
    # command that runs over SSH does not have that variable either.
    "--property=UnsetEnvironment=INVOCATION_ID",
)  # fmt: skip


@dataclass(frozen=True, slots=True)
class ContainerBackend:
    """A backend that boots containers from `tree`, the `root.tar` of os/rootfs:tree.

    With `kept`, STATE is loaded from that archive if it exists, and `power_off` saves it there.
    """

    tree: Path
    kept: Path | None = None

    @contextmanager
    def start(
        self, name: str, port: SwitchPort, credentials: Sequence[Credential]
    ) -> Iterator[Container]:
        """Start a container and yield it when it has finished booting.

        If other labs use up the user's inotify instances, this first waits for them.

        Raises:
            NotAllowed: this host or user cannot run containers.
            LabError: the boot failed or timed out.
        """
        with ExitStack() as stack:
            stack.enter_context(inotify.SLOTS.for_system())
            place = tempfile.TemporaryDirectory(prefix="strake-lab-")
            work = Path(stack.enter_context(place))
            (work / "credentials").mkdir()
            (work / "state").mkdir()
            (work / "tree").symlink_to(self.tree.absolute())
            for credential in credentials:
                (work / "credentials" / credential.name).write_bytes(credential.value)
            ready = stack.enter_context(socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM))
            ready.bind(str(work / "notify"))
            ours, theirs = socket.socketpair()
            stack.callback(theirs.close)
            evidence_copy = evidence.new_console(name)
            console = Serial(ours, time.monotonic(), work / "console.log", copy=evidence_copy)
            stack.callback(console.close)
            config = enter.Config(
                name=name,
                mappers=subordinate_ids.mappers(),
                tree=os.fspath(work / "tree"),
                state=os.fspath(work / "state"),
                kept=os.fspath(self.kept or ""),
                work=os.fspath(work),
                cgroup=os.fspath(stack.enter_context(new_cgroup(f"strake-{name}-{os.getpid()}"))),
                console=theirs.fileno(),
                port=port.sock.fileno(),
                mac=port.mac,
            )
            process = _enter(config, work)
            stack.callback(process.wait)
            stack.callback(process.kill)
            theirs.close()
            _wait_ready(ready, process, console, work)
            # systemd also sends a notification on every reload. Nobody reads the socket from now
            # on, so close it, or systemd would block once it is full.
            ready.close()
            yield Container(process, work / "tree", console)


@dataclass(frozen=True, slots=True)
class Container:
    """A running container.

    Attributes:
        process: the `enter` program, which boots the container again when it reboots.
        tree_link: a symbolic link to the root file system of the next boot.
    """

    process: subprocess.Popen[bytes]
    tree_link: Path
    console: Serial

    @property
    def pid(self) -> int:
        """The host PID of the container's init. During a reboot, this waits for the next init."""
        deadline = time.monotonic() + _BOOT_TIMEOUT_S
        while self.process.poll() is None and time.monotonic() < deadline:
            # The `enter` program has one child, which relays the console and the network during one
            # boot. The only child of that relay is the container's init.
            relay = _only_child(self.process.pid)
            init = relay and _only_child(relay)
            if init and _runs_systemd(init):
                return init
            time.sleep(_POLL_S)
        raise LabError("the container is not running", self.console.tail)

    def use_tree(self, tree: Path) -> None:
        """Use another root file system from the next boot on, as an update does."""
        self.tree_link.unlink()
        self.tree_link.symlink_to(tree.absolute())

    def run(
        self,
        command: str,
        *,
        stdin: bytes = b"",
        check: bool = True,
        timeout: float | None = None,
    ) -> Completed:
        """Run a shell command as root in a transient unit."""
        argv = (*self._nsenter(), *_SYSTEMD_RUN, "sh", "-c", command)
        return run(argv, stdin=stdin, check=check, timeout=timeout or _COMMAND_TIMEOUT_S)

    def shell(self) -> int:
        """Run an interactive root shell on the user's terminal and return its exit status."""
        env = {**FIXED_ENV, "TERM": os.environ.get("TERM", "dumb"), "HOME": "/root"}
        argv = (*self._nsenter(), "/bin/bash", "-l")
        return run(argv, env=env, output=Output.TERMINAL, check=False).returncode

    def reboot(self) -> None:
        """Reboot the container and wait until it has finished booting."""
        before = self.pid
        self.run("systemctl reboot", check=False)
        deadline = time.monotonic() + _BOOT_TIMEOUT_S
        while self.pid == before or not self._has_booted():
            if time.monotonic() > deadline:
                raise LabError("the container did not reboot", self.console.tail)
            time.sleep(_POLL_S)

    def power_off(self) -> None:
        """Shut down, unless the container has done so. Raises LabError if STATE was not saved."""
        with suppress(LabError):
            self.run("systemctl poweroff", check=False)
        if self.process.wait():
            messages = self.tree_link.with_name("messages").read_text(errors="replace")
            raise LabError("the container did not shut down cleanly", messages.strip())

    def _has_booted(self) -> bool:
        argv = (*self._nsenter(), *systemctl.command("is-system-running", "--wait"))
        state = run(argv, check=False, timeout=_BOOT_TIMEOUT_S).text.strip()
        return state in ("running", "degraded")

    def _nsenter(self) -> tuple[str, ...]:
        user = ("--user",) if os.geteuid() else ()
        return ("nsenter", f"--target={self.pid}", *user, *_NAMESPACES, "--root", "--wd")


def check_allowed() -> None:
    """Set up the namespaces of a container, and leave them again.

    Raises:
        NotAllowed: this host or user cannot run containers. The hint says what to change.
    """
    mappers = subordinate_ids.mappers()
    if not os.access(_TUN, os.R_OK | os.W_OK):
        raise NotAllowed(f"{_TUN} is not accessible", f"sudo modprobe tun; sudo chmod 666 {_TUN}")
    with (
        tempfile.TemporaryDirectory(prefix="strake-lab-") as work,
        new_cgroup(f"strake-probe-{os.getpid()}") as cgroup,
        socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as console,
        socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as port,
    ):
        config = enter.Config(
            name="probe",
            mappers=mappers,
            tree="",  # Without a tree, `enter` exits when it has set up the namespaces.
            state=work,
            kept="",
            work=work,
            cgroup=os.fspath(cgroup),
            console=console.fileno(),
            port=port.fileno(),
            mac="52:54:00:00:00:01",
        )
        if _enter(config, Path(work)).wait():
            output = Path(work, "messages").read_text(errors="replace").strip()
            raise NotAllowed("; ".join(output.splitlines()), _NOT_ALLOWED_HINT)


def _enter(config: enter.Config, work: Path) -> subprocess.Popen[bytes]:
    """Start the `enter` program. Its output goes to the file `messages` in `work`."""
    with (work / "messages").open("wb") as messages:
        return subprocess.Popen(
            [*enter.ARGV, json.dumps(config)],
            env={**FIXED_ENV, **enter.ENV},
            stdin=subprocess.DEVNULL,
            stdout=messages,
            stderr=messages,
            pass_fds=[config["console"], config["port"]],
        )


def _wait_ready(
    ready: socket.socket, process: subprocess.Popen[bytes], console: Serial, work: Path
) -> None:
    """Wait until systemd sends READY=1 to signal that the boot has finished (sd_notify(3))."""
    pidfd = os.pidfd_open(process.pid)
    deadline = time.monotonic() + _BOOT_TIMEOUT_S
    try:
        while True:
            left = max(0.0, deadline - time.monotonic())
            readable = select.select([ready.fileno(), pidfd], [], [], left)[0]
            if ready.fileno() in readable:
                if b"READY=1" in ready.recv(65536).splitlines():
                    return
                continue
            # Either the process has exited, which makes its pidfd readable, or the time is up.
            output = (work / "messages").read_text(errors="replace").strip()
            if readable and process.wait() == FAILED:
                raise NotAllowed(output, _NOT_ALLOWED_HINT)
            how = (
                "exited while booting" if readable else f"did not boot within {_BOOT_TIMEOUT_S:g} s"
            )
            raise LabError(f"the container {how}", console.tail)
    finally:
        os.close(pidfd)


def _only_child(parent: int) -> int | None:
    try:
        children = Path(f"/proc/{parent}/task/{parent}/children").read_text().split()
    except FileNotFoundError, ProcessLookupError:
        return None
    return int(children[0]) if children else None


def _runs_systemd(pid: int) -> bool:
    """Return whether an init has left the host's root file system and started systemd."""
    try:
        return Path(f"/proc/{pid}/comm").read_text().startswith("systemd")
    except FileNotFoundError, ProcessLookupError:
        return False
