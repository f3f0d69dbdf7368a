"""The units that start the server on demand. The image ships them, and other hosts get them here.

Each socket has its own service, because systemd cannot add a socket to a service that is running.
"""

from __future__ import annotations

import grp
import os
from collections.abc import Sequence
from pathlib import Path

from services.containers.client.locator import TLS_PORT
from services.containers.client.transports import SOCKET
from services.lib import files, proc

SHIPPED = Path("/usr/lib/systemd/system")
LOCAL = Path("/etc/systemd/system")
GROUP = "docker"
"""Its members can already become root through the container engine."""

_UNIX_SOCKET = """\
[Unit]
Description=gear API socket

[Socket]
ListenStream={path}
SocketMode=0660
SocketGroup={group}

[Install]
WantedBy=sockets.target
"""
_TLS_SOCKET = """\
[Unit]
Description=gear API port with mutual TLS

[Socket]
ListenStream={port}
FreeBind=yes

[Install]
WantedBy=sockets.target
"""
_SERVICE = """\
[Unit]
Description={description}
Requires={name}.socket
After={name}.socket

[Service]
Type=exec
ExecStart={command} daemon
SyslogIdentifier=gear
# On a stop, the server waits for its jobs, whose programs must keep running until then.
KillMode=mixed
# A build that runs out of memory must not take the other jobs with it.
OOMPolicy=continue
"""


def render(argv: Sequence[str], group: str) -> dict[str, str]:
    """Return the unit files by name. `argv` is the command line that runs gear."""
    command = " ".join(map(_quote, argv))
    return {
        "gear.socket": _UNIX_SOCKET.format(path=SOCKET, group=group),
        "gear.service": _SERVICE.format(description="gear API", name="gear", command=command),
        "gear-tls.socket": _TLS_SOCKET.format(port=TLS_PORT),
        "gear-tls.service": _SERVICE.format(
            description="gear API over TLS", name="gear-tls", command=command
        ),
    }


def _quote(word: str) -> str:
    escaped = word.replace("\\", "\\\\").replace('"', '\\"').replace("%", "%%")
    return f'"{escaped}"' if set(word) & set(" \t'\"\\") else escaped


def install() -> None:
    """Write the units, unless the OS has them."""
    if (SHIPPED / "gear.socket").exists():
        return
    from services.containers.host import gear_command

    try:
        group = grp.getgrnam(GROUP).gr_name
    except KeyError:
        group = "root"
    for name, text in render(gear_command(), group).items():
        files.write(LOCAL / name, text.encode(), mode=0o644)
    systemctl("daemon-reload")


def enable_unix_socket() -> None:
    install()
    systemctl("enable", "--now", "gear.socket")


def systemctl(*arguments: str, check: bool = True) -> proc.Completed:
    return proc.run(["systemctl", *arguments], base=os.environ, check=check)
