"""The contract of source-to-image (github.com/openshift/source-to-image, docs/builder_image.md).

A builder image and a source become a Containerfile and its context, which has the directories
`src`, `scripts` and `artifacts`. The names from before the project was called s2i also work.
"""

from __future__ import annotations

import json
import os
import posixpath
import re
import shutil
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from fnmatch import fnmatchcase
from pathlib import Path

from services.containers import urls
from services.containers.api.errors import Invalid
from services.containers.build import recipes
from services.containers.build.source import find, read_text

SCRIPTS = ("assemble", "run", "save-artifacts", "test")
LABELS = "io.openshift.s2i."
_OLD_LABELS = "io.s2i."
_USUAL_SCRIPTS_URL = "image:///usr/libexec/s2i"


@dataclass(frozen=True, slots=True)
class Builder:
    """What a builder image says about itself."""

    id: str
    user: str = ""
    labels: Mapping[str, str] = field(default_factory=dict)
    environment: Mapping[str, str] = field(default_factory=dict)

    def _label(self, name: str) -> str:
        return self.labels.get(LABELS + name) or self.labels.get(_OLD_LABELS + name) or ""

    @property
    def declared_scripts_url(self) -> str:
        return self._label("scripts-url") or self.environment.get("STI_SCRIPTS_URL", "")

    @property
    def scripts_url(self) -> str:
        return self.declared_scripts_url or _USUAL_SCRIPTS_URL

    @property
    def destination(self) -> str:
        path = self._label("destination") or self.environment.get("STI_LOCATION") or "/tmp"
        return posixpath.join("/", _word(path, "destination"))

    @property
    def run_user(self) -> str:
        return _word(self.user or "0", "user")

    @property
    def assemble_user(self) -> str:
        return _word(self._label("assemble-user") or self.run_user, "assemble-user")


def _word(text: str, what: str) -> str:
    """Check a value of the builder's that goes into the Containerfile unquoted."""
    if not re.fullmatch(r"[\w./:@+-]+", text):
        raise Invalid(f"the builder's {what} {text!r} has characters that gear cannot use")
    return text


Script = bytes | str
"""The content of a script, or its path in the builder image."""


def scripts_at(url: str, image_root: Path, names: Collection[str] = SCRIPTS) -> dict[str, Script]:
    """Return the scripts that exist at an image://, file:// or HTTP URL."""
    scripts = {name: _script_at(url, image_root, name) for name in names}
    return {name: script for name, script in scripts.items() if script is not None}


def _script_at(url: str, image_root: Path, name: str) -> Script | None:
    scheme, _, directory = url.partition("://")
    path = posixpath.join("/", directory, name)
    if scheme == "image":
        inside = image_root / path.lstrip("/")
        return path if inside.is_symlink() or inside.is_file() else None
    if scheme == "file":
        return Path(path).read_bytes() if os.path.isfile(path) else None
    if urls.parse_http(url):
        base, mark, query = url.partition("?")
        return urls.download(f"{base.rstrip('/')}/{name}{mark}{query}")
    hint = "use image://, file://, http:// or https://"
    raise Invalid(f"cannot get scripts from {urls.shown(url)}", hint)


def scripts_in(source: Path) -> dict[str, Script]:
    """Return the scripts that the source has."""
    paths = {name: find(source, f".s2i/bin/{name}", f".sti/bin/{name}") for name in SCRIPTS}
    return {name: path.read_bytes() for name, path in paths.items() if path}


def write_script(path: Path, content: bytes) -> None:
    """Write a script so that it runs, even if it was saved on Windows or has no `#!` line."""
    if b"\0" not in content:
        content = content.removeprefix(b"\xef\xbb\xbf").replace(b"\r\n", b"\n")
        content = content if content.startswith(b"#!") else b"#!/bin/sh\n" + content
    path.write_bytes(content)
    path.chmod(0o755)


def environment(source: Path) -> dict[str, str]:
    """Return the variables of .s2i/environment. Quotes are part of a value, as in s2i."""
    variables = {}
    text = read_text(source, ".s2i/environment", ".sti/environment")
    for number, line in enumerate(text.split("\n"), 1):
        if line.strip() and not line.lstrip().startswith("#"):
            name, equals, value = line.partition("=")
            if not equals or not is_variable_name(name.strip()):
                raise Invalid(f".s2i/environment, line {number}: expected NAME=VALUE")
            variables[name.strip()] = value.strip()
    return variables


def is_variable_name(name: str) -> bool:
    return bool(re.fullmatch(r"[A-Za-z_][\w.-]*", name, re.ASCII))


