"""`gear ssh-session`: what a login of ctr-NAME or git-NAME runs, as root.

The client controls only its command and its terminal type. Neither is interpreted on the host.
"""

from __future__ import annotations

import os
import signal
import subprocess
from argparse import Namespace
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

from services.containers.accounts import access
from services.containers.accounts.keys import KEY_VARIABLE
from services.containers.api.errors import Conflict, Forbidden
from services.containers.client import Client
from services.containers.host import network, systemd
from services.containers.lifecycle import store
from services.containers.ssh import connection, git
from services.lib import proc

_SESSION_VARIABLE = "GEAR_SESSION"
# Not a login shell, because /etc/profile would replace the image's PATH.
_SHELL = 'SHELL=$(command -v bash || echo /bin/sh); export SHELL; exec "$SHELL" "$@"'
_SFTP = """
for directory in /usr/lib/openssh /usr/libexec/openssh /usr/lib/ssh /usr/libexec /usr/lib; do
    [ -x $directory/sftp-server ] && exec $directory/sftp-server
done
exec sftp-server
"""


def ssh_session(args: Namespace, client: Client) -> int:
    """Serve an ssh login of a container's or a repository's account. sshd runs this command."""
    target, grant = authorize(os.environ)
    command = os.environ.get("SSH_ORIGINAL_COMMAND", "")
    if target.kind == access.REPOSITORY:
        return git.serve(target.name, command, write=grant.write)
    container = store.get(target.name).container
    if container.started and container.socket_activated:
        systemd.start(container.service)
    if not network.process_of(container.name):
        raise Conflict(f"the container {container.name} is not running")
    terminal = (os.environ.get("TERM") or "xterm") if os.isatty(0) else ""
    # This variable marks the session's process, so that `_hang_up` can find it.
    token = f"{_SESSION_VARIABLE}={os.urandom(8).hex()}"
    return _supervise(exec_command(container.podman_name, command, terminal, token), token)


def authorize(environment: Mapping[str, str]) -> tuple[access.Target, access.Grant]:
    """Return the container or repository of the login, and the grant of its key.

    sshd checks the key only when the client connects. A connection can open more sessions after its
    key has been removed, so each session checks the key again.
    """
    if target := access.target_of(environment.get("SUDO_USER", "")):
        for grant in access.grants(target):
            if grant.key.fingerprint == environment.get(KEY_VARIABLE):
                return target, grant
    raise Forbidden("this key has no access", "ask the host's administrator to add it")


def exec_command(container: str, command: str, terminal: str, token: str) -> list[str]:
    """Return the podman command for the client's command, which is empty for a shell."""
    argv = ["podman", "exec", "--interactive", "--detach-keys=", f"--env={token}"]
    argv += ["--tty", f"--env=TERM={terminal}"] if terminal else []
    # For the sftp subsystem, sshd reports the host's own server as the client's command.
    program = next(iter(command.split()), "")
    if program == "internal-sftp" or program.endswith("/sftp-server"):
        return [*argv, container, "/bin/sh", "-c", _SFTP]
    return [*argv, container, "/bin/sh", "-c", _SHELL, "sh", *(["-c", command] if command else [])]


def _supervise(argv: list[str], token: str) -> int:
    """Run podman. If the client goes away, hang up its command, which podman leaves running."""
    process = subprocess.Popen(argv, env={**proc.FIXED_ENV, "HOME": "/root"}, cwd="/")
    try:
        return connection.wait(process)
    finally:
        if process.returncode != 0:
            _hang_up(token)
            process.kill()


def _hang_up(token: str) -> None:
    """Send SIGHUP to the session's own process group. Daemons that it has started stay.

    The session's process is a child of podman's monitor, conmon, with `token` in its environment.
    """
    for directory in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):
            # The file starts with `PID (NAME) STATE PARENT`, and NAME may contain anything.
            after_name = (directory / "stat").read_bytes().rpartition(b")")[2]
            parent = int(after_name.split()[1])
            if Path(f"/proc/{parent}/comm").read_bytes() != b"conmon\n":
                continue
            if token.encode() in (directory / "environ").read_bytes().split(b"\0"):
                os.killpg(int(directory.name), signal.SIGHUP)
