"""Download the repository's lists of known vulnerabilities.

Each list is a TUF target about one flavor of one release. Its `as_of` is the date of the feeds
from which it was made.
"""

from __future__ import annotations

from collections.abc import Iterable

from services.lib import trust
from services.lib.trust import vulnerabilities
from services.lib.trust.layout import VULNERABILITIES, custom_fields, parse_time
from services.update_server.model.advisories import Advisories, PackedList

_MAX_TOTAL_BYTES = 64 << 20


def read(session: trust.Session, channels: Iterable[str], previous: Advisories) -> Advisories:
    """Return the newest list of each release and flavor. Unchanged ones are not downloaded again.

    A file that cannot be read never keeps releases from machines: it becomes the `problem`.
    """
    by_digest = {
        packed.sha256: packed for flavors in previous.lists.values() for packed in flavors.values()
    }
    lists: dict[str, dict[str, PackedList]] = {}
    problem = ""
    total_bytes = 0
    for channel in channels:
        try:
            targets = list(session.supplement(channel, VULNERABILITIES).values())
        except trust.TrustError as error:
            problem = f"the advisories of {channel} cannot be read: {error.message}"
            targets = []
        for target in targets:
            fields = custom_fields(target.custom)
            version = str(fields.get("version"))
            flavor = str(fields.get("flavor"))
            try:
                as_of = parse_time(fields.get("as_of")).timestamp()
                kept = lists.get(version, {}).get(flavor)
                if kept and kept.as_of >= as_of:
                    continue
                total_bytes += target.size
                if total_bytes > _MAX_TOTAL_BYTES:
                    return Advisories(lists, "the advisories are too large to keep them all")
                packed = by_digest.get(target.sha256)
                if packed is None:
                    data = vulnerabilities.download(session, target)
                    packed = PackedList(target.sha256, as_of, data)
                lists.setdefault(version, {})[flavor] = packed
            except trust.TrustError as error:
                problem = f"the advisories of {version} cannot be read: {error.message}"
                if isinstance(error, trust.UnreachableError | trust.SlowDownloadError):
                    break  # The other files of the channel would take as long to fail.
    return Advisories(lists, problem)
