"""Reach a machine's web console through an SSH connection, and get login links over it.

One ssh process holds the connection, as a control master. Commands and the port forwarding share
it, so the user authenticates once.
"""

from __future__ import annotations

import json
import os
import re
import shlex
import socket
import subprocess
import tempfile
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path

from services.lib import proc
from services.lib.errors import StrakeError
from services.lib.text.controls import drop_unprintable

_POLL_S = 0.05
_COMMAND_TIMEOUT_S = 1800.0
_NOT_LOADED = 69
"""The exit status of `strakectl console` without the extension."""
_USAGE = 2
_NOT_FOUND = 127
_OVERRIDES = ("-oControlPersist=no", "-oRemoteCommand=none", "-oRequestTTY=no")
"""Settings in the user's ssh_config that would detach the connection or replace the commands."""
_PATH = re.compile(r"/[\x21-\x7e]*")
_ADDRESS = re.compile(r"(?:[\d.]+|\[[0-9a-f:.]+\]):\d+")


class TunnelError(StrakeError):
    """The machine cannot be reached, or did not issue a login link."""


class NotEnabledError(TunnelError):
    """The machine has not loaded the extension."""


@dataclass(frozen=True, slots=True)
class SshTarget:
    """How to reach a machine with ssh.

    Attributes:
        name: the machine's name or address, for messages and for the URL.
        program: the command that runs ssh.
        arguments: its options, followed by the destination.
    """

    name: str
    program: Sequence[str]
    arguments: Sequence[str]
    env: Mapping[str, str] = field(default_factory=dict)

    @property
    def local_name(self) -> str:
        """A name for the loopback address that is specific to this machine (RFC 6761).

        Cookies ignore ports, so the sessions of two machines at 127.0.0.1 would replace each other.
        """
        label = re.sub(r"[^a-z0-9]+", "-", self.name.rpartition("@")[2].lower())[:63].strip("-")
        return f"{label or 'machine'}.localhost"


class Tunnel:
    """An open SSH connection. `port` on the loopback interface leads to the web console."""

    def __init__(
        self, machine: SshTarget, master: subprocess.Popen[bytes], control: Path, port: int
    ) -> None:
        self.machine = machine
        self.port = port
        self._master = master
        self._control = control
        self._forwarding = False

    @property
    def is_open(self) -> bool:
        """Whether the connection still exists."""
        return self._master.poll() is None

    def link(self, user: str | None = None) -> str:
        """Return a URL that logs in once, by default as the user of the connection.

        Raises:
            TunnelError: the machine issued no token, or the port cannot be forwarded.
        """
        command = ["sudo", "-n", "strakectl", "console", "--json"]
        result = self._ssh((), shlex.join([*command, *([f"--user={user}"] if user else [])]))
        if result.returncode != 0:
            raise _refusal(self.machine.name, result)
        path, address = _parse(self.machine.name, result.stdout)
        if not self._forwarding:
            self._forward(address)
        return f"http://{self.machine.local_name}:{self.port}{path}"

    def run(self, command: str, stdin: bytes = b"") -> str:
        """Run a shell command as root, and return its output. Raises TunnelError."""
        result = self._ssh((), shlex.join(["sudo", "-n", "sh", "-ec", command]), stdin=stdin)
        if result.returncode != 0:
            raise _remote_error(self.machine.name, result)
        return result.text

    def _forward(self, address: str) -> None:
        if self._ssh(("-O", "forward", "-L", f"localhost:{self.port}:{address}")).returncode != 0:
            raise TunnelError(f"cannot listen on local port {self.port}", "choose another --port")
        self._forwarding = True

    def _ssh(self, options: Sequence[str], *command: str, stdin: bytes = b"") -> proc.Completed:
        machine = self.machine
        shared = ("-S", str(self._control), "-oControlMaster=no", "-oBatchMode=yes", *_OVERRIDES)
        argv = (*machine.program, *shared, *options, *machine.arguments, *command)
        return proc.run(
            argv,
            env=machine.env,
            base=os.environ,
            stdin=stdin,
            check=False,
            timeout=_COMMAND_TIMEOUT_S,
        )


@contextmanager
def connected(machine: SshTarget, port: int = 0) -> Iterator[Tunnel]:
    """Connect to a machine. ssh asks its questions on the terminal. Port 0 selects a free port.

    Raises:
        TunnelError: ssh is missing, or failed to connect.
    """
    with tempfile.TemporaryDirectory(prefix="console-") as directory:
        control = Path(directory, "s")
        log = Path(directory, "log")
        argv = (*machine.program, "-M", "-N", "-S", str(control), *_OVERRIDES, *machine.arguments)
        try:
            with log.open("wb") as output:
                master = subprocess.Popen(
                    argv,
                    env={**os.environ, **machine.env},
                    stdin=subprocess.DEVNULL,
                    stdout=output,
                    stderr=output,
                )
        except OSError as error:
            raise TunnelError(f"cannot run ssh: {error.strerror}", "install OpenSSH") from error
        try:
            # ssh creates the socket when it has authenticated, and has its own timeouts.
            while not control.exists():
                if master.poll() is not None:
                    reason = _last_line(log.read_bytes()) or f"status {master.returncode}"
                    raise TunnelError(
                        f"cannot connect to {machine.name}: {reason}",
                        "check that ssh can log in to it",
                    )
                time.sleep(_POLL_S)
            yield Tunnel(machine, master, control, port or _free_port())
        finally:
            master.terminate()
            master.wait()


def _parse(name: str, output: bytes) -> tuple[str, str]:
    """Return the path of a login link and the console's address.

    They are in a flat JSON object at the end of the output. A shell may have printed text first.
    """
    try:
        report = json.loads(output[output.rindex(b"{") :])
        if _PATH.fullmatch(report["path"]) and _ADDRESS.fullmatch(report["local"]):
            return report["path"], report["local"]
    except (ValueError, KeyError, TypeError):
        pass
    raise TunnelError(f"{name} did not answer with a login link")


def _refusal(name: str, result: proc.Completed) -> TunnelError:
    if result.returncode == _NOT_LOADED:
        return NotEnabledError(
            f"the web console is not enabled on {name}",
            "add --enable, which also opens the machine's port 9090",
        )
    if result.returncode == _USAGE:
        return TunnelError(f"the release on {name} has no web console", "update the machine")
    if result.returncode == _NOT_FOUND or b"command not found" in result.stderr:
        return TunnelError(f"{name} lacks sudo or strakectl", "check the address")
    return _remote_error(name, result)


def _remote_error(name: str, result: proc.Completed) -> TunnelError:
    """Return the `error:` and `hint:` lines of a command, or else its last line."""
    found = dict(re.findall(rb"^(error|hint): (.*)", result.stderr, re.MULTILINE))
    reason = _last_line(found.get(b"error", result.stderr)) or f"status {result.returncode}"
    hint = _last_line(found.get(b"hint", b""))
    if reason.startswith("sudo: "):
        hint = "connect as a user who can use sudo without a password, such as core"
    return TunnelError(f"{name}: {reason}", hint)


def _last_line(output: bytes) -> str:
    line = output.decode(errors="replace").strip().rpartition("\n")[2]
    return drop_unprintable(line).rstrip(".")


def _free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as probe:
        return int(probe.getsockname()[1])
