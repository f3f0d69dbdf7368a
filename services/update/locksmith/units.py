"""Read from systemd how a service is configured: its state, environment and command line."""

from __future__ import annotations

import re
import shlex
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path

from services.lib.cli import flags
from services.lib.systemd import systemctl
from services.update import settings

_PROPERTIES = (
    *("LoadState", "ActiveState", "UnitFileState", "DropInPaths", "ExecStart"),
    *("Environment", "EnvironmentFiles", "ConditionResult", "ConditionTimestampMonotonic"),
)
_VARIABLE = re.compile(r"\$\{(\w+)\}|\$(\w+)")


@dataclass(frozen=True, slots=True)
class Unit:
    """A service's configuration. That of a masked or missing service is empty.

    Attributes:
        wanted: whether the service is enabled or has been started, even if it failed.
            A service whose conditions are not met is not wanted.
        customized: whether it has a drop-in that is not part of the image.
        arguments: the words of its command line, with variables expanded.
    """

    loaded: bool = False
    active: bool = False
    wanted: bool = False
    customized: bool = False
    environment: Mapping[str, str] = field(default_factory=dict, repr=False)
    arguments: tuple[str, ...] = field(default=(), repr=False)

    def flag(self, name: str) -> str:
        """Return the value of a Go-style flag on the command line, or an empty string."""
        # The empty word at the end is the value of a last flag that has none.
        argv = [*(word for word in self.arguments if word != "--"), ""]
        dialect = flags.Dialect(unknown_after=0, extra_dashes=True)
        value: str = flags.parse(argv, [flags.Flag(name, default="")], dialect).values[name]
        return value.strip("\"'")


def load(*names: str) -> list[Unit]:
    """Return the configuration of each unit. Raises ProgramError."""
    shown = systemctl.show(names, _PROPERTIES)
    return [from_properties(shown.get(name, {})) for name in names]


def from_properties(properties: Mapping[str, str]) -> Unit:
    """Interpret what `systemctl show` says about one unit, and read its environment files."""
    if properties.get("LoadState") != "loaded":
        return Unit()
    environment = {}
    for assignment in _words(properties.get("Environment", "")):
        name, _, value = assignment.partition("=")
        environment[name] = value
    # A line is like `/etc/etcd.env (ignore_errors=yes)`.
    for line in properties.get("EnvironmentFiles", "").splitlines():
        environment |= _read_variables(Path(line.rpartition(" (")[0]))
    # A line is like `{ path=/usr/bin/etcd ; argv[]=/usr/bin/etcd $OPTS ; ignore_errors=no ; … }`.
    last_line = properties.get("ExecStart", "").rpartition("\n")[2]
    command = last_line.partition("argv[]=")[2].partition(" ; ")[0]
    command = _VARIABLE.sub(lambda match: environment.get(match[1] or match[2], ""), command)
    state = properties.get("ActiveState", "inactive")
    enabled = properties.get("UnitFileState", "").startswith("enabled")
    # One config for a whole cluster can enable etcd everywhere, and limit it with ConditionHost=.
    conditions_checked = properties.get("ConditionTimestampMonotonic", "0") != "0"
    skipped = conditions_checked and properties.get("ConditionResult") == "no"
    return Unit(
        loaded=True,
        active=state in ("active", "reloading"),
        wanted=state != "inactive" or (enabled and not skipped),
        # A drop-in in service.d/ applies to all services, and says nothing about this one.
        customized=any(
            path.startswith(("/etc/", "/run/")) and "/service.d/" not in path
            for path in properties.get("DropInPaths", "").split()
        ),
        environment=environment,
        arguments=tuple(command.split()),
    )


def _read_variables(path: Path) -> dict[str, str]:
    """Read a file of KEY=VALUE lines, with the keys in uppercase. An unreadable file is empty."""
    try:
        text = path.read_text(errors="replace")
    except OSError:
        return {}
    return settings.parse(text.replace("\\\n", ""))


def _words(text: str) -> list[str]:
    try:
        return shlex.split(text)
    except ValueError:
        return text.split()
