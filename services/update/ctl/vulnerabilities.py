"""`strakectl vulnerabilities`: what the vendor has published about the running release.

The vendor publishes a *list* for each release and flavor, which decodes to an `Assessment`. Each
vulnerability in it names the *parts* that have it: the image, the toolbox or an extension.
Throughout, `flavor` is a `Variant.name`, so it may also be an architecture such as `arm64`.
"""

from __future__ import annotations

import datetime
import json
import sys
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import asdict, dataclass
from typing import Any

from services.lib import trust
from services.lib.cli.table import format_table
from services.lib.errors import StrakeError
from services.lib.release import architectures, variants
from services.lib.release.version import Version, parse_version
from services.lib.text.controls import printable
from services.lib.text.plural import counted
from services.lib.text.times import rfc3339
from services.lib.trust.vulnerabilities import IMAGE, STALE_AFTER, Assessment, decode, is_id
from services.update.ctl import local
from services.update.errors import NotOfferedError, UpdateError
from services.update.extensions import report as extensions
from services.update.history import vulnerabilities as lists
from services.update.history.store import HistoryStore
from services.update.machine.boot import running, utc_now

_TOOLBOX = "toolbox"
_SUMMARY_WIDTH = 60


@dataclass(frozen=True, slots=True)
class Knowledge:
    """The assessments of the running release, and of a newer one if there is one."""

    version: Version
    flavor: str
    own: Assessment
    newer: tuple[Version, Assessment] | None = None
    notes: tuple[str, ...] = ()


def run(name: str | None, *, everything: bool, as_json: bool) -> None:
    """Print the list, or the status of one vulnerability. Raises StrakeError."""
    name = None if name is None else name.strip().upper()
    if name is not None and not is_id(name):
        raise UpdateError(
            f"{name[:40]!r} is not a vulnerability's ID", "write it as CVE-2026-12345"
        )
    version = parse_version(running())
    flavor = variants.running().name
    store = HistoryStore()
    try:
        published = local.look(
            lambda session, channel: fetch(store, session, channel, version, flavor)
        )
        knowledge = from_lists(store, version, flavor, published, problem="")
    except StrakeError as error:
        knowledge = from_lists(store, version, flavor, {}, problem=error.message)
    unused = {_TOOLBOX, *(entry.name for entry in extensions.read().entries if not entry.loaded)}
    document = describe(knowledge, unused, utc_now(), name, everything=everything)
    if as_json:
        print(json.dumps(document, indent=1))
        return
    print("\n".join(map(printable, lines(document))))
    for note in document["notes"]:
        print(f"note: {printable(note)}", file=sys.stderr)


def fetch(
    store: HistoryStore, session: trust.Session, channel: str, version: Version, flavor: str
) -> dict[Version, bytes | None]:
    """Return the published lists of a release, and of the channel's newest if that is later."""
    wanted = [version]
    current = session.channel(channel, version).current
    if current and current.version > version:
        wanted.append(current.version)
    return {release: lists.fetch(store, session, channel, release, flavor) for release in wanted}


def from_lists(
    store: HistoryStore,
    version: Version,
    flavor: str,
    published: Mapping[Version, bytes | None],
    problem: str,
) -> Knowledge:
    """Parse the published lists, or else the stored ones. `problem` is why none were fetched.

    Raises:
        StrakeError: nothing is known about the release.
    """
    notes = [f"the repository was not consulted: {problem}"] if problem else []
    own = published.get(version)
    if own is None:
        own = lists.stored(store, version, flavor)
        if own is not None and not problem:
            notes.append(
                f"the repository has no list for {version} now, so the stored one is shown"
            )
    if own is None:
        cause = problem or "the repository has no advisories for it"
        raise NotOfferedError(
            f"the vulnerabilities of {version} are not known: {cause}",
            "check the update server with `strakectl status`"
            if problem
            else "the vendor publishes them for recent releases; see: strakectl log",
        )
    newest = max(published or lists.versions(store).values(), default=version)
    newer = None
    if newest > version:
        try:
            # Without a list, decoding b"" fails, which gives the note below.
            packed = published.get(newest) or lists.stored(store, newest, flavor) or b""
            newer = newest, decode(packed, str(newest))
        except trust.MetadataError:
            notes.append(f"{newest} is newer, but what it fixes is not published yet")
    return Knowledge(version, flavor, decode(own, f"the list of {version}"), newer, tuple(notes))


