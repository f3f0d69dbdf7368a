"""Renders template resources: stage, check, install, reload. A failure keeps the old file."""

from __future__ import annotations

import os
import shlex
import socket
import stat
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from services.config.group_config import file_copies
from services.config.group_config.agent import Keys
from services.config.group_config.file_copies import FileCopies
from services.config.group_config.store import Store
from services.config.group_config.system import System
from services.config.group_config.templates import syntax
from services.config.group_config.templates.evaluate import evaluate
from services.config.group_config.templates.functions import Inputs
from services.config.group_config.templates.resources import PLACEHOLDER, Resource, command_problem
from services.config.group_config.templates.values import TemplateError
from services.lib import files

_COMMAND_TIMEOUT_S = 60


class _RejectedError(Exception):
    """`check_cmd` has rejected a file, or its owner does not exist."""


@dataclass(slots=True)
class Problems:
    """Why templates are not up to date, by destination. No message contains a value."""

    messages: dict[str, str] = field(default_factory=dict)
    rejected: list[str] = field(default_factory=list)
    """The destinations whose `check_cmd` has failed, or whose owner does not exist."""
    retry: bool = False
    """Whether another attempt could succeed without a change of the keys."""


class Renderer:
    """Renders onto the machine, and into the copies that the next boot installs."""

    def __init__(self, store: Store, system: System, wanted: FileCopies) -> None:
        self._store = store
        self._system = system
        self._wanted = wanted
        self.problems = Problems()

    def render(self, resources: Sequence[Resource], keys: Keys) -> None:
        """Install each file whose content differs. `reload` tells its reader."""
        environment = self._environment()
        for resource in resources:
            try:
                inputs = Inputs(_visible(resource, keys), environment)
                self._install(resource, evaluate(syntax.parse(resource.text), inputs))
                continue
            except TemplateError as error:
                where = f"{resource.src}, line {error.line}: " if error.line else ""
                reason = where + error.message
            except _RejectedError as error:
                reason = str(error)
                self.problems.retry = True
                self.problems.rejected.append(resource.dest)
            except OSError as error:
                reason = (error.strerror or "").lower()
                self.problems.retry = True
            self.problems.messages[resource.dest] = f"{resource.dest} is not updated: {reason}"

    def reload(self, resources: Sequence[Resource]) -> None:
        """Run the `reload_cmd` of each file that was replaced since it last succeeded."""
        results: dict[str, str] = {}
        for resource in resources:
            marker = self._store.pending_reloads.slot(resource.dest)
            if not marker.exists():
                continue
            command = _filled(resource.reload_cmd, self._store.live.slot(resource.dest))
            if command and command not in results:
                results[command] = self._shell(command)
            if failure := results.get(command):
                self.problems.retry = True
                text = f"{resource.dest} is updated, but reload_cmd {failure}"
                self.problems.messages.setdefault(resource.dest, text)
            else:
                marker.unlink()

    def request_reload(self, resource: Resource) -> None:
        """Note that the reader of a file must be told, even if this process dies first."""
        marker = self._store.pending_reloads.slot(resource.dest)
        marker.parent.mkdir(exist_ok=True)
        marker.touch()

    def _install(self, resource: Resource, content: bytes) -> None:
        """Stage the content beside its destination, run `check_cmd`, and put it in place.

        The copy in `wanted` is updated too, even if the live file is right already.
        """
        dest = self._store.live.slot(resource.dest)
        copy = self._wanted.slot(resource.dest)
        mode = resource.mode
        if mode is None:
            mode = stat.S_IMODE(dest.stat().st_mode) if dest.is_file() else 0o644
        if problem := command_problem(resource.dest, mode):
            raise TemplateError(problem)
        uid = _id("user", resource.owner, self._system.machine.uid)
        gid = _id("group", resource.group, self._system.machine.gid)
        dest.parent.mkdir(parents=True, exist_ok=True)
        staged = dest.with_name(f".{dest.name[:200]}.new")
        try:
            with files.atomic_writer(staged, mode=mode) as file:
                if os.geteuid() == 0:
                    os.fchown(file.fileno(), uid, gid)
                file.write(content)
            differs = not file_copies.same(staged, dest)
            check = _filled(resource.check_cmd, staged) if differs else ""
            failure = self._shell(check) if check else ""
            if failure:
                raise _RejectedError(f"check_cmd {failure}")
            if not file_copies.same(staged, copy):
                file_copies.copy(staged, copy)
            if differs:
                self.request_reload(resource)
                staged.replace(dest)
                files.sync_directory(dest.parent)
                print(f"updated {resource.dest}", flush=True)
        finally:
            staged.unlink(missing_ok=True)

    def _shell(self, command: str) -> str:
        """Run a command. Return how it has failed, or ""."""
        return self._system.run(("/bin/sh", "-c", command), _COMMAND_TIMEOUT_S).failure

    def _environment(self) -> dict[str, str]:
        lines = self._store.live.text("/etc/environment").splitlines()
        pairs = (line.partition("=") for line in lines)
        variables = {name.strip(): value.strip().strip("\"'") for name, _, value in pairs}
        return {"HOSTNAME": socket.gethostname(), **variables}


def _id(kind: str, account: str, look_up: Callable[[str], int | None]) -> int:
    number = int(account) if account.isdecimal() else look_up(account)
    if number is None:
        raise _RejectedError(f"the {kind} {account} does not exist")
    return number


def _filled(command: str, path: Path) -> str:
    return PLACEHOLDER.sub(lambda _: shlex.quote(str(path)), command)


def _visible(resource: Resource, keys: Keys) -> Mapping[str, str]:
    """Return the keys of a resource, without its prefix."""
    visible: dict[str, str] = {}
    for name in resource.keys:
        found = keys[name]
        if isinstance(found, str):  # the reason why the keys cannot be read
            raise TemplateError(found)
        visible |= {key.removeprefix(resource.prefix) or "/": text for key, text in found.items()}
    return visible
