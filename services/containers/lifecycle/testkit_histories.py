"""Random histories of two Compose projects on one host, through gear's real commands.

Only systemd, podman and the kernel's tables are simulated. The projects share a small network with
another tool's container. A file server and a second database may also mount the database's
directory. These rules always hold:

- Without a second database or an image that crashes, no command is refused.
- A database never starts beside a second one, unless the owner has allowed that.
- An installed service keeps its host name, and its address unless the file gives it another.
- No two containers have the same address.
- After a reboot, each service that was running runs again, after those that it depends on.
- A container is replaced only by a deployment that changes it, and has its present settings.
- After `docker stop`, a service stays stopped until gear starts it, also through a reboot.
- No image that a service or its rollback needs loses its pin, and no other image keeps one.
- What the dry run accepts can be deployed, and a refusal changes nothing.

A *history* is a series of random steps. Each step is a gear command (`_OPERATIONS`) or an event
around gear (`_SURROUNDINGS`). The second database is the "foreign writer". `_RULES` has the names
under which the checks are counted, and "held back" counts the starts that gear has refused.
"""

from __future__ import annotations

import itertools
import random
import re
import shlex
import shutil
from collections import Counter
from collections.abc import Collection, Iterator
from contextlib import ExitStack, contextmanager, redirect_stderr, redirect_stdout, suppress
from graphlib import TopologicalSorter
from io import StringIO
from types import SimpleNamespace
from typing import Any
from unittest.mock import patch

from services.containers.cli import __main__ as gear
from services.containers.deploy import routes, verify_route
from services.containers.host import network, paths, writers
from services.containers.lifecycle import holds, store
from services.containers.model.settings import Subnet
from services.lib import proc
from services.lib.errors import StrakeError
from services.lib.systemd import machine_id

_OPERATIONS = ("deploy", "rollback", "remove", "stop", "start", "restart", "allow")
_SURROUNDINGS = ("reboot", "foreign writer", "file server", "foreign address", "docker stop")
_RULES = (
    "kept",
    "stays stopped",
    "images",
    "one writer",
    "identity",
    "distinct",
    "order",
    "back",
    "refusal",
    "undo",
    "held back",
    "ordinary",
)
EVENTS = frozenset((*_OPERATIONS, *_SURROUNDINGS, *_RULES, "fixed address"))
"""The steps and the checks that `search` must each reach at least once."""
_ADDRESSES = [f"10.9.0.{last}" for last in range(7, 15)]
_FIXED = {"shop": "10.9.0.2", "blog": "10.9.0.3"}
"""The address that each project's file sometimes gives to its database."""
_FILE = """
networks: {{default: {{name: edge}}}}
services:
  web: {{image: "{web}", restart: always, depends_on: [db], scale: {scale}}}
  db:
    image: "{db}"
    volumes: ["/srv/{project}:/data"]
    networks: {{default: {{ipv4_address: {address} }}}}
"""


def search(
    host: Any, seeds: range, steps: int, kind: type[HostHistory] | None = None
) -> Counter[str]:
    """Run a history for each seed on the fixture `host`, and count its `EVENTS`."""
    counts: Counter[str] = Counter()
    for seed in seeds:
        shutil.rmtree(host.root)
        host.root.mkdir()
        host.reset()
        history = (kind or HostHistory)(host, seed, counts)
        with history.simulated():
            history.command("deploy", "shop")
            for _ in range(steps):
                history.step()
                assert not history.broken, "\n".join([*history.log, history.broken[0]])
    return counts