def describe(
    knowledge: Knowledge,
    unused: Collection[str],
    now: datetime.datetime,
    name: str | None = None,
    *,
    everything: bool = False,
) -> dict[str, Any]:
    """Return the output of `--json`. `unused` are the parts of the release that do not run here."""
    own = knowledge.own
    notes = list(knowledge.notes)
    rows = [
        {
            **asdict(vulnerability),
            "applies": any(part not in unused for part in vulnerability.parts),
            "fixed_in": _fixed_in(knowledge, vulnerability.id),
        }
        for vulnerability in (own.by_id.get(name, ()) if name else own.vulnerabilities)
    ]
    shown = rows if everything or name else [row for row in rows if row["applies"]]
    if hidden := len(rows) - len(shown):
        notes.append(
            f"--all shows {hidden} more, in the toolbox and in extensions that are not loaded"
        )
    age = max(now - own.as_of, datetime.timedelta())
    if age > STALE_AFTER:
        notes.append(f"this is {age.days} days old, so later vulnerabilities are missing")
    variant = variants.named(knowledge.flavor)
    document = {
        "version": str(knowledge.version),
        "flavor": variant.flavor,
        "architecture": variant.architecture.name,
        "as_of": rfc3339(own.as_of),
        "age": int(age.total_seconds()),
        "vulnerabilities": shown,
        "notes": [*notes, *own.gaps],
    }
    if name:
        return document | {"id": name, "status": _status(own, name, rows)}
    return document


def _fixed_in(knowledge: Knowledge, name: str) -> str | None:
    """Return the version of the newer release, if that is free of a vulnerability."""
    if knowledge.newer is None:
        return None
    version, assessment = knowledge.newer
    return str(version) if assessment.is_free_of(name, knowledge.own.as_of) else None


def _status(own: Assessment, name: str, rows: Sequence[Mapping[str, Any]]) -> str:
    if rows:
        return "affected" if any(row["applies"] for row in rows) else "not-loaded"
    return "not-affected" if own.mentions(name) else "unknown"


_STATUSES = {
    "affected": "applies to this release, or may",
    "not-loaded": "is only in the toolbox, or in an extension that is not loaded",
    "not-affected": "does not apply to this release, or is fixed in it",
    "unknown": "is not listed: it is newer than this, or concerns no package of the release",
}


def lines(document: Mapping[str, Any]) -> Iterator[str]:
    """Yield the text of a description."""
    rows = document["vulnerabilities"]
    days = document["age"] // 86400
    age = counted(days, "day") if days else counted(document["age"] // 3600, "hour")
    variant = variants.of(architectures.named(document["architecture"]), document["flavor"])
    yield f"release: {document['version']}, {variant.title}"
    yield f"as of:   {document['as_of'][: len('YYYY-MM-DD')]}, {age} ago"
    if "id" in document:
        yield f"{document['id']} {_STATUSES[document['status']]}"
        for row in rows:
            yield from _details(row)
    else:
        yield from _overview(rows)


def _overview(rows: Sequence[Mapping[str, Any]]) -> Iterator[str]:
    if rows:
        table = [("ID", "SEVERITY", "PACKAGE", "FIXED IN", "SUMMARY"), *map(_cells, rows)]
        yield from format_table(table).splitlines()
    count = len({row["id"] for row in rows})
    yield f"{count or 'no'} known {'vulnerability' if count == 1 else 'vulnerabilities'}"
    if fixed := {row["id"]: row["fixed_in"] for row in rows if row["fixed_in"]}:
        newer = next(iter(fixed.values()))
        yield f"{newer} fixes {len(fixed)}; to see whether this machine gets it: strakectl status"


def _cells(row: Mapping[str, Any]) -> tuple[str, ...]:
    summary = row["summary"]
    short = summary if len(summary) <= _SUMMARY_WIDTH else f"{summary[: _SUMMARY_WIDTH - 3]}..."
    where = "" if IMAGE in row["parts"] else f" ({', '.join(row['parts'])})"
    return row["id"], row["severity"], row["package"] + where, row["fixed_in"] or "-", short


def _details(row: Mapping[str, Any]) -> Iterator[str]:
    debian = f"; Debian has the fix in {row['package_fix']}" if row["package_fix"] else ""
    fields = {
        "package": f"{row['package']}, in: {', '.join(row['parts'])}",
        "severity": row["severity"],
        "fixed in": row["fixed_in"] or f"no known release{debian}",
        "summary": row["summary"],
        "note": row["note"],
    }
    yield from (f"  {label + ':':10}{text}" for label, text in fields.items() if text)
