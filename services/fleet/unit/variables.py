"""A container's environment variables, which are kept out of its unit file.

Every viewer, machine and local user can read a unit file. So the values are stored beside it, under
a random ID, and the unit names only the file in which its machine puts them. New values get a new
ID, and so make a new version of the unit. A machine that lacks the file cannot start the container.

podman's `--env-file` takes only values that fit on one line. Any other value goes through systemd's
`EnvironmentFile=` instead. That is not used for all values, because a variable such as PATH would
then apply to podman itself.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterable, Mapping

from services.fleet.model import Option

Variables = Mapping[str, str]

ID = re.compile(r"[0-9a-f]{32}")
_FILE = "/run/fleet/variables/%n/"
_REFERENCE = re.compile(rf"--env-file={_FILE}({ID.pattern})\b")
_FOR_SYSTEMD = ".systemd"
_MAX_LINE_BYTES = 60_000
"""podman reads lines of up to 64 KiB."""


def new_id() -> str:
    return os.urandom(16).hex()


def id_in(options: Iterable[Option]) -> str:
    """Return the ID of the variables that a unit needs, or ""."""
    matches = (_REFERENCE.search(option.value) for option in options if option.name == "ExecStart")
    return next((match[1] for match in matches if match), "")


def check(variables: Variables) -> None:
    """Raise ValueError unless a container can get these variables. The message shows no value."""
    for name, value in variables.items():
        if not (re.fullmatch(r"[^\s=#][^\s=]*", name) and name.isprintable()):
            raise ValueError(f"{name!r} is not a valid name for a variable")
        # A null character, or a surrogate, which UTF-8 cannot encode.
        if re.search("[\0\ud800-\udfff]", value):
            raise ValueError(f"the value of {name} is not UTF-8 text")
        if not _fits_a_line(value) and not (name.isascii() and name.isidentifier()):
            raise ValueError(f"{name} must be a single line, or have only letters, digits and _")


def podman_arguments(variables_id: str, variables: Variables) -> list[str]:
    """Return the words for `podman run` in `ExecStart=`. They must not be quoted again."""
    if not variables:
        return []
    # Without a value, `--env` passes on podman's own variable, which `EnvironmentFile=` has set.
    inherited = (f"--env={name}" for name in _for_systemd(variables))
    return [f"--env-file={_FILE}{variables_id}", *inherited]


def service_lines(variables_id: str, variables: Variables) -> list[str]:
    """Return the lines that `[Service]` needs besides `podman_arguments`."""
    line = f"EnvironmentFile={_FILE}{variables_id}{_FOR_SYSTEMD}"
    return [line] if _for_systemd(variables) else []


def files(variables_id: str, variables: Variables) -> dict[str, str]:
    """Return the contents of a machine's files by name, with the one for podman last."""
    systemd_names = _for_systemd(variables)
    escaped = {name: re.sub(r'["\\$`]', r"\\\g<0>", variables[name]) for name in systemd_names}
    for_systemd = "".join(f'{name}="{value}"\n' for name, value in escaped.items())
    lines = (f"{name}={value}\n" for name, value in variables.items() if name not in escaped)
    return {variables_id + _FOR_SYSTEMD: for_systemd, variables_id: "".join(lines)}


def _for_systemd(variables: Variables) -> list[str]:
    return sorted(name for name, value in variables.items() if not _fits_a_line(value))


def _fits_a_line(value: str) -> bool:
    return "\n" not in value and "\r" not in value and len(value.encode()) < _MAX_LINE_BYTES
