"""Random histories of a project's directories, through gear's real commands.

A database writes a row whenever it starts, and a web server reads pages. Each reaches its directory
through a symbolic link. The owner changes those links, and a disk is sometimes not mounted. These
rules always hold:

- The database starts only with all its rows, and the web server only with its pages.
- While the links lead to that data, no deployment is refused.
"""

from __future__ import annotations

import re
import shutil
from collections import Counter
from contextlib import suppress
from pathlib import Path
from typing import Any

from services.containers.lifecycle.testkit_histories import HostHistory
from services.lib import proc

_OPERATIONS = ("deploy", "rollback", "remove", "stop", "start", "restart")
_SURROUNDINGS = (
    "reboot",
    "link to a copy",
    "link to a seed",
    "link to nothing",
    "unmount",
    "repair",
)
_FREQUENT = ("deploy", "deploy", "deploy", "repair", "repair", "rollback", "reboot")
EVENTS = frozenset((*_OPERATIONS, *_SURROUNDINGS, "db", "web", "refusal", "held back"))
"""What a search must have done or checked at least once."""
_FILE = """
services:
  db: {{image: "web:{}", restart: always, volumes: ["/db:/data"]}}
  web: {{image: "web:{}", restart: always, volumes: ["/web:/data:ro"]}}
"""


class DirectoryHistory(HostHistory):
    def __init__(self, host: Any, seed: int, counts: Counter[str]) -> None:
        super().__init__(host, seed, counts)
        self.texts = {"db": "row", "web": "page"}
        self.homes: dict[str, Path] = {}
        """The directory with which each service has last started."""
        self.is_intact = True
        for service, text in self.texts.items():
            self.homes[service] = self._link_to_new(service)
            (self.homes[service] / "file").write_text(text)

    def step(self) -> None:
        operation = self.random.choice((*_OPERATIONS, *_SURROUNDINGS, *_FREQUENT))
        service = self.random.choice(("db", "web"))
        self.log.append(f"{operation} {service}")
        home = self.homes[service]
        if operation in _OPERATIONS:
            if not self.command(operation, "shop"):
                return
        elif operation == "reboot":
            self._reboot()
        elif operation == "repair":
            self._repair()
        elif home.with_suffix(".disk").exists():
            return
        elif operation == "unmount":
            self.is_intact = False
            home.rename(home.with_suffix(".disk"))
            home.mkdir()
            self._reboot()
        else:
            self.is_intact = False
            directory = self._link_to_new(service)
            if operation == "link to a copy":
                shutil.copy2(home / "file", directory)
            elif operation == "link to a seed" and service == "db":
                (directory / "file").write_text("x" * (len(self.texts["db"]) - 1))
        self.counts[operation] += 1

    def command(self, operation: str, project: str) -> bool:
        if operation in ("stop", "start", "restart"):
            return not self._gear(operation, project)
        file = self.host.root / "compose.yaml"
        file.write_text(_FILE.format(*self.random.choices("12", k=2)))
        flags = [] if operation == "deploy" else [f"--{operation}"]
        status = self._gear("deploy", str(file), "--name", project, *flags)
        if status and operation == "deploy":
            self._check("refusal", not self.is_intact, "a deployment with all its data is refused")
        return not status

    def _link_to_new(self, service: str) -> Path:
        directory: Path = self.host.root / f"{service}-{len(self.log)}"
        directory.mkdir()
        self._link(service, directory)
        return directory

    def _link(self, service: str, directory: Path) -> None:
        (self.host.root / service).unlink(missing_ok=True)
        (self.host.root / service).symlink_to(directory.name)

    def _repair(self) -> None:
        for disk in list(self.host.root.glob("*.disk")):
            disk.replace(disk.with_suffix(""))
        for service, home in self.homes.items():
            self._link(service, home)
        self.is_intact = True

    def _reboot(self) -> None:
        self.host.active.clear()
        self.host.running.clear()
        for unit, text in sorted(self.host.loaded.items()):
            if "WantedBy=" in text:
                with suppress(proc.ProgramFailed):
                    self.host.run(["systemctl", "start", unit])

    def _before_start(self, unit: str) -> None:
        self._run_check(unit)
        service = unit.split("-")[2]
        (source,) = re.findall("PodmanArgs=--volume=/(.*):/data", self.host.loaded[unit])
        file = (self.host.root / source / "file").resolve()
        has_data = file.exists() and file.read_text() == self.texts[service]
        self._check(service, has_data, f"{service} starts without its data")
        self.homes[service] = file.parent
        if service == "db":
            self.texts[service] += "."
            file.write_text(self.texts[service])
