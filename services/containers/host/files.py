"""The files that gear needs on a host.

The OS image ships them, and a test compares its copies with this table. On any other host, gear
writes each one when it first needs it. It never replaces one, so the owner may edit them.
"""

from __future__ import annotations

import shlex
from collections.abc import Mapping, Sequence
from pathlib import PurePosixPath
from typing import NamedTuple

from services.containers.host import gear_command, paths
from services.lib import files
from services.lib.systemd import unit_path


class HostFile(NamedTuple):
    path: str
    """Where gear writes the file."""
    text: str
    """`@GEAR@` stands for the command that runs gear."""
    mode: int = 0o644

    @property
    def image_path(self) -> PurePosixPath:
        """Where the OS image has the file."""
        path = PurePosixPath(self.path)
        return PurePosixPath(unit_path.VENDOR, path.name) if path.parent == paths.UNITS else path

    def content(self, command: Sequence[str]) -> str:
        return self.text.replace("@GEAR@", shlex.join(command))


def _slice(name: str, description: str, memory: str) -> HostFile:
    text = f"[Unit]\nDescription={description}\n\n[Slice]\nMemoryMax={memory}\n"
    return HostFile(f"{paths.UNITS}/{name}.slice", text)


def _api_units(name: str, description: str, socket: str) -> tuple[HostFile, HostFile]:
    socket_text = (
        f"[Unit]\nDescription=Socket of {description}\n\n[Socket]\n{socket}\n"
        "[Install]\nWantedBy=sockets.target\n"
    )
    service_text = f"""\
[Unit]
Description={description}
Requires={name}.socket
After={name}.socket

[Service]
Type=exec
ExecStart=@GEAR@ daemon
SyslogIdentifier=gear
# On a stop, the server waits for its jobs, whose programs must keep running until then.
KillMode=mixed
# A build that runs out of memory must not take the other jobs with it.
OOMPolicy=continue
"""
    return (
        HostFile(f"{paths.UNITS}/{name}.socket", socket_text),
        HostFile(f"{paths.UNITS}/{name}.service", service_text),
    )


_SSHD_CONFIG = """\
# The accounts of `gear add-keys` log in only with gear's keys, which each force one command.
Match Group gear-ssh
    AuthorizedKeysFile .ssh/authorized_keys
    AuthorizedKeysCommand none
    TrustedUserCAKeys none
    HostbasedAuthentication no
    GSSAPIAuthentication no
    PasswordAuthentication no
    DisableForwarding yes
    PermitTunnel no
    PermitUserRC no
"""
_SUDOERS = """\
# Lets the accounts of `gear add-keys` reach their own container or repository.
Defaults:%gear-ssh !requiretty, !use_pty, env_keep += "GEAR_KEY SSH_ORIGINAL_COMMAND"
%gear-ssh ALL=(root) NOPASSWD: @GEAR@ ssh-session
"""

HOST_FILES: Mapping[str, Sequence[HostFile]] = {
    "api": _api_units(
        "gear", "gear's API", "ListenStream=/run/gear.sock\nSocketMode=0660\nSocketGroup=docker\n"
    ),
    "api-tls": _api_units("gear-tls", "gear's API over TLS", "ListenStream=43273\nFreeBind=yes\n"),
    "ssh": (
        HostFile("/etc/ssh/sshd_config.d/gear.conf", _SSHD_CONFIG),
        HostFile("/etc/sudoers.d/gear", _SUDOERS, 0o440),
    ),
    "slices": (
        _slice("container", "Containers", "infinity"),
        _slice("container-small", "Small containers", "512M"),
        _slice("container-large", "Large containers", "1G"),
    ),
}


def provide(group: str) -> bool:
    """Write the missing files of a group, and return whether there were any. Raises OSError."""
    written = False
    for file in HOST_FILES[group]:
        path = PurePosixPath(file.path)
        if not (paths.real(file.image_path).exists() or paths.real(path).exists()):
            paths.make_directory(path.parent)
            files.write(paths.real(path), file.content(gear_command()).encode(), mode=file.mode)
            written = True
    return written


def write_all(texts: Mapping[PurePosixPath, str]) -> bool:
    """Write those of gear's own files that are missing or outdated, and return whether any were.

    Each text must start with a line break, which ends the comment that is put before it.
    """
    written = False
    for path, text in texts.items():
        data = f"# gear writes this file, and replaces edits.{text}".encode()
        if not paths.real(path).exists() or paths.real(path).read_bytes() != data:
            paths.make_directory(path.parent)
            files.write(paths.real(path), data, mode=0o644)
            written = True
    return written


def has_unit(name: str) -> bool:
    """Return whether the host has a unit file, or drop-ins, with this name."""
    candidates = (path + suffix for path in unit_path.unit_files(name) for suffix in ("", ".d"))
    return any(paths.real(PurePosixPath(path)).exists() for path in candidates)
