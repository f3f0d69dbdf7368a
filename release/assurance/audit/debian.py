"""Debian's vulnerability data: the security tracker's JSON export, or OSV's conversion of it.

The export is `{source: {id: {description, releases: {codename: {status, fixed_version, …}}}}}`.
Its `status` describes Debian's archive and not a release's packages, so only versions decide. OSV
is specified at ossf.github.io/osv-schema. It lacks the tracker's notes, and its `TEMP-` entries.
"""

import functools
import re
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any, NamedTuple

from release.assurance.audit import cvss, feed_files, fields
from release.assurance.audit.json_stream import JsonStream, MalformedError
from release.assurance.audit.model import Severity, Status
from release.assurance.audit.reduced_feed import FeedReducer, ReducedFeed
from services.lib.release.debian_version import Version

TRACKER = "tracker"
OSV = "osv"
RELEASES = {"bullseye": "11", "bookworm": "12", "trixie": "13", "forky": "14", "duke": "15"}

_TRACKER_START = re.compile(r'\{\s*"(?!database_specific"|containers"|cveMetadata")[^"]*"\s*:\s*\{')
"""The tracker's export begins like `{"apt": {`. The excluded keys begin other formats."""
_ECOSYSTEM = re.compile(r"Debian:([0-9]{1,3})")
_URGENCIES = ("unimportant", "low", "medium", "high")
_NO_ADVISORY = {
    "ignored": "Debian will not fix it",
    "postponed": "Debian has postponed the fix",
}

Range = Sequence[str]
"""The first affected version, the first fixed one and the last affected one. Each may be empty."""
_ALL_VERSIONS: Range = ("", "", "")


class Entry(NamedTuple):
    """What Debian says about a vulnerability in one source package of one Debian release.

    An entry without `ranges` says that the package was never affected.
    """

    id: str
    ranges: Sequence[Range]
    severity: str
    summary: str
    note: str = ""
    undetermined: bool = False


class Verdict(NamedTuple):
    """The status of one version, and the version that has the fix, if there is one."""

    status: Status
    fixed_version: str = ""


def is_feed_file(name: str) -> bool:
    """Return whether a file in a directory or an archive belongs to the feed."""
    return re.search(r"(?:^|/)[^./][^/]*\.jsonl?(?:\.(?:gz|xz|bz2))?$", name) is not None


def parse(path: Path, latest: float) -> ReducedFeed:
    """Read a feed in either format. Raises MalformedError, OSError.

    The result has a group for each Debian release and source package, with a name such as
    `13 openssl`. Dates after the Unix time `latest` are ignored.
    """
    reducer = FeedReducer(latest)
    for member in feed_files.members(path, is_feed_file):
        stream = JsonStream(member.read)
        reducer.saw_date(member.date)
        if _TRACKER_START.match(stream.start):
            _read_tracker(stream, reducer)
        else:
            for record in stream.records():
                _read_osv(record, reducer)
    return reducer.finish()


def releases(reduced: ReducedFeed) -> frozenset[str]:
    """Return the numbers of the Debian releases that a feed has entries for."""
    return frozenset(name.partition(" ")[0] for name in reduced.groups)


def entries(reduced: ReducedFeed, release: str, source: str) -> list[Entry]:
    """Return the entries of a source package. Several entries with one ID become one."""
    found: dict[str, Entry] = {}
    for entry in map(Entry._make, reduced.rows(f"{release} {source}")):
        if (first := found.get(entry.id)) is not None:
            found[entry.id] = first._replace(ranges=[*first.ranges, *entry.ranges])
        else:
            found[entry.id] = entry
    return list(found.values())


def judge(entry: Entry, version: str) -> Verdict:
    """Return the status of a source version.

    It is vulnerable if it is in any range. Otherwise it is fixed if it has the fix of some range,
    and else not affected.
    """
    ours = _version(version)
    included_fix = ""
    for introduced, fixed, last_affected in entry.ranges:
        if introduced and ours < _version(introduced):
            continue
        if fixed and not ours < _version(fixed):
            included_fix = fixed
            continue
        is_past_range = last_affected and _version(last_affected) < ours
        if not is_past_range:
            return Verdict(Status.FIXABLE if fixed else Status.OPEN, fixed)
    return Verdict(Status.FIXED, included_fix) if included_fix else Verdict(Status.NOT_AFFECTED)


_version = functools.lru_cache(maxsize=1 << 15)(Version)


def _read_tracker(stream: JsonStream, reducer: FeedReducer) -> None:
    for source in map(fields.checked_name, stream.keys()):
        for name in map(fields.identifier, stream.keys()):
            record = stream.value()
            try:
                states = fields.get(record, "releases", dict)
                if "releases" not in record:
                    raise MalformedError("it has no field releases")
                summary = fields.text(record, "description")
                for codename in RELEASES.keys() & states.keys():
                    entry = _tracker_entry(name, summary, states[codename])
                    reducer.add(f"{RELEASES[codename]} {source}", entry)
            except MalformedError as error:
                raise MalformedError(f"{source}: {name}: {error}") from None
            reducer.count(TRACKER)
    if not stream.is_at_end():
        raise MalformedError("it has further text after the tracker's data")


