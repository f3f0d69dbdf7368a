"""Which versions a channel can give to machines."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from services.update_server.errors import InvalidError
from services.update_server.model import (
    Application,
    Channel,
    Offer,
    Package,
    Reason,
    same_version,
    version_key,
)
from services.update_server.policy.waits import Wait


def is_newer(version: str, highest: str | None) -> bool:
    """Return whether `version` is newer than `highest`, if that is set."""
    return highest is not None and version_key(version) > version_key(highest)


@dataclass(frozen=True, slots=True)
class Catalog:
    """An application with its packages by version and its channels by name."""

    application: Application
    packages: Mapping[str, Package]
    channels: Mapping[str, Channel]
    _heads: dict[tuple[str, str | None], str | None] = field(default_factory=dict, compare=False)

    def head(self, channel: str, max_version: str | None = None) -> str | None:
        """Return the version that a channel stands for, or None if it has none.

        That is the one that an operator chose, or else the newest release up to `max_version` that
        is not withdrawn. If all releases are above that limit, it is the newest of them.
        """
        if (channel, max_version) not in self._heads:
            self._heads[channel, max_version] = self._find_head(channel, max_version)
        return self._heads[channel, max_version]

    def _find_head(self, name: str, max_version: str | None) -> str | None:
        channel = self.channels.get(name)
        if channel is None:
            return None
        if channel.version is not None:
            return channel.version
        signed = [
            version
            for version, package in self.packages.items()
            if (offer := package.offers.get(channel.source)) and offer.withdrawn is None
        ]
        allowed = [version for version in signed if not is_newer(version, max_version)]
        return max(allowed or signed, key=version_key, default=None)

    def runs(self, running: str, version: str) -> bool:
        """Return whether a machine that reports `running` has a package's version."""
        # Two packages can differ in their build metadata alone, as 1.1.0+a and 1.1.0+b do. So a
        # version that is itself a package must match exactly.
        return running == version or (
            running not in self.packages and same_version(running, version)
        )

    def barriers(self, source: str, version: str) -> list[str]:
        """Return the versions that some machines must install before `version`, newest first."""
        barriers: list[str] = []
        while version in self.packages:
            floor = self.offer(source, version).floor
            if not floor or not is_newer(version, floor):
                break
            barriers.append(floor)
            version = floor
        return barriers

    def source(self, channel: str) -> str:
        """Return the repository's channel that must have signed a channel's versions."""
        found = self.channels.get(channel)
        return found.source if found else channel

    def offer(self, source: str, version: str) -> Offer:
        """Return the signed terms of a usable version. An unsigned package has none."""
        return self.packages[version].offers.get(source) or Offer()

    def cohort(self, source: str, version: str) -> str:
        """Return the version that determines the order in which machines get `version`."""
        inherited = self.offer(source, version).cohort if version in self.packages else ""
        return inherited or version

    def refusal(self, source: str, version: str) -> Wait | None:
        """Return why a version cannot be given to machines that trust `source`, or None."""
        package = self.packages.get(version)
        if not self.application.signed:
            return None if package else Wait(Reason.NO_PACKAGE, f"there is no package {version}")
        offer = package.offers.get(source) if package else None
        if offer is None:
            return Wait(Reason.NOT_SIGNED, f"{version} is not signed for channel {source}")
        if offer.withdrawn is not None:
            return Wait(
                Reason.WITHDRAWN, f"{version} was withdrawn from {source}: {offer.withdrawn}"
            )
        if offer.pruned:
            return Wait(Reason.REPOSITORY, f"{version} was pruned: {source} has no images of it")
        return None

    def require(self, channel: str, version: str) -> None:
        """Raise `InvalidError` unless a channel can give a version."""
        source = self.source(channel)
        if refusal := self.refusal(source, version):
            usable = [other for other in self.packages if not self.refusal(source, other)]
            newest = sorted(usable, key=version_key, reverse=True)[:5]
            raise InvalidError(
                refusal.text, f"newest usable versions: {', '.join(newest) or 'none'}"
            )

    def next_step(self, source: str, running: str, version: str) -> str | Wait:
        """Return `version`, or the update barrier that a machine must install before it.

        A barrier can have a barrier of its own. The result is a `Wait` if a barrier on the way is
        unusable, or is not older than the release that requires it, which could loop forever.
        """
        while (floor := self.offer(source, version).floor) and is_newer(floor, running):
            if self.refusal(source, floor) or not is_newer(version, floor):
                pruned = floor in self.packages and self.offer(source, floor).pruned
                fate = "pruned" if pruned else "withdrawn"
                return Wait(Reason.FLOOR, f"{version} requires {floor} first, which is {fate}")
            version = floor
        return version
