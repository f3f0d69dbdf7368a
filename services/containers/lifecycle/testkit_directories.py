"""Random histories of a project's directories, through gear's real commands.

A database writes a row whenever it starts, and a web server reads pages. Each reaches its directory
through a symbolic link. The owner changes those links, and a disk is sometimes not mounted. These
rules always hold:

- The database starts only with all its rows, and neither service starts without its disk.
- While both links lead to the current data and both disks are mounted, no deployment is refused,
  and a reboot starts each service that was running. That is also true after the owner has replaced
  a directory by a smaller one, or has moved the data.

A *history* is a series of random steps. Each step is a gear command (`_OPERATIONS`) or an event
around gear (`_SURROUNDINGS`). The base class runs the commands on a simulated host, and `_check`
records a broken rule.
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
    "replace",
    "link to nothing",
    "unmount",
    "repair",
)
# These are added to the choice of steps, so that they are drawn more often.
_FREQUENT = ("deploy", "deploy", "deploy", "repair", "repair", "rollback", "reboot")
EVENTS = frozenset((*_OPERATIONS, *_SURROUNDINGS, "db", "web", "back", "refusal", "held back"))
"""The steps and the checks that a run of many histories must each reach at least once.

"db" and "web" check that the service starts with its data. "back" checks that a reboot restarts the
services, and "refusal" that a refused deployment had a cause. "held back" counts the starts that
`gear check-data` has refused.
"""
_FILE = """
services:
  db: {{image: "web:{}", restart: always, volumes: ["/db:/data"]}}
  web: {{image: "web:{}", restart: always, volumes: ["/web:/data:ro"]}}
"""


class DirectoryHistory(HostHistory):
    def __init__(self, host: Any, seed: int, counts: Counter[str]) -> None:
        super().__init__(host, seed, counts)
        self.texts = {"db": "row", "web": "page"}
        """What each service's file must contain when it starts."""
        self.places: dict[str, Path] = {}
        """The directory with which each service has last started."""
        self.is_intact = True
        """Whether both links lead to the current data, and both disks are mounted."""
        self.copies: set[Path] = set()
        """The owner's copies, which may be older than their originals."""
        for service, text in self.texts.items():
            self.places[service] = self._link_to_new(service)
            (self.places[service] / "file").write_text(text)

    def step(self) -> None:
        operation = self.random.choice((*_OPERATIONS, *_SURROUNDINGS, *_FREQUENT))
        service = self.random.choice(("db", "web"))
        self.log.append(f"{operation} {service}")
        place = self.places[service]
        if operation in _OPERATIONS:
            if not self.command(operation, "shop"):
                return
        elif operation == "reboot":
            self._reboot()
        elif operation == "repair":
            self._repair()
        # A disk that is not mounted is a directory that has been renamed to NAME.disk.
        elif place.with_suffix(".disk").exists():
            return  # The remaining steps need the mounted disk.
        elif operation == "replace":
            shutil.rmtree(place)
            place.mkdir()
            self.texts[service] = "r"
            (place / "file").write_text("r")
        elif operation == "unmount":
            self.is_intact = False
            place.rename(place.with_suffix(".disk"))
            place.mkdir()
            self.host.mount_points.discard(place)
            self._reboot()
        else:  # "link to a copy" or "link to nothing", which is an empty directory.
            self.is_intact = False
            directory = self._link_to_new(service)
            if operation == "link to a copy":
                shutil.copy2(place / "file", directory)
                self.copies.add(directory)
        self.counts[operation] += 1

    def command(self, operation: str, project: str) -> bool:
        """Run one of `_OPERATIONS`, and return whether it has succeeded."""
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
        """Point a service's link to a new, empty directory on a mounted disk, and return that."""
        directory: Path = self.host.root / f"{service}-{len(self.log)}"
        directory.mkdir()
        self.host.mount_points.add(directory)
        self._link(service, directory)
        return directory

    def _link(self, service: str, directory: Path) -> None:
        (self.host.root / service).unlink(missing_ok=True)
        (self.host.root / service).symlink_to(directory.name)

    def _repair(self) -> None:
        """Mount all disks, and point each link to where its service has last started."""
        for disk in list(self.host.root.glob("*.disk")):
            disk.replace(disk.with_suffix(""))
            self.host.mount_points.add(disk.with_suffix(""))
        for service, place in self.places.items():
            self._link(service, place)
        self.is_intact = True

    def _reboot(self) -> None:
        was_running = set(self.host.running)
        self.host.active.clear()
        self.host.running.clear()
        for unit, text in sorted(self.host.loaded.items()):
            if "WantedBy=" in text:
                with suppress(proc.ProgramFailed):
                    self.host.run(["systemctl", "start", unit])
        if self.is_intact:
            self._check("back", was_running <= self.host.running.keys(), "a service is not back")

    def _before_start(self, unit: str) -> None:
        """Check that a service starts with its data, and let the database add a row."""
        self._run_check(unit)
        service = unit.split("-")[2]  # The `db` of ctr-shop-db-1.service.
        (source,) = re.findall("(?m)^ +--volume=/(.*):/data", self.host.definition(unit))
        file = (self.host.root / source / "file").resolve()
        # The owner may move a service to a copy, even if the original has gained rows since. From
        # the first start there, the contents of the copy are the expected ones.
        if file.parent in self.copies and file.exists():
            self.texts[service] = file.read_text()
            self.copies.discard(file.parent)
        is_relinked_to_nothing = file.parent != self.places[service] and not file.exists()
        if service == "web" and is_relinked_to_nothing:
            # The web server may start on an empty directory. Its mount is read-only, and such a
            # mount follows its link at each start, as in Compose.
            return
        has_data = file.exists() and file.read_text() == self.texts[service]
        self._check(service, has_data, f"{service} starts without its data")
        self.places[service] = file.parent
        if service == "db":
            self.texts[service] += "."
            file.write_text(self.texts[service])
