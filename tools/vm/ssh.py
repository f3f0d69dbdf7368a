"""SSH access to a machine: key generation, ssh arguments and connection sharing."""

import selectors
import shutil
import socket
import tempfile
import time
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from services.lib.proc import run
from tools.vm.programs import Programs

USER = "core"
_POLL_S = 0.25
_BANNER_S = 5.0
_MAX_PROBES = 4
_REPLACE_PROBE_S = 60.0
"""How long to wait before the oldest of `_MAX_PROBES` silent connections is replaced.

Until sshd starts, connections queue in the guest, even those that the host has closed. If sshd
finds ten of them, it drops new logins. So new connections must be rare.
"""
_KEEPALIVE_S = 15
"""The keepalive interval. A machine that has rebooted resets the connection on a keepalive."""
_TIMEOUT_S = 300
"""The connection timeout. An emulated machine on a busy host can be silent for minutes."""


@dataclass(frozen=True, slots=True)
class Login:
    """The settings for an SSH connection to a machine."""

    port: int
    key: Path
    user: str = USER

    def arguments(self, command: Sequence[str] = (), *, terminal: bool = False) -> tuple[str, ...]:
        """Return the arguments for ssh, which joins `command` with spaces for the guest's shell.

        The host key is not checked. It was only just generated, and the connection goes over
        loopback to a process that we started.
        """
        options = {
            "IdentitiesOnly": "yes",
            "IdentityFile": _quoted_path(self.key),
            "StrictHostKeyChecking": "no",
            "UserKnownHostsFile": "/dev/null",
            "GlobalKnownHostsFile": "/dev/null",
            "BatchMode": "yes",
            "LogLevel": "ERROR",
            "ConnectTimeout": _TIMEOUT_S,
            "ServerAliveInterval": _KEEPALIVE_S,
            "ServerAliveCountMax": _TIMEOUT_S // _KEEPALIVE_S,
        }
        args = [word for name, value in options.items() for word in ("-o", f"{name}={value}")]
        args += ["-t"] if terminal else []
        return (
            "-F",
            "/dev/null",
            *args,
            "-p",
            str(self.port),
            f"{self.user}@127.0.0.1",
            *command,
        )


def _quoted_path(path: Path) -> str:
    """Quote a path for ssh_config(5). Unlike `-i`, that also works for a path with a `%`."""
    escaped = str(path).replace("\\", "\\\\").replace('"', '\\"').replace("%", "%%")
    return f'"{escaped}"'


class ControlMaster:
    """An SSH control master that all commands share. Under emulation each login takes seconds."""

    def __init__(self, login: Login, programs: Programs) -> None:
        self._login = login
        self._programs = programs
        # The machine's own directory may exceed the length limit for socket paths.
        self._directory = Path(tempfile.mkdtemp(prefix="strake-ssh-"))

    def options(self) -> tuple[str, ...]:
        """Return the ssh options that use the master connection, starting it if needed."""
        path = self._directory / "s"
        if not path.exists():
            args = ("-M", "-N", "-f", "-S", str(path), *self._login.arguments())
            run(self._programs.argv("ssh", *args), env=self._programs.env, check=False)
        return ("-S", str(path))

    def close(self) -> None:
        """Close the master connection. Commands that are still using it fail."""
        path = self._directory / "s"
        if path.exists():
            args = ("-S", str(path), "-O", "exit", *self._login.arguments())
            run(self._programs.argv("ssh", *args), env=self._programs.env, check=False)
        shutil.rmtree(self._directory, ignore_errors=True)


def make_key(directory: Path, programs: Programs) -> Path:
    """Generate an Ed25519 key pair in `directory` and return the path of the private key."""
    key = directory / "id_ed25519"
    for stale in (key, key.with_suffix(".pub")):
        stale.unlink(missing_ok=True)
    args = ("-q", "-t", "ed25519", "-N", "", "-C", "strake-vm", "-f", key)
    programs.run("ssh-keygen", *args)
    return key


def public_key(key: Path) -> str:
    """Return the public key of a key pair as a line for authorized_keys."""
    return key.with_suffix(".pub").read_text(encoding="utf-8").strip()


def wait_for_banner(port: int, timeout: float) -> bool:
    """Wait for an SSH banner on a loopback port. Return False after `timeout` seconds.

    A successful connection is not enough, because QEMU accepts connections long before the guest
    does. A connection that stays silent may never have reached the guest, so a new one is opened
    every five seconds, up to four. The earlier connections stay open, because the guest may just be
    slow to answer.
    """
    deadline = time.monotonic() + timeout
    probes: list[socket.socket] = []
    try:
        while True:
            if len(probes) == _MAX_PROBES:
                probes.pop(0).close()
            with suppress(OSError):
                probes.append(socket.create_connection(("127.0.0.1", port), _BANNER_S))
            wait_s = _BANNER_S
            if len(probes) == _MAX_PROBES:
                wait_s = min(_REPLACE_PROBE_S, deadline - time.monotonic())
            for probe in _readable(probes, wait_s):
                probes.remove(probe)
                with probe, suppress(OSError):
                    if probe.recv(4) == b"SSH-":
                        return True
            if time.monotonic() + _POLL_S > deadline:
                return False
            time.sleep(_POLL_S)
    finally:
        for probe in probes:
            probe.close()


def _readable(probes: Sequence[socket.socket], timeout: float) -> list[socket.socket]:
    with selectors.DefaultSelector() as selector:
        for probe in probes:
            selector.register(probe, selectors.EVENT_READ, probe)
        return [key.data for key, _ in selector.select(timeout if probes else 0)]