class HostHistory:
    def __init__(self, host: Any, seed: int, counts: Counter[str]) -> None:
        self.host = host
        self.random = random.Random(seed)
        self.counts = counts
        self.log = [f"seed {seed}"]
        self.broken: list[str] = []
        """The messages of the checks that have failed."""
        self.contested: set[str] = set()
        """The projects to whose data the other tool's container writes."""
        self.allowed: set[str] = set()
        """The contested projects for which the owner has passed `--allow-shared`."""
        self.stopped: set[str] = set()
        """The containers that the owner has stopped with `docker stop`."""
        self.has_file_server = False
        self.has_crashed = False
        """Whether the current step has deployed the image that crashes."""
        self.foreign_address = ""
        """The address of the other tool's container in the shared network."""
        for project in _FIXED:
            (host.root / "srv" / project).mkdir(parents=True)

    @contextmanager
    def simulated(self) -> Iterator[None]:
        edge = network.PodmanNetwork("podman1", (Subnet("10.9.0.0/28", "10.9.0.1"),))
        clock = SimpleNamespace(monotonic=itertools.count(step=9).__next__, sleep=lambda _: None)
        with ExitStack() as stack:
            for owner, name, value in (
                (network, "podman_networks", lambda: {"edge": edge}),
                (network, "used_addresses", lambda _: {self.foreign_address: "other"}),
                (writers, "find", self._writers),
                (routes, "_image", self._image),
                (network, "host_ports", set),
                (machine_id, "find", lambda: "machine"),
                (verify_route, "time", clock),
                (self.host, "before_start", self._before_start),
            ):
                stack.enter_context(patch.object(owner, name, value))
            stack.enter_context(patch.dict("os.environ", XDG_STATE_HOME=str(self.host.root)))
            yield

    def step(self) -> None:
        """Take one random step, and check the host names and addresses afterwards."""
        operation = self.random.choice((*_OPERATIONS, *_SURROUNDINGS, "deploy", "deploy", "reboot"))
        project = self.random.choice(("shop", "shop", "blog"))
        self.log.append(f"{operation} {project}")
        before = self._identities()
        containers = dict(self.host.containers)
        self.has_crashed = False
        succeeded = True
        if operation == "reboot":
            self._reboot()
        elif operation == "foreign writer":
            # The second database moves to this project's data, or ends if it is there already.
            self.contested = {project} - self.contested
            if self.random.random() < 0.8:
                self._reboot()
        elif operation == "docker stop":
            if (name := f"{project}-web-1") in self.host.running:
                self.host.docker_stop(name)
                self.stopped.add(name)
        elif operation == "file server":
            self.has_file_server = not self.has_file_server
        elif operation == "foreign address":
            used = {address for _, address in before.values()}
            self.foreign_address = self.random.choice(sorted(set(_ADDRESSES) - used))
        else:
            is_installed = any(project in unit for unit in self.host.loaded)
            succeeded = self.command(operation, project)
            # A rollback fails, rightly, if there is no earlier version.
            may_fail = project in self.contested or operation == "rollback" or self.has_crashed
            if not may_fail and (is_installed or operation == "deploy"):
                self._check("ordinary", succeeded, "ordinary work is refused")
        if succeeded:
            self.counts[operation] += 1
        self._check_containers(operation, project, containers)
        after = self._identities()
        for unit in before.keys() & after.keys():
            host_name, _ = before[unit]
            # The one change that is allowed: the file has given the database its fixed address.
            if succeeded and after[unit] == (host_name, _FIXED[project]):
                self.counts["fixed address"] += 1
            else:
                self._check("identity", before[unit] == after[unit], f"{unit} has a new identity")
        addresses = [self.foreign_address, *(address for _, address in after.values())]
        self._check("distinct", len(set(addresses)) == len(addresses), "an address is used twice")

    def _check_containers(self, operation: str, project: str, before: dict[str, Any]) -> None:
        if operation in _OPERATIONS and operation != "stop":
            self.stopped = {name for name in self.stopped if not name.startswith(project)}
        self._check("stays stopped", self.stopped.isdisjoint(self.host.running), "it runs again")
        may_change = operation in ("deploy", "rollback", "remove")
        for name, container in before.items():
            now = self.host.containers.get(name)
            is_undone = may_change and self.has_crashed
            has_other_settings = may_change and (not now or now[0] != container[0])
            is_kept = now == container or has_other_settings or is_undone
            self._check("kept", is_kept, f"{name} has lost its files")
        self._check(
            "kept", sorted(self.host.containers) == store.names(), "a container is left over"
        )
        needed = holds.needed_images()
        self._check("images", self.host.pinned == needed, "the pins differ from what is needed")

    def command(self, operation: str, project: str) -> bool:
        """Run one of `_OPERATIONS`, and return whether it has succeeded."""
        if operation == "allow":
            self.allowed |= self.contested & {project}
            return not self._gear("start", "--allow-shared", project)
        if operation in ("stop", "start", "restart"):
            return not self._gear(operation, project)
        choice = self.random.choice
        web = choice(("web:1", "web:2", "web:2", "crash"))
        self.has_crashed = (operation, web) == ("deploy", "crash")
        address = choice(("", "", _FIXED[project]))
        database = choice(("web:1", "web:2"))
        text = _FILE.format(
            project=project, web=web, db=database, scale=choice("12"), address=address
        )
        (file := self.host.root / "compose.yaml").write_text(text)
        words = ["deploy", str(file), "--name", project]
        if operation != "deploy":
            words.append(f"--{operation}")
        running = dict(self.host.running)
        # If the dry run refuses, the real command must refuse too, and change no container.
        if self._gear(*words, "--dry-run"):
            is_refused = bool(self._gear(*words)) and running == self.host.running
            self._check("refusal", is_refused, "what the dry run refuses has changed the host")
            return False
        # After a good dry run, only the image that crashes may fail, and gear must undo that.
        if self._gear(*words):
            self._check("undo", (operation, web) == ("deploy", "crash"), "the dry run has passed")
            self._check("undo", running.items() <= self.host.running.items(), "it is not undone")
            return False
        if operation == "remove":
            self.allowed.discard(project)
        return True

    def _gear(self, *words: str) -> int:
        """Run gear, and return its exit status. So a true result means a failure."""
        with redirect_stdout(output := StringIO()), redirect_stderr(output):
            try:
                return gear.run(words)
            except StrakeError as error:
                self.log.append(error.message)
                return 1

    def _reboot(self) -> None:
        """Start the units in any order that their `After=` allows."""
        was_running = set(self.host.running)
        self.host.active.clear()
        self.host.running.clear()
        units = sorted(unit for unit in self.host.loaded if self.host.is_enabled(unit))
        self.random.shuffle(units)
        graph = {unit: re.findall("After=(ctr-.*)", self.host.loaded[unit]) for unit in units}
        order = [unit for unit in TopologicalSorter(graph).static_order() if unit in units]
        for index, unit in enumerate(order):
            database = re.sub(r"web-\d", "db-1", unit)
            self._check("order", database not in order[index + 1 :], f"{unit} starts too early")
            with suppress(proc.ProgramFailed):
                self.host.run(["systemctl", "start", unit])
        # A database whose data has a second writer may be kept from starting.
        expected = was_running - {f"{project}-db-1" for project in self.contested}
        self._check("back", expected <= self.host.running.keys(), "a service is not back")

    def _run_check(self, unit: str) -> None:
        """Run a unit's `gear check-data`, and fail as systemd would if that refuses the start."""
        if paths.real(
            paths.checked_file(unit.removeprefix("ctr-").removesuffix(".service"))
        ).exists():
            return
        for line in re.findall(" (check-data .*)", self.host.definition(unit)):
            if self._gear(*shlex.split(line)) == 3:  # The exit status of a refusal.
                self.counts["held back"] += 1
                raise proc.ProgramFailed(["systemctl"], 1, "failed")

    def _before_start(self, unit: str) -> None:
        self._run_check(unit)
        if unit.endswith("-db-1.service"):
            project = unit.split("-")[1]  # The `shop` of ctr-shop-db-1.service.
            may_start = project not in self.contested - self.allowed
            self._check("one writer", may_start, f"{unit} starts beside another writer")

    def _identities(self) -> dict[str, tuple[str, str]]:
        """Return the host name and the address of each unit."""
        return {
            unit: (re.findall(r"--hostname=(\S*)", text)[0], re.findall(r"ip=([\d.]+)", text)[0])
            for unit in self.host.loaded
            if (text := self.host.definition(unit))
        }

    def _writers(self, directories: Collection[str], **_: bool) -> list[writers.Writer]:
        """Mock `writers.find`. The second database's image is a mirror of the first one's."""
        contested = (path for path in directories if path.endswith(tuple(self.contested)))
        found = [writers.Writer(path, "other", "mirror.example/web:0") for path in contested]
        if self.has_file_server:
            found += (writers.Writer(path, "files", "fileserver") for path in directories)
        return found

    def _image(self, name: str) -> dict[str, object]:
        return {"Id": self.host.images.get(name, name), "Created": 0, "Built": False}

    def _check(self, event: str, holds: bool, problem: str) -> None:
        """Count a check under `event`, and record `problem` unless the rule `holds`."""
        self.counts[event] += 1
        if not holds:
            self.broken.append(problem)