def remove_ignored(source: Path) -> None:
    """Apply .s2iignore. A pattern matches whole paths from the top, and the last match decides."""
    lines = [line.strip() for line in read_text(source, ".s2iignore", ".stiignore").split("\n")]
    rules = [_ignore_rule(line) for line in lines if line and not line.startswith("#")]
    if not rules:
        return
    for parent, directories, names in os.walk(source):
        for name in [*directories, *names]:
            path = Path(parent, name)
            if not _is_ignored(path.relative_to(source).parts, rules):
                continue
            if path.is_dir() and not path.is_symlink():
                shutil.rmtree(path)
            else:
                path.unlink()


def _is_ignored(parts: tuple[str, ...], rules: list[tuple[bool, list[str]]]) -> bool:
    for ignore, patterns in reversed(rules):
        if len(patterns) == len(parts) and all(map(fnmatchcase, parts, patterns)):
            return ignore
    return False


def _ignore_rule(line: str) -> tuple[bool, list[str]]:
    """Return whether a line ignores what it matches, and a pattern for each part of the path."""
    pattern = line.replace("[^", "[!").removeprefix("!").strip("/")  # fnmatch negates with "!".
    return not line.startswith("!"), posixpath.normpath(pattern).split("/")


def script_path(builder: Builder, name: str, script: Script) -> str:
    """Return where a script is in the image that is built."""
    return script if isinstance(script, str) else f"{builder.destination}/scripts/{name}"


def containerfile(
    builder: Builder, context: Path, scripts: Mapping[str, Script], variables: Mapping[str, str]
) -> tuple[str, dict[str, str]]:
    """Return the Containerfile for a context, and its build arguments.

    Without an `assemble` script, `recipes` takes its place, and that of `run` if it is missing too.
    """
    user = builder.assemble_user
    destination = builder.destination
    source = context / "src"
    if "assemble" not in scripts:
        defaults = {k: v for k, v in recipes.ENVIRONMENT.items() if k not in builder.environment}
        variables = {**defaults, **variables}
    # Values pass through build arguments, because ENV cannot express every text.
    arguments = {f"GEAR_{index}": value for index, value in enumerate(variables.values())}
    lines = [f"FROM {builder.id}", *(f"ARG {argument}" for argument in arguments)]
    if variables:
        pairs = zip(variables, arguments, strict=True)
        lines.append("ENV " + " ".join(f'{name}="${argument}"' for name, argument in pairs))
    lines += _copy_lines(context, user, destination)
    command = [script_path(builder, "run", scripts["run"])] if "run" in scripts else []
    if "assemble" in scripts:
        lines += [f"COPY --chown={user} src {destination}/src", f"USER {user}"]
        lines.append("RUN " + json.dumps([script_path(builder, "assemble", scripts["assemble"])]))
    else:
        lines += [f"COPY --chown={user} src {recipes.DIRECTORY}", f"WORKDIR {recipes.DIRECTORY}"]
        lines += [f"USER {user}", "ENTRYPOINT []"]
        steps = recipes.install_commands(source)
        if not command:
            start = recipes.start(source)
            command = ["/bin/sh", "-c", start.command]
            steps += _require_one_of(start.programs)
        lines += [f"RUN {json.dumps(['/bin/sh', '-c', step])}" for step in steps]
        port = {**builder.environment, **variables}["PORT"]
        if port.isdecimal():
            lines.append(f"EXPOSE {port}")
    lines.append(f"USER {builder.run_user}")
    if command:
        lines.append(f"CMD {json.dumps(command)}")
    return "\n".join(lines) + "\n", arguments


def _copy_lines(context: Path, user: str, destination: str) -> list[str]:
    """Return the lines that put the scripts and artifacts of a context into the image."""
    lines = []
    if (context / "scripts").exists():
        lines.append(f"COPY --chown={user} scripts {destination}/scripts")
    if (context / "artifacts.tar").exists():
        lines.append(f"ADD --chown={user} artifacts.tar {destination}/artifacts/")
    elif (context / "artifacts").exists():
        lines.append(f"COPY --chown={user} artifacts {destination}/artifacts")
    return lines


def _require_one_of(programs: Sequence[str]) -> list[str]:
    """Return a shell command that fails unless the builder has one of the programs, if any."""
    if not programs:
        return []
    checks = [f"command -v {program}" for program in programs]
    print_and_fail = f"! echo The builder has no {programs[0]}"
    return [" || ".join([*checks, print_and_fail])]
