"""The garbage collector's record of the files that no metadata references.

In a bucket, nothing locks publishers out while files are removed. A publisher that wants to use a
recorded file again therefore first takes it off the record, and the collector first marks the files
that it is about to remove. Both do so with a conditional write, so only one of them gets a file.
"""

import datetime
import json
from collections.abc import Mapping
from dataclasses import dataclass

from release import canonical
from services.lib.text.times import rfc3339
from services.lib.trust.errors import MetadataError
from services.lib.trust.layout import parse_time

FILE = ".unnamed.json"
_CLAIM = "removing "


@dataclass(frozen=True, slots=True)
class Entry:
    """The time since which a file has been unreferenced or, if `is_claimed`, is being removed."""

    since: datetime.datetime
    is_claimed: bool = False


def decode(data: bytes | None) -> dict[str, Entry]:
    """Return the entries by path. Without a valid record, all grace periods start again."""
    try:
        return {
            str(path): Entry(parse_time(text.removeprefix(_CLAIM)), text.startswith(_CLAIM))
            for path, text in json.loads(data or b"{}").items()
        }
    except ValueError, AttributeError, RecursionError, MetadataError:
        return {}


def encode(entries: Mapping[str, Entry]) -> bytes:
    """Return the content of the record."""
    return canonical.encode(
        {
            path: (_CLAIM if each.is_claimed else "") + rfc3339(each.since)
            for path, each in entries.items()
        }
    )