def _tracker_entry(name: str, summary: str, state: Any) -> Entry:
    status = fields.name(state, "status")
    fixed = fields.name(state, "fixed_version")
    urgency = fields.name(state, "urgency").rstrip("*")
    notes = []
    # "nodsa" is the tracker's remark on why there will be no Debian Security Advisory (DSA).
    if "nodsa" in state or "nodsa_reason" in state:
        plan = _NO_ADVISORY.get(fields.name(state, "nodsa_reason"), "Debian plans no advisory")
        notes.append(": ".join(filter(None, (plan, fields.text(state, "nodsa")))))
    if urgency == "end-of-life":
        notes.append("Debian no longer supports this package")
    if status == "undetermined":
        notes.append("Debian has not examined it yet")
    was_never_affected = fixed == "0"
    entry = Entry(
        name,
        [] if was_never_affected else [("", fixed, "")],
        urgency if urgency in _URGENCIES else Severity.UNRATED.value,
        summary,
        "; ".join(notes),
        undetermined=not fixed and status != "open",
    )
    return _with_valid_versions(entry)


def _read_osv(record: Any, reducer: FeedReducer) -> None:
    if not isinstance(record, dict) or "id" not in record:
        raise MalformedError("it is neither the JSON of Debian's security tracker nor OSV records")
    name = fields.identifier(record["id"])
    reducer.count(OSV)
    reducer.saw_date(fields.timestamp(record, "modified"))
    # An advisory only repeats the fixes that the records of its CVEs have.
    if record.get("withdrawn") or name.startswith(("DSA-", "DLA-", "DTSA-")):
        return
    try:
        summary = fields.text(record, "summary") or fields.text(record, "details")
        scores = (fields.get(each, "score", str) for each in fields.get(record, "severity", list))
        ratings = {cvss.rating(score[: fields.MAX_NAME]) for score in scores} - {Severity.UNRATED}
        rating = max(ratings, key=lambda each: each.rank, default=Severity.UNRATED)
        for affected in fields.get(record, "affected", list):
            package = fields.get(affected, "package", dict)
            if not (release := _ECOSYSTEM.fullmatch(fields.name(package, "ecosystem"))):
                continue
            urgency = fields.name(fields.get(affected, "ecosystem_specific", dict), "urgency")
            urgency = urgency.rstrip("*")
            severity = urgency if urgency in _URGENCIES else rating.value
            ranges = list(_osv_ranges(affected)) or [_ALL_VERSIONS]
            entry = Entry(name.removeprefix("DEBIAN-"), ranges, severity, summary)
            reducer.add(f"{release[1]} {fields.name(package, 'name')}", _with_valid_versions(entry))
    except MalformedError as error:
        raise MalformedError(f"{name}: {error}") from None


def _osv_ranges(affected: Any) -> Iterator[Range]:
    """Convert events such as `[{"introduced": "0"}, {"fixed": "1.2-1"}]` to ranges."""
    event_lists = [
        fields.get(version_range, "events", list)
        for version_range in fields.get(affected, "ranges", list)
        if fields.name(version_range, "type") == "ECOSYSTEM"
    ]
    if not event_lists:
        listed = map(fields.checked_name, fields.get(affected, "versions", list))
        yield from ((version, "", version) for version in listed)
    for events in event_lists:
        yield from _ranges_of(events)


def _ranges_of(events: list[Any]) -> Iterator[Range]:
    start: str | None = None
    for kind, version in _in_order(events):
        if kind == "introduced":
            if start is None:
                start = "" if version == "0" else version
        elif start is not None:
            yield (start, version, "") if kind == "fixed" else (start, "", version)
            start = None
    if start is not None:
        yield start, "", ""


def _in_order(events: list[Any]) -> list[tuple[str, str]]:
    """Sort the events of a range by version, which OSV leaves to the reader."""
    found = [
        (kind, version)
        for kind in ("introduced", "last_affected", "fixed")
        for event in events
        if (version := fields.name(event, kind))
    ]
    try:
        # "0" stands for the very beginning, so that event comes first.
        return sorted(found, key=lambda pair: (pair != ("introduced", "0"), _version(pair[1])))
    except ValueError:
        return found


def _with_valid_versions(entry: Entry) -> Entry:
    """Keep a vulnerability open if a version cannot be compared."""
    try:
        for version in filter(None, (version for bounds in entry.ranges for version in bounds)):
            _version(version)
    except ValueError:
        note = "the feed names a version that is not a Debian version"
        return entry._replace(ranges=[_ALL_VERSIONS], note=note, undetermined=True)
    return entry
