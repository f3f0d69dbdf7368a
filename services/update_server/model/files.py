"""What one replica can serve of the repository. It is not stored."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(slots=True)
class ServedFiles:
    """The result of a replica's last reading of the repository.

    Attributes:
        served: the releases whose files machines can download, or None for all. An entry is
            (channel, version), or (channel, version, variant) if only some variants are there.
        outage: why it can serve no file at all, or empty. The sentence gives away no location.
        moved: whether the repository has moved elsewhere, so that its releases are out of date.
        problem: why a load balancer should prefer another replica, or empty.
    """

    served: frozenset[tuple[str, ...]] | None = None
    outage: str = ""
    moved: bool = False
    problem: str = ""

    def has(self, channel: str, version: str, variant: str) -> bool:
        """Return whether the files of a release's variant can be downloaded."""
        served = self.served
        return (
            served is None or (channel, version) in served or (channel, version, variant) in served
        )
