"""Templates that run a command daily: a systemd timer, a cron line or a CI job."""

import itertools
import shlex
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from types import MappingProxyType

import click

from services.lib.text.redaction import shown_location

_VARIABLES = {
    "--debian-feed": "STRAKE_DEBIAN_FEED",
    "--kernel-feed": "STRAKE_KERNEL_FEED",
    "--kernel-rejected": "STRAKE_KERNEL_REJECTED",
    "--python-feed": "STRAKE_PYTHON_FEED",
    "--repository": "STRAKE_REPOSITORY",
}
"""The variable for each option whose URL may have a login or a token."""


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
        required: those of `secrets` that replace options. Without them, defaults would apply.
    """

    argv: Sequence[str]
    name: str
    purpose: str
    secrets: Sequence[str] = ()
    hour: int = 3
    required: Sequence[str] = ()

    @property
    def guard(self) -> str:
        """A shell command that fails unless the `required` variables are set."""
        return " ".join([":", *(f'"${{{name}:?}}"' for name in self.required)])


def _render(template: Callable[[Task], str], place: str, task: Task) -> str:
    """Fill in a template, keeping secrets out of the job's text.

    An option whose URL has a secret is left out, and the command reads its variable instead. A note
    tells the user to define that variable in `place`. A PKCS #11 URI with a PIN is a UsageError.
    """
    argv = [task.argv[0]]
    required = []
    for option, value in itertools.pairwise(task.argv):
        if "pin-value=" in value:
            raise click.UsageError(
                f"the job would show the PIN in {option}; use pin-source=env:NAME"
            )
        # `shown_location` changes a URL only to hide a part that may be secret.
        if option in _VARIABLES and shown_location(value) != value:
            argv.pop()  # The option is left out with its value.
            required.append(_VARIABLES[option])
            click.echo(
                f"note: the URL of {option} may have a secret, so the job does not contain it; "
                f"define {_VARIABLES[option]} {place.format(name=task.name)}",
                err=True,
            )
        else:
            argv.append(value)
    return template(replace(task, argv=argv, secrets=(*task.secrets, *required), required=required))


def _systemd(task: Task) -> str:
    """Return a shell script that installs a system timer as root, or else a user timer."""
    unit = task.name
    secrets = f"EnvironmentFile=%h/.config/{unit}.env\n" if task.secrets else ""
    if task.required:
        secrets += f"ExecStartPre=/bin/sh -c {_quote_for_systemd(task.guard)}\n"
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
    if task.required:
        command = f'set -a && . "$HOME/.config/{task.name}.env" && {task.guard} && {command}'
    return f"17 {task.hour} * * * {command}\n"


def _github(task: Task) -> str:
    """Return a GitHub Actions workflow for a self-hosted runner on the repository's host."""
    command = shlex.join(task.argv)
    if task.required:
        command = f"{task.guard} && {command}"
    env = "".join(f"          {name}: ${{{{ secrets.{name} }}}}\n" for name in task.secrets)
    env_section = f"        env:\n{env}" if env else ""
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
{env_section}"""


_IN_FILE = "in ~/.config/{name}.env, as NAME='URL'"
TEMPLATES: Mapping[str, Callable[[Task], str]] = MappingProxyType(
    {
        "systemd": partial(_render, _systemd, _IN_FILE),
        "cron": partial(_render, _cron, _IN_FILE),
        "github": partial(_render, _github, "as a secret of the repository"),
    }
)


def _quote_for_systemd(word: str) -> str:
    """Quote an argument for ExecStart=, where `%` and `$` are special."""
    escaped = word.replace("\\", "\\\\").replace('"', '\\"').replace("%", "%%").replace("$", "$$")
    needs_quotes = escaped != word or not word or any(char in word for char in " \t'\"")
    return f'"{escaped}"' if needs_quotes else word
