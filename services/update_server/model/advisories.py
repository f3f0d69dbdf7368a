"""The repository's lists of known vulnerabilities. Each replica keeps them in memory."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import cached_property

from services.lib.release import variants
from services.lib.trust import MetadataError
from services.lib.trust.vulnerabilities import Assessment, decode


@dataclass(frozen=True)
class PackedList:
    """The verified, still compressed list for one variant of a release.

    `as_of` is the date of the vulnerability feeds from which the list was made.
    """

    sha256: str
    as_of: float
    data: bytes = field(repr=False)

    @cached_property
    def assessment(self) -> Assessment | None:
        """The content, or None if it is malformed. Only the lists in use are ever parsed."""
        try:
            return decode(self.data, self.sha256)
        except MetadataError:
            return None


@dataclass(slots=True)
class Advisories:
    """The lists by version and variant. `problem` says why some may be missing or outdated."""

    lists: Mapping[str, Mapping[str, PackedList]] = field(default_factory=dict)
    problem: str = ""

    @property
    def as_of(self) -> float | None:
        """The date of the newest list, if there is any."""
        dates = (packed.as_of for flavors in self.lists.values() for packed in flavors.values())
        return max(dates, default=None)

    def of(self, version: str, flavor: str = "") -> dict[str, Assessment | None]:
        """Return a release's parsed lists by variant.

        `flavor` names the one variant that is wanted. If it is empty, as for a machine that reports
        none, the lists of all x86-64 variants are returned.
        """
        return {
            name: packed.assessment
            for name, packed in self.lists.get(version, {}).items()
            if name == flavor or (not flavor and variants.named(name).is_x86)
        }
