"""How to install and start an application whose builder image has no s2i (Source-to-Image) scripts.

The rules follow the conventions of each language, so that the plain `python`, `node`, `ruby` and
`golang` images work as builders. Commands are for /bin/sh, and run in `DIRECTORY`.
"""

from __future__ import annotations

import json
import re
import shlex
from pathlib import Path
from typing import NamedTuple

from services.containers.api.errors import Invalid
from services.containers.build.source import find, read_text

DIRECTORY = "/app"
ENVIRONMENT = {"PORT": "8080", "PYTHONUNBUFFERED": "1"}
_PYTHON = '"$(command -v python3 || echo python)"'
_PYTHONS = ("python3", "python")
_PIP = f"{_PYTHON} -m pip install --no-cache-dir"


class Start(NamedTuple):
    """A command that starts the application. The builder must have one of `programs`."""

    command: str
    programs: tuple[str, ...] = ()


_START_FILES = {
    "app.sh": Start("if [ -x app.sh ]; then exec ./app.sh; else exec sh app.sh; fi"),
    "app.py": Start(f"exec {_PYTHON} app.py", _PYTHONS),
    "main.py": Start(f"exec {_PYTHON} main.py", _PYTHONS),
    "server.py": Start(f"exec {_PYTHON} server.py", _PYTHONS),
    "manage.py": Start(f'exec {_PYTHON} manage.py runserver --noreload "0.0.0.0:$PORT"', _PYTHONS),
    "wsgi.py": Start('exec gunicorn --bind "0.0.0.0:$PORT" wsgi', ("gunicorn",)),
    "go.mod": Start("exec ./.bin/app"),
    "config.ru": Start('exec bundle exec rackup --host 0.0.0.0 --port "$PORT"', ("bundle",)),
    "package.json": Start("exec npm start", ("npm",)),
    "server.js": Start("exec node server.js", ("node",)),
    "index.js": Start("exec node index.js", ("node",)),
    "app.rb": Start("exec ruby app.rb", ("ruby",)),
}


def install_commands(source: Path) -> list[str]:
    """Return the commands that install the application's dependencies."""
    commands = []
    if re.search(r"^\s*[^#\s]", read_text(source, "requirements.txt"), re.MULTILINE):
        commands.append(f"{_PIP} -r requirements.txt")
    elif find(source, "setup.py") or re.search(
        r"^\[(project|build-system)\]", read_text(source, "pyproject.toml"), re.MULTILINE
    ):
        commands.append(f"{_PIP} .")
    if find(source, "package.json"):
        npm = "npm ci" if find(source, "package-lock.json") else "npm install"
        # In a Python or Ruby project, package.json often lists only tools for developers.
        commands.append(
            f"if command -v npm >/dev/null; then {npm} && npm run build --if-present;"
            " else echo 'The builder has no npm, so package.json is not installed.'; fi"
        )
    if find(source, "Gemfile"):
        commands.append("bundle install")
    if find(source, "go.mod"):
        commands.append("go build -o .bin/app .")
    return commands


def other_processes(source: Path) -> list[str]:
    """Return the process types of a Procfile that `start` does not run."""
    names = re.findall(r"^[ \t]*([\w-]+)[ \t]*:", read_text(source, "Procfile"), re.MULTILINE)
    return [name for name in names if name != "web"]


def start(source: Path) -> Start:
    """Return the way to start the application. Raises Invalid if no rule matches."""
    if match := re.search(r"^[ \t]*web[ \t]*:(.*\S)", read_text(source, "Procfile"), re.MULTILINE):
        command = match[1].strip()
        # With exec, the program gets the signal that stops the container.
        is_simple = not re.search(r"[;&|(]|^\w+=|^exec\s", command)
        return Start(f"exec {command}" if is_simple else command)
    for name, found in _START_FILES.items():
        if find(source, name) and (name != "package.json" or _has_start_script(source)):
            return found
    scripts = [path.name for path in source.glob("*.py") if not re.search("test|setup", path.name)]
    if len(scripts) == 1:
        return Start(f"exec {_PYTHON} {shlex.quote(f'./{scripts[0]}')}", _PYTHONS)
    if find(source, "index.html"):
        return Start(f'exec {_PYTHON} -m http.server "$PORT"', _PYTHONS)
    raise Invalid(
        "the builder has no s2i scripts, and the source does not say how to start it",
        "add a Procfile with a line `web: COMMAND`, an app.py, .s2i/bin/run or a Containerfile",
    )


def _has_start_script(source: Path) -> bool:
    try:
        return "start" in json.loads(read_text(source, "package.json")).get("scripts", {})
    except (ValueError, AttributeError, TypeError) as error:
        raise Invalid(f"package.json is not valid: {error}") from None
