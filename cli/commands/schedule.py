"""Templates that run a command daily: a systemd timer, a cron line or a CI job."""

from __future__ import annotations

import shlex
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from types import MappingProxyType


@dataclass(frozen=True, slots=True)
class Task:
    """A command to run daily.

    Attributes:
        argv: the command line. The program's path is absolute.
        name: the name of the unit or the workflow.
        purpose: what the command does, in the imperative.
        secrets: the environment variables from which the command reads keys.
        hour: when cron and CI start it. Tasks differ in this, because a command fails while
            another one is publishing.
    """

    argv: Sequence[str]
    name: str
    purpose: str
    secrets: Sequence[str] = ()
    hour: int = 3


def _systemd(task: Task) -> str:
    """Return a shell script that installs a system timer as root, or else a user timer."""
    unit = task.name
    secrets = f"EnvironmentFile=%h/.config/{unit}.env\n" if task.secrets else ""
    return f"""\
# {task.purpose} daily. Run this script with sh to install the timer.
set -e
if [ "$(id -u)" = 0 ]; then
  units=/etc/systemd/system systemctl=systemctl
else
  units=${{XDG_CONFIG_HOME:-$HOME/.config}}/systemd/user systemctl="systemctl --user"
  loginctl enable-linger
fi
mkdir -p "$units"
cat >"$units/{unit}.service" <<'END'
[Unit]
Description={task.purpose}

[Service]
Type=oneshot
ExecStart={" ".join(map(_quote_for_systemd, task.argv))}
{secrets}END
cat >"$units/{unit}.timer" <<'END'
[Unit]
Description={task.purpose} daily

[Timer]
OnCalendar=daily
RandomizedDelaySec=1h
Persistent=true

[Install]
WantedBy=timers.target
END
$systemctl daemon-reload
$systemctl enable --now {unit}.timer
"""


def _cron(task: Task) -> str:
    """Return a crontab line."""
    command = shlex.join(task.argv).replace("%", "\\%")
    return f"17 {task.hour} * * * {command}\n"


def _github(task: Task) -> str:
    """Return a GitHub Actions workflow for a self-hosted runner on the repository's host."""
    command = shlex.join(task.argv)
    env = "".join(f"          {name}: ${{{{ secrets.{name} }}}}\n" for name in task.secrets)
    return f"""\
# .github/workflows/{task.name}.yml; it runs on the machine that has the repository.
name: {task.purpose}
on:
  schedule:
    - cron: "17 {task.hour} * * *"
  workflow_dispatch:
jobs:
  {task.argv[1]}:
    runs-on: self-hosted
    steps:
      - run: |
          {command}
{"        env:" + chr(10) + env if env else ""}"""


TEMPLATES: Mapping[str, Callable[[Task], str]] = MappingProxyType(
    {"systemd": _systemd, "cron": _cron, "github": _github}
)


def _quote_for_systemd(word: str) -> str:
    """Quote an argument for ExecStart=, where `%` and `$` are special."""
    escaped = word.replace("\\", "\\\\").replace('"', '\\"').replace("%", "%%").replace("$", "$$")
    return f'"{escaped}"' if escaped != word or not word or set(word) & set(" \t'\"") else word
