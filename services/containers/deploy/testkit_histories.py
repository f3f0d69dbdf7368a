"""Test `gear deploy` with random sequences of operations on a Compose project and two mock hosts.

Such a sequence is a *history*. In it, the project's owner deploys from two checkouts, switches
between a directory and a volume, moves the project, and copies its data by hand. A copy is *proper*
if the database was stopped first, and *stale* if it kept running. A running database adds a row
before every request that gear sends.

These rules are checked:

- The database never runs on an empty directory or volume, or on one that a move has left behind. It
  lacks rows only on a stale copy, and then gear has warned.
- *Ordinary* work is never refused. That is deploying again, or moving to a proper copy of a
  directory.
"""

from __future__ import annotations

import itertools
import random
from collections import Counter
from contextlib import nullcontext
from dataclasses import replace
from functools import cache
from pathlib import Path
from typing import Any
from unittest.mock import patch

from services.containers.api.errors import ApiError, Conflict, NotFound
from services.containers.client import Host
from services.containers.deploy import images, lease, on_hosts, rollout, undo
from services.containers.deploy.compose import project
from services.containers.deploy.description import Description
from services.containers.deploy.local_files import LocalFiles
from services.containers.deploy.request import DeployRequest
from services.containers.deploy.testkit import Killed, SerialHosts

EVENTS = frozenset(
    (
        "deploy",
        "relocate",
        "rollback",
        "remove",
        "copy",
        "stale copy",
        "refusal",
        "row",
        "order",
        "ordinary",
        "warned",
        "unhealthy",
        "interrupt",
        "kill",
    )
)
"""What a search must have done or checked at least once."""
_DATABASE = "shop-db-1"
# Each is a host, a checkout, and the source of the database's mount.
_PLACES = list(
    itertools.product(("one", "two"), ("/checkout/a", "/checkout/b"), ("./data", "rows"))
)


def search(seeds: range, steps: int) -> Counter[str]:
    """Run a history for each seed, and count its `EVENTS`. Raises AssertionError."""
    counts: Counter[str] = Counter()
    for seed in seeds:
        history = _History(seed, counts)
        with (
            patch.object(images, "copy_image", history.hosts.copy_image),
            patch.object(rollout, "copy_volume", history.hosts.copy_volume),
            patch.object(undo, "copy_volume", history.hosts.copy_volume),
            patch.object(lease, "held", lambda *_: nullcontext()),
        ):
            history.run("deploy", history.place, "")
            for _ in range(steps):
                history.step()
                assert not history.broken, "\n".join([*history.log, history.broken[0]])
    return counts


@cache
def _description(checkout: str, data: str, image: str) -> Description:
    text = f"""
        name: shop
        services:
          web: {{image: "{image}", depends_on: [db]}}
          db: {{image: db, volumes: ["{data}:/data"]}}
        volumes: {{rows: }}
    """
    return project.read(text, "compose.yaml", LocalFiles(Path(checkout)), {}).description


