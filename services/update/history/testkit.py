"""A machine with history for tests: the extensions' world, driven through the agent's installer."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path

from release.testkit import NOW
from services.lib import trust
from services.lib.release.version import Version, parse_version
from services.update.agent.installer import ThisMachine
from services.update.extensions import testkit
from services.update.history import inventory
from services.update.history.store import HistoryStore
from services.update.install import attempt
from services.update.install.preview import Preview
from services.update.install.request import Outcome, UpdateRequest
from services.update.settings import Settings

A, B, C, D, E = VERSIONS = tuple(parse_version(f"{build}.0.0") for build in range(324, 329))


class World(testkit.World):
    """A machine that runs the first of the published releases, and keeps earlier ones.

    Attributes:
        online: whether the repository can be reached.
        now: the machine's clock.
    """

    KERNEL = "acme_{version}.efi"

    def __init__(self, directory: Path, published: Mapping[Version, tuple[str, ...]]) -> None:
        super().__init__(directory, published)
        self.history = HistoryStore(directory / "history")
        self.settings = Settings(channel="alpha", server="http://127.0.0.1/")
        self.online = True
        self.now = NOW

    def install(self, version: Version | None = None) -> Outcome:
        """Run `strakectl update`."""
        outcome = self._installer().attempt(self._ask(version))
        if outcome.staged not in (None, self.state.staged):
            self._staged(Outcome(outcome.staged, ""))
        return outcome

    def dry_run(self, version: Version | None = None) -> Preview:
        """Run `strakectl update --dry-run`."""
        return self._installer().preview(self._ask(version))

    def go(self, *versions: Version) -> None:
        """Install and boot each release in turn."""
        for version in versions:
            assert self.install(version).staged == version
            assert self.reboot() == version

    def places(self) -> dict[Version, str]:
        """Return where each local release is, or `damaged`."""
        found = inventory.take(self.disk.machine, self.history)
        return {each.version: "damaged" if each.problem else each.place for each in found}

    def boot_disk(self) -> list[object]:
        """Return the content of the partition table, the slots and the ESP."""
        paths = [self.disk.disk, *map(self.disk.partition, (2, 3)), *self.disk.esp.rglob("*.efi")]
        return [(path.name, path.read_bytes()) for path in paths]

    def _ask(self, version: Version | None) -> UpdateRequest:
        return UpdateRequest(self.settings, self.state, lambda *_: None, "alpha", version)

    def _installer(self) -> ThisMachine:
        def repository(_: trust.Source) -> attempt.Repository:
            if not self.online:
                raise trust.UnreachableError("network is unreachable")
            return replace(self._repository(), now=self.now)

        return ThisMachine(self.disk.machine, repository, self.host, self.history)
