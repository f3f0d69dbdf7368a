"""Call functions on a machine as root, over one SSH connection.

The image has none of the called code. The host sends the source of `services.update.push.server`
when it connects, and then one JSON line for each call. Before the machine answers with a result or
an error, it may send `read` requests, for parts of the call's blobs or for modules of the work
tree. The server's module describes the messages.
"""

import json
import os
import re
import shlex
import subprocess
import tempfile
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

from services.lib.text.controls import drop_unprintable
from tools.push.errors import Disconnected, PushError

Blobs = Mapping[str, bytes]
"""The data that a called function may read, by name."""

_CODE = Path(__file__).resolve().parents[2]
_PACKAGE = "services.update.push"
_READY = b"ready for a push\n"
_MODULE = re.compile(r"services(/\w+)*\.py")
_CLOSE_S = 2.0


class Session:
    """A connection, which the first call opens.

    Args:
        name: the machine's name, for messages.
        ssh: the command that runs a shell command, which is appended, on the machine.
    """

    def __init__(self, name: str, ssh: Sequence[str], env: Mapping[str, str]) -> None:
        self.name = name
        self._ssh = ssh
        self._env = env
        self._process: subprocess.Popen[bytes] | None = None
        self._errors = tempfile.TemporaryFile()  # noqa: SIM115  It lasts as long as the session.

    @property
    def has_ended(self) -> bool:
        """Whether an open connection has ended between two calls, as it does at a reboot."""
        return self._process is not None and self._process.poll() is not None

    def call(self, function: str, blobs: Blobs | None = None, **arguments: object) -> Any:
        """Call a function such as `facts:machine`, and return its result.

        Raises:
            Disconnected: the connection failed. The next call opens another one.
            PushError: the function failed.
        """
        try:
            process = self._process or self._open()
            assert process.stdout is not None
            self._send({"call": f"{_PACKAGE}.{function}", "arguments": arguments})
            while "read" in (message := json.loads(process.stdout.readline())):
                self._answer(message, blobs or {})
        except (BrokenPipeError, EOFError, ValueError) as error:
            raise self._lost() from error
        if "error" in message:
            text, hint = (drop_unprintable(message[key]) for key in ("error", "hint"))
            raise PushError(f"{self.name}: {text}", hint)
        return message["result"]

    def close(self) -> None:
        """Close the connection, if it is open."""
        process, self._process = self._process, None
        if process is None:
            return
        assert process.stdin is not None and process.stdout is not None
        with suppress(BrokenPipeError):
            process.stdin.close()
        with suppress(subprocess.TimeoutExpired):
            process.wait(_CLOSE_S)
        process.kill()
        process.wait()
        process.stdout.close()

    def _open(self) -> subprocess.Popen[bytes]:
        server = (_CODE / _PACKAGE.replace(".", "/") / "server.py").read_bytes()
        program = f"import sys; exec(sys.stdin.buffer.read({len(server)}))"
        self._errors.seek(0)
        self._errors.truncate()
        try:
            process = self._process = subprocess.Popen(
                [*self._ssh, shlex.join(["sudo", "-n", "python3", "-IBc", program])],
                env={**os.environ, **self._env},
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=self._errors,
            )
        except OSError as error:
            raise PushError(f"cannot run ssh: {error.strerror}", "install OpenSSH") from error
        assert process.stdin is not None and process.stdout is not None
        process.stdin.write(server)
        process.stdin.flush()
        # This reads lines until the server's greeting, and so skips whatever the login prints.
        if _READY not in process.stdout:
            raise EOFError
        return process

    def _answer(self, request: Mapping[str, Any], blobs: Blobs) -> None:
        """Send the requested part of a blob or a module. For an unknown name, the size is None."""
        name = request["read"]
        offset = request["offset"]
        data = blobs.get(name)
        if data is None and _MODULE.fullmatch(name) and (_CODE / name).is_file():
            data = (_CODE / name).read_bytes()
        part = b"" if data is None else data[offset : offset + request["size"]]
        self._send({"size": None if data is None else len(part)}, part)

    def _send(self, message: Mapping[str, object], data: bytes = b"") -> None:
        assert self._process is not None and self._process.stdin is not None
        self._process.stdin.write(json.dumps(message).encode() + b"\n" + data)
        self._process.stdin.flush()

    def _lost(self) -> Disconnected:
        """Close the connection, and return an error with the last line of ssh's error output."""
        self.close()
        self._errors.seek(0)
        last = self._errors.read().decode(errors="replace").strip().rpartition("\n")[2]
        reason = drop_unprintable(last).rstrip(".") or "the connection was closed"
        hint = "check that ssh can log in to it"
        if reason.startswith("sudo: "):
            hint = "connect as a user who can use sudo without a password, such as core"
        return Disconnected(f"cannot reach {self.name}: {reason}", hint)
