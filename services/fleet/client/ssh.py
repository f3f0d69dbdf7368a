"""Running the system's ssh client, optionally through a bastion host."""

from __future__ import annotations

import os
import select
import shlex
import sys
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from services.fleet.client.errors import FleetError
from services.fleet.client.options import ASKPASS_PID_VARIABLE, PROGRAM_PATH_VARIABLE, Options

PORT = 22
CONNECT_FAILURES = (127, 255)
"""The exit statuses of `run` if ssh is not installed (127) or cannot connect (255)."""
_NOT_FOUND = CONNECT_FAILURES[0]
_SILENT_OPTIONS = ("BatchMode=yes", "LogLevel=QUIET")
_SILENT_TIMEOUT_S = 3
"""A short connect timeout for attempts that have a fallback."""
_REPLY_TIMEOUT_S = 10.0
"""The timeout for a reply on stdin. A script provides its reply at once or never."""


def address(text: str, port: int = PORT) -> tuple[str, int]:
    """Parse `HOST`, `HOST:PORT`, `::1` or `[::1]:22` into host and port. Raises FleetError."""
    host, colon, port_text = text.rpartition(":")
    is_bare_ipv6 = ":" in host and not host.endswith("]")
    if not colon or is_bare_ipv6 or text.endswith("]"):
        return text.strip("[]"), port
    if not port_text.isdecimal():
        raise FleetError(f"{text} has an invalid port", "expected HOST or HOST:PORT")
    return host.strip("[]"), int(port_text)


def command(
    options: Options,
    host: str,
    port: int = PORT,
    arguments: Sequence[str] = (),
    *,
    direct: bool = False,
    silent: bool = False,
) -> list[str]:
    """Build the ssh command line for a host. The caller may append a remote command.

    `direct` bypasses `--tunnel`. `silent` suppresses prompts and connection errors.
    """
    timeout = max(1, round(options.ssh_timeout))
    settings = [f"ConnectTimeout={min(_SILENT_TIMEOUT_S, timeout) if silent else timeout}"]
    if silent:
        settings += _SILENT_OPTIONS
    settings += _host_key_options(options)
    if options.tunnel and not direct:
        bastion, bastion_port = address(options.tunnel)
        proxy = command(
            options, bastion, bastion_port, ("-W", "[%h]:%p"), direct=True, silent=silent
        )
        settings.append(f"ProxyCommand={shlex.join(proxy)}")
    argv = ["ssh", "-l", options.ssh_username, "-p", str(port)]
    argv += [word for setting in settings for word in ("-o", setting)]
    return [*argv, *arguments, "--", host]


def _host_key_options(options: Options) -> Sequence[str]:
    if not options.strict_host_key_checking:
        files = ("UserKnownHostsFile=/dev/null", "GlobalKnownHostsFile=/dev/null")
        return ("StrictHostKeyChecking=no", *files, "LogLevel=ERROR")
    file = Path(options.known_hosts_file).expanduser()
    with suppress(OSError):  # ssh reports the error if it cannot save a host key.
        file.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    return ("StrictHostKeyChecking=ask", f'UserKnownHostsFile="{file}"')


def run(argv: Sequence[str]) -> int:
    """Run a program in the foreground and return its exit status, or 128+N after signal N."""
    sys.stdout.flush()
    status = os.spawnvpe(os.P_WAIT, argv[0], list(argv), {**os.environ, **askpass_environment()})
    if status == _NOT_FOUND and not _installed(argv[0]):
        print(f"{argv[0]} is not installed", file=sys.stderr)
    return status if status >= 0 else 128 - status


def askpass_environment() -> dict[str, str]:
    """Return the environment that routes ssh's host key prompt through `fleetctl` as SSH_ASKPASS.

    ssh only prompts on a terminal, but scripts written for fleet 1.0 pipe `yes` to stdin. Scripts
    that pipe nothing must not block on a terminal prompt. The result is empty if stdin is a
    terminal.
    """
    program = os.path.abspath(os.environ.get(PROGRAM_PATH_VARIABLE) or sys.argv[0])
    if os.isatty(0) or not (os.path.isfile(program) and os.access(program, os.X_OK)):
        return {}
    return {
        "SSH_ASKPASS": program,
        "SSH_ASKPASS_REQUIRE": "force",
        ASKPASS_PID_VARIABLE: str(os.getpid()),
    }


def askpass(prompt: str) -> int:
    """Act as SSH_ASKPASS: read the reply to a host key prompt from stdin. Refuse other prompts."""
    if "yes/no" not in prompt:
        return 1
    print(prompt, end="", file=sys.stderr, flush=True)
    reply = b""
    source = _original_stdin()
    # Read one byte at a time, because the rest of stdin belongs to the remote command.
    while source is not None and not reply.endswith(b"\n"):
        readable, _, _ = select.select((source,), (), (), _REPLY_TIMEOUT_S)
        character = os.read(source, 1) if readable else b""
        if not character:
            break
        reply += character
    word = reply.decode("utf-8", "replace").strip().lower()
    print("yes" if word in ("y", "yes") else "no", flush=True)
    return 0


def _original_stdin() -> int | None:
    """Open the original `fleetctl`'s stdin, because ssh's stdin may be the tunnel socket."""
    path = f"/proc/{os.environ.get(ASKPASS_PID_VARIABLE)}/fd/0"
    try:
        if os.path.samestat(os.stat(path), os.fstat(0)):
            return 0
        return os.open(path, os.O_RDONLY)
    except FileNotFoundError:
        return 0  # Not every system has /proc.
    except OSError:
        return None


def _installed(program: str) -> bool:
    return any(os.access(f"{folder}/{program}", os.X_OK) for folder in os.get_exec_path())
