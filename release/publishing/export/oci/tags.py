"""The tags that protect the manifests of an export. This module does no I/O.

The garbage collector of docker-registry 2 deletes an untagged manifest, and so its blobs, even if a
tagged index lists it. So does many a retention rule. Each manifest therefore has a tag of its own,
from the series `TAG-files`, `TAG-files-1`, `TAG-files-2` and so on. These rules always hold:

- Each manifest of the index that `TAG` names has a tag, wherever an export is interrupted.
- After an export, no tag keeps the files of an earlier export. Not every registry can delete a tag,
  so a spare one becomes a second name for a current manifest.
"""

import itertools
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Plan:
    """The digests to give to tags, by the tags' numbers, before and after `TAG` moves."""

    before: dict[int, str]
    after: dict[int, str]


def name(tag: str, number: int) -> str:
    """Return a tag of the series."""
    return f"{tag}-files-{number}" if number else f"{tag}-files"


def plan(held: Mapping[int, str], old: Collection[str], new: Sequence[str]) -> Plan:
    """Return how to get from the manifests `old` to `new`. `held` is what the tags name now."""
    needed = {*old, *new}
    # Each needed manifest that has tags keeps the one with the lowest number.
    highest_first = sorted(held.items(), reverse=True)
    kept_tags = {digest: number for number, digest in highest_first if digest in needed}
    free_numbers = (number for number in itertools.count() if number not in kept_tags.values())
    untagged = [digest for digest in new if digest not in kept_tags]
    before = dict(zip(free_numbers, untagged, strict=False))
    # Afterwards, each spare tag becomes a second name for the first new manifest.
    after = {number: new[0] for number, digest in {**held, **before}.items() if digest not in new}
    return Plan(before, after)
