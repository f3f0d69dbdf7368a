"""Reach a host's API through the user's own `ssh`, with its configuration and its agent.

On the host, `gear dial-stdio` connects the session to the Unix socket.
"""

from __future__ import annotations

import os
import shlex
import socket
import subprocess
import tempfile
import threading
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import IO

from services.containers.api.errors import Unreachable
from services.containers.client.locator import Host

READY = b"gear-api-ready\n"
"""The first line of `dial-stdio`. What comes before it is the output of the shell's startup."""

_NOT_INSTALLED = 127
_SSH_FAILED = 255
_KEPT_OUTPUT_BYTES = 256
_REMOTE_SCRIPT = (
    'PATH="$PATH:/usr/local/bin:$HOME/.local/bin"; '
    "command -v gear >/dev/null && exec gear {0}; exec strake run gear {0}"
)
_FIXED_OPTIONS = ("-T", "-oRemoteCommand=none", "-oClearAllForwardings=yes")
_DEFAULTS = {"ConnectTimeout": 10, "ServerAliveInterval": 15}
"""These apply unless the user's configuration sets them."""
_NEEDS_ANSWER = ("Permission denied", "Host key verification failed")
_terminal = threading.Lock()


class _Session(socket.socket):
    """Our end of the socket pair that is ssh's standard input and output."""

    process: subprocess.Popen[bytes]

    def close(self) -> None:
        super().close()
        try:
            self.process.wait(2)
        except subprocess.TimeoutExpired:
            self.process.kill()
            self.process.wait()


def destination(host: Host) -> list[str]:
    user = ["-l", host.user] if host.user else []
    port = ["-p", str(host.port)] if host.port else []
    return [*user, *port, "--", host.name]


def remote_command(words: Sequence[str]) -> str:
    """Return the line for the host's login shell that runs gear with these arguments."""
    return f"sh -c {shlex.quote(_REMOTE_SCRIPT.format(shlex.join(words)))}"


def configuration(host: Host) -> dict[str, str]:
    """Return the settings that ssh would use for the host, with lowercase names."""
    try:
        argv = ["ssh", "-G", *destination(host)]
        done = subprocess.run(argv, stdin=subprocess.DEVNULL, capture_output=True, check=False)
    except FileNotFoundError:
        raise Unreachable("ssh is not installed", "install the OpenSSH client") from None
    lines = done.stdout.decode(errors="replace").splitlines()
    return {name: value for name, _, value in (line.partition(" ") for line in lines)}


def connect(host: Host, settings: Mapping[str, str]) -> socket.socket:
    """Return a connection to the host's API. Raises Unreachable."""
    defaults = [
        f"-o{name}={value}"
        for name, value in _DEFAULTS.items()
        if settings.get(name.lower(), "0") in ("0", "none")
    ]
    if not _has_terminal():
        return _open(host, defaults)
    # Hosts connect in parallel, but only one at a time may ask for a password or a confirmation.
    # So the first attempt asks nothing, and a second one holds the terminal's lock.
    try:
        return _open(host, [*defaults, "-oBatchMode=yes"])
    except Unreachable as error:
        if not any(text in error.message for text in _NEEDS_ANSWER):
            raise
    with _terminal:
        return _open(host, defaults)


def _has_terminal() -> bool:
    try:
        os.close(os.open("/dev/tty", os.O_RDONLY))
    except OSError:
        return False
    return True


def _open(host: Host, options: Sequence[str]) -> socket.socket:
    command = remote_command(["dial-stdio"])
    argv = ["ssh", *_FIXED_OPTIONS, *options, *destination(host), command]
    ours, theirs = socket.socketpair()
    # A file, because a pipe would stay open in the master process of ControlPersist.
    with ours, tempfile.TemporaryFile() as stderr:
        with theirs:
            process = subprocess.Popen(
                argv, stdin=theirs.fileno(), stdout=theirs.fileno(), stderr=stderr
            )
        session = _Session(fileno=ours.detach())
        session.process = process
        try:
            seen = b""
            with suppress(ConnectionError):
                while not seen.endswith(READY) and (data := session.recv(4096)):
                    seen = seen[-_KEPT_OUTPUT_BYTES:] + data
            if not seen.endswith(READY):
                raise _explain(host, process.wait(), stderr, seen)
        except BaseException:
            process.terminate()
            session.close()
            raise
    return session


def _ssh_failure(host: Host, lines: Sequence[str]) -> Unreachable:
    # With ProxyJump, the last line only says that the connection was closed.
    causes = [line for line in lines if not line.startswith("Connection closed by UNKNOWN")]
    cause = (causes or lines)[-1].removeprefix("ssh: ").rstrip(".")
    message = f"cannot connect over ssh: {cause}"
    if "Permission denied" in cause and not host.user:
        return Unreachable(message, f"check your key, or name the user, as in core@{host}")
    login = [word for word in destination(host) if word != "--"]
    return Unreachable(message, "check that you can log in", command=shlex.join(["ssh", *login]))


def _explain(host: Host, status: int, stderr: IO[bytes], stdout: bytes) -> Unreachable:
    stderr.seek(0)
    lines = (stdout + b"\n" + stderr.read()).decode(errors="replace").splitlines()
    lines = [line.strip() for line in lines if line.strip()] or [f"exit status {status}"]
    if status == _NOT_INSTALLED:
        return Unreachable(
            "gear is not installed there", "update the host's OS, or put gear on its PATH"
        )
    if status != _SSH_FAILED:
        fields = {name: text for name, _, text in (line.partition(": ") for line in lines)}
        message = fields.get("error", f"cannot start gear: {lines[-1]}")
        return Unreachable(message.rstrip("."), fields.get("hint", ""))
    return _ssh_failure(host, lines)
