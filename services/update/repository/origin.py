"""The options that override an update's source, and the record of accepted expired metadata.

`strakectl update --from` takes one update from another URL or directory. `--accept-expired` and the
setting MAX_METADATA_AGE let the machine accept TUF metadata that has expired. When it does, that is
recorded, so that `strakectl status` can warn that newer releases may be missing.

This module does not load the TUF client, so that status queries stay quick.
"""

from __future__ import annotations

import datetime
import json
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from services.lib import files
from services.lib.text.redaction import shown_location
from services.update.settings import Settings

EXPIRED = Path("/var/lib/strake/update/expired.json")
"""Exists if the metadata that the machine accepted last had expired."""


class Origin(NamedTuple):
    """The options `--from` and `--accept-expired`.

    Attributes:
        location: a URL or an absolute path that replaces SERVER, or "".
        opener: if `location` is a directory, the path of a socket that `strakectl` serves. The
            sandboxed agent may be unable to read the directory, so `strakectl` opens each file for
            it, and passes the descriptor over this socket.
    """

    location: str = ""
    opener: str = ""
    accept_expired: bool = False


CONFIGURED = Origin()
"""The origin of an update that follows the settings alone."""


class Acceptance(NamedTuple):
    """The record that expired metadata was accepted.

    `source` is the URL or directory that it came from, and `expired` is when it expired.
    `allowed_by` names the option or the setting that allowed it.
    """

    source: str
    allowed_by: str
    expired: datetime.datetime

    def save(self, path: Path) -> None:
        """Write the record, without any secret in `source`."""
        fields = {
            "source": shown_location(self.source),
            "allowed_by": self.allowed_by,
            "expired": self.expired.isoformat(),
        }
        files.write(path, json.dumps(fields).encode())


def accepted(path: Path = EXPIRED) -> Acceptance | None:
    """Return the record of expired metadata, or None if the last metadata was current."""
    with suppress(OSError, ValueError, KeyError, TypeError):
        fields = json.loads(path.read_bytes())
        expired = datetime.datetime.fromisoformat(fields["expired"])
        return Acceptance(str(fields["source"]), str(fields["allowed_by"]), expired)
    return None


def notes(settings: Settings, last: Acceptance | None) -> list[str]:
    """Return the lines of `strakectl status` about expired metadata.

    There are none if MAX_METADATA_AGE is not set, and the last metadata was current.
    """
    found = []
    if settings.max_metadata_age:
        age = settings.values["MAX_METADATA_AGE"]
        found.append(
            f"MAX_METADATA_AGE={age}: metadata up to that age is accepted, even if expired"
        )
    if last:
        found.append(
            f"expired metadata from {last.source} was accepted because of {last.allowed_by}: it"
            f" expired on {last.expired:%Y-%m-%d}, so newer releases or withdrawals may be missing"
        )
    return found


def as_json(settings: Settings, last: Acceptance | None) -> dict[str, object]:
    """Return the `metadata` object of `strakectl status --json`."""
    age = settings.max_metadata_age
    return {
        "max_age": int(age.total_seconds()) if age else None,
        "expired": last and last.expired.isoformat(),
        "source": last and last.source,
        "allowed_by": last and last.allowed_by,
    }
