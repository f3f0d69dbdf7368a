"""A good and a bad release are rolled out to simulated machines through the update server."""

import asyncio
import datetime
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from threading import Event
from typing import Any

from release.manifest import Kind, Manifest, Policy, Release, describe_file
from release.repository import Repository, add
from release.signing.keys import KeyDirectory
from services.lib.release.version import Version
from services.lib.trust.file_names import MANIFEST
from services.update_server.simulate.fleet import Fleet, Target
from services.update_server.simulate.machine import Behavior, SimulatedMachine
from tests.harness.releases.repository import CHANNEL
from tests.harness.scenario import expect, wait_until
from tests.harness.scenario.machines import Log
from tests.updates.rollouts import update_server
from tests.updates.rollouts.update_server import GROUP, UpdateServer

FIRST, GOOD, BAD, FIXED = (Version(build, 0, 0) for build in range(400, 404))

_STAGES = (1, 10, 100)
_STALL_S = 300
"""The scenario fails if a running rollout makes no progress for this long."""
_LOG_EVERY_S = 5
_ACTIVE = ("running", "paused")


class SimulatedRollouts:
    """The scenario. `pace_s` is the longest time between a machine's checks, and a stage's soak."""

    def __init__(self, keys: KeyDirectory, directory: Path, log: Log, pace_s: float = 10) -> None:
        self._repository = Repository(directory / "repository", keys)
        self._directory = directory
        self._log = log
        self._pace_s = pace_s

    @contextmanager
    def started(self, count: int, listen: str) -> Iterator[UpdateServer]:
        """Start the server and the machines, and wait until all of them have checked in."""
        self._publish(FIRST)
        behavior = Behavior(
            CHANNEL,
            version=str(FIRST),
            zones=("zone-a", "zone-b", "zone-c"),
            min_sleep_s=self._pace_s / 2,
            max_sleep_s=self._pace_s,
            error_percent=0.5,
            bad_versions=frozenset({str(BAD)}),
        )
        machines = [SimulatedMachine(behavior, number) for number in range(count)]
        store = self._repository.store.directory
        with update_server.running(store, self._directory, listen) as server:
            self._log(server.welcome)
            server.wait_for_release(FIRST)
            server.set_policy(follow=False, retry_after=self._pace_s)
            with _in_background(Fleet(Target(server.url), machines, on_trouble=self._log)):
                wait_until(
                    lambda: server.api.get(GROUP)["machines"] >= count,
                    "all have checked in",
                    _STALL_S,
                )
                self._log(f"{count} simulated machines run {FIRST}")
                yield server

    def run(self, server: UpdateServer) -> None:
        """Roll out both releases, and publish a third for the user.

        Raises:
            ScenarioError: the good release did not finish, or the bad one was not stopped.
        """
        self.follow(server, self.start(server, GOOD), "finished")
        stopped = self.follow(server, self.start(server, BAD), "stopped")
        group = server.api.get(GROUP)
        self._log(f"{stopped['granted']} of {group['machines']} machines were given {BAD}")
        for cause in server.api.get(f"rollouts/{stopped['id']}/failures")["items"]:
            self._log(f"    {cause['machines']} {cause['cause']}")
        self._publish(FIXED)
        self._log(f"{FIXED} is published, and nothing rolls it out yet")

    def start(self, server: UpdateServer, version: Version) -> str:
        """Publish a release, start its rollout, and return the rollout's route."""
        self._publish(version)
        stages = [{"percent": percent, "soak": self._pace_s} for percent in _STAGES]
        route = server.start_rollout(version, {"stages": stages})
        self._log(f"rolling out {version} to {', '.join(f'{each} %' for each in _STAGES)}")
        return route

    def follow(self, server: UpdateServer, route: str, expected: str) -> Any:
        """Log a rollout until it ends, and return it. Raises ScenarioError for another state."""
        rollout = server.api.get(route)
        version = rollout["version"]
        shown = ""
        while rollout["state"] in _ACTIVE:
            if (status := rollout["progress"]["status"]) != shown:
                self._log(f"    {status}")
            shown = status
            rollout = wait_until(
                partial(_next_report, server, route, shown, time.monotonic()),
                f"the rollout of {version} makes progress: {shown}",
                _STALL_S,
                interval=self._pace_s / 20,
            )
        self._log(f"the rollout of {version} has {rollout['progress']['status']}")
        expect(
            rollout["state"] == expected,
            f"the rollout of {version} is {rollout['state']}, not {expected}",
        )
        return rollout

    def _publish(self, version: Version) -> None:
        publish_tiny(self._repository, version, self._directory)


def publish_tiny(repository: Repository, version: Version, directory: Path) -> None:
    """Publish a signed release of two tiny files. Simulated machines download nothing."""
    folder = directory / str(version)
    folder.mkdir()
    artifacts = []
    for name, kind in (("simulated.root", Kind.SLOT), ("simulated.efi", Kind.UKI)):
        (folder / name).write_text(f"{name} {version}\n")
        artifacts.append(describe_file(folder / name, kind))
    (folder / MANIFEST).write_bytes(Manifest(version, tuple(artifacts)).encode())
    now = datetime.datetime.now(datetime.UTC)
    add(repository, Release(version, folder), CHANNEL, Policy(), now)


def _next_report(server: UpdateServer, route: str, shown: str, shown_at: float) -> Any:
    """Return the rollout if it has ended, has progressed, or waits for the user; else None."""
    rollout = server.api.get(route)
    if rollout["state"] not in _ACTIVE:
        return rollout
    progress = rollout["progress"]
    is_held = rollout["state"] == "paused" or progress["seconds_left"] is None
    is_due = time.monotonic() - shown_at >= _LOG_EVERY_S
    return rollout if is_due and (is_held or progress["status"] != shown) else None


@contextmanager
def _in_background(fleet: Fleet) -> Iterator[None]:
    """Run the machines in a thread. An error of theirs is raised when the block ends."""
    stop = Event()
    with ThreadPoolExecutor(1) as pool:
        running = pool.submit(asyncio.run, _run_until(fleet, stop.is_set))
        try:
            yield
        finally:
            stop.set()
            running.result()


async def _run_until(fleet: Fleet, stopped: Callable[[], bool]) -> None:
    task = asyncio.create_task(fleet.run())
    while not stopped():
        if (await asyncio.wait([task], timeout=0.1))[0]:
            task.result()
            return
