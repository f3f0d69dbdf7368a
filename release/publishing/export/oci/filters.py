"""What an export leaves out of each channel.

An export records the filter of each channel in its catalog. A later export needs that record twice:
a copy cannot hold more than its source, and a channel that the command does not name keeps the
filter that it has in the destination.
"""

import re
from collections.abc import Sequence
from dataclasses import dataclass

from release.contents.artifacts import FORMATS_FILE
from release.manifest import belongs_to
from services.lib.oci.artifact import Catalog, Omitted
from services.lib.release import architectures, variants
from services.lib.release.version import Version, parse_version
from services.lib.trust import Offer
from tools.formats import table
from tools.workspace import repo_root

_ARCHITECTURE = "architecture:"
"""Marks an architecture among the kinds in a catalog. No kind has a colon."""


@dataclass(frozen=True, slots=True)
class Filter:
    """The files that are left out of a channel. Its string form is that of the command line.

    Attributes:
        since: leave out older releases, unless machines that follow the channel still need them.
        without_kinds: leave out these kinds of artifacts.
        even_current: `since` spares only barriers. It did so in the first format of the catalog,
            and copies of such an export inherit that.
        without_architectures: leave out the artifacts and the deltas of these architectures.
    """

    since: Version | None = None
    without_kinds: frozenset[str] = frozenset()
    even_current: bool = False
    without_architectures: frozenset[str] = frozenset()

    def __str__(self) -> str:
        words = (
            f"--since {self.since}" if self.since else "",
            "--updates-only" if self.without_kinds else "",
            *(f"--arch {name}" for name in self.architectures if self.without_architectures),
        )
        return " ".join(filter(None, words))

    def __or__(self, other: Filter) -> Filter:
        """Return the filter that leaves out whatever either of the two does."""
        since = max(filter(None, (self.since, other.since)), default=None)
        kinds = self.without_kinds | other.without_kinds
        without_architectures = self.without_architectures | other.without_architectures
        return Filter(since, kinds, self.even_current or other.even_current, without_architectures)

    @property
    def architectures(self) -> tuple[str, ...]:
        """The architectures that are kept."""
        return tuple(n for n in architectures.NAMES if n not in self.without_architectures)

    def omits(self, kind: str) -> bool:
        """Return whether the artifacts of a kind are left out."""
        return kind in self.without_kinds or belongs_to(kind, self.without_architectures)

    def record(self) -> Omitted:
        """Return the entry for the catalog."""
        kinds = self.without_kinds | {_ARCHITECTURE + name for name in self.without_architectures}
        return Omitted(str(self.since or ""), tuple(sorted(kinds)), self.even_current)

    def offers(self, offers: Sequence[Offer]) -> list[Offer]:
        """Return the releases whose files are kept. Both lists are newest first.

        An older release than `since` is kept while machines may still install it: if no newer one
        is rolled out to all of them, or if it is the barrier of a newer one.
        """
        kept: list[Offer] = []
        for offer in offers:  # newest first, so a barrier comes after what needs it
            if (
                self.since is None
                or offer.version >= self.since
                or (not self.even_current and all(newer.rollout < 100 for newer in kept))
                or any(newer.barrier == offer.version for newer in kept)
            ):
                kept.append(offer)
        return kept


def recorded(catalog: Catalog | None, channel: str) -> Filter:
    """Return the filter with which a channel was exported. Raises StrakeError."""
    if catalog is None:
        return Filter()
    if catalog.omitted is None:  # The first format has only the command line's options, as text.
        given = re.search(r"--since (\S+)", catalog.filters)
        kinds = installation_kinds() if "--updates-only" in catalog.filters else frozenset()
        return Filter(parse_version(given[1]) if given else None, kinds, even_current=bool(given))
    omitted = catalog.omitted.get(channel, Omitted())
    since = parse_version(omitted.since) if omitted.since else None
    architecture_marks = {kind for kind in omitted.kinds if kind.startswith(_ARCHITECTURE)}
    without_architectures = frozenset(
        kind.removeprefix(_ARCHITECTURE) for kind in architecture_marks
    )
    return Filter(
        since,
        frozenset(omitted.kinds) - architecture_marks,
        omitted.even_current,
        without_architectures,
    )


def installation_kinds() -> frozenset[str]:
    """Return the kinds of artifacts that only new machines need: the disk image in all formats."""
    kinds = {"disk", *(row.name for row in table.load(repo_root() / FORMATS_FILE))}
    return frozenset(variant.kind(kind) for kind in kinds for variant in variants.ALL)