class _History:
    def __init__(self, seed: int, counts: Counter[str]) -> None:
        self.random = random.Random(seed)
        self.counts = counts
        self.hosts = SerialHosts()
        self.place = self.random.choice(_PLACES)
        self.confirmed = ""
        """The database's content so far. Each row makes this text longer."""
        self.copies: set[tuple[str, str]] = set()
        """The copies on which no database has run yet, as a host's address and a mount's source."""
        self.is_ordinary = True
        """Whether the owner has done nothing since the last deployment that justifies a refusal."""
        self.longest = 0
        """The greatest length that the content has had.

        The mock hosts report a content's length as the time of its last write, so longer is newer.
        """
        self.last_place = ("", "")
        """The host's address and the source of the mount to which the database last wrote."""
        self.log = [f"seed {seed}"]
        self.broken: list[str] = []

    def step(self) -> None:
        operation = self.random.choice(("deploy", "relocate", "relocate", "rollback", "remove"))
        place = self.random.choice(_PLACES) if operation == "relocate" else self.place
        if operation == "relocate":
            if kind := self.random.choice(("", "copy", "stale copy")):
                self._copy(kind, place)
            _, _, source = place
            self.is_ordinary &= kind == "copy" and source == "./data"
        self.run(
            operation, place, self.random.choice(("", "", "", "unhealthy", "interrupt", "kill"))
        )

    def run(self, operation: str, place: tuple[str, str, str], fault: str) -> None:
        """Run one operation, first as a dry run, and then with a fault if one is given.

        A refusal must come in the dry run, and change nothing. Once the dry run has passed, only
        the fault may make the real run fail.
        """
        host, checkout, data = place
        image = "bad:1" if fault == "unhealthy" else f"web:{self.random.randint(1, 2)}"
        options: dict[str, Any] = {"moves": {"shop": Host(host)}}
        if operation in ("rollback", "remove"):
            options = {operation: True}
        request = DeployRequest(
            _description(checkout, data, image),
            "",
            [Host("one"), Host("two")],
            origin=f"{checkout}/compose.yaml",
            **options,
        )
        self.log.append(f"{operation} {place} {fault}")
        is_ordinary = self.is_ordinary and operation in ("deploy", "relocate")
        self.is_ordinary = False
        self.hosts.changes.clear()
        self._inject("")
        try:
            on_hosts.deploy(self.hosts, replace(request, dry_run=True), self.log.append)
        except (Conflict, NotFound) as error:
            self.log.append(error.message)
            self._check("refusal", not self.hosts.changes, "a refusal has changed a container")
            self._check("ordinary", not is_ordinary, "ordinary work is refused")
            return
        self._inject(fault)
        try:
            on_hosts.deploy(self.hosts, request, self.log.append)
        except (ApiError, KeyboardInterrupt, Killed) as error:
            self._check(fault, bool(fault), f"the dry run has passed, but: {error}")
        else:
            self.counts[operation] += 1
            self.place = place
            self.is_ordinary = operation in ("deploy", "relocate")
            for found in self.hosts.containers():
                if web := found.get("shop-web-1"):
                    self._check("order", _DATABASE in web.container.after, "web would outlive db")
        self._write()

    def _inject(self, fault: str) -> None:
        """Let the database write before each request, and let a random request meet the fault.

        `fault` is "interrupt" for one Ctrl-C, or "kill", after which no further request succeeds.
        Other values inject nothing here. Requests to /deployments are spared, apart from the health
        checks.
        """
        requests = itertools.count(1)
        at = self.random.randint(1, 10)

        def before_request(line: str) -> None:
            self._write()
            if "/deployments" not in line or "verify" in line:
                number = next(requests)
                if fault == "interrupt" and number == at:
                    raise KeyboardInterrupt
                if fault == "kill" and number >= at:
                    raise Killed

        self.hosts.before_request = before_request

    def _copy(self, kind: str, place: tuple[str, str, str]) -> None:
        """A proper copy is made after `gear stop`, and a stale one while the database runs."""
        if kind == "copy":
            for host in (self.hosts.one, self.hosts.two):
                for name in host.containers:
                    host.answer("PUT", ["container", name, "stopped"], None, {})
        name, checkout, data = place
        source = "shop_rows" if data == "rows" else f"{checkout}/data"
        self.hosts.named(Host(name)).storage(source)[source] = self.confirmed
        self.copies.add((self.hosts.named(Host(name)).address, source))
        self.counts[kind] += 1
        self.log.append(kind)

    def _write(self) -> None:
        """Check that each running database has all confirmed rows, and let it add one."""
        for host in (self.hosts.one, self.hosts.two):
            if (database := host.containers.get(_DATABASE)) and database.running:
                source = database.container.mounts[0].source
                rows = host.storage(source).get(source, "")
                # The database has started on a stale copy. That is allowed after a warning, and the
                # copy's rows are the expected ones from now on.
                if rows and rows != self.confirmed and (host.address, source) in self.copies:
                    has_warned = any(line.endswith("is older") for line in self.log)
                    self._check("warned", has_warned, "db gets an older copy without a warning")
                    self.confirmed = rows
                    # If gear undoes the move, the database returns to its previous place. The rows
                    # there now differ from the expected ones, so that place counts as a copy.
                    self.copies.add(self.last_place)
                self.last_place = (host.address, source)
                self.copies.discard(self.last_place)
                self._check("row", rows == self.confirmed, f"db lacks confirmed rows in {source}")
                # The new content must look like the latest write. So it is made longer than any
                # before it, including content that was given up for a stale copy.
                self.longest = max(self.longest, len(rows)) + 1
                host.storage(source)[source] = self.confirmed = rows.ljust(self.longest, ".")

    def _check(self, event: str, holds: bool, problem: str) -> None:
        self.counts[event] += 1
        if not holds:
            self.broken.append(problem)
