"""`strakectl log`: the channel's releases, which of them ran here, and which are kept."""

from __future__ import annotations

import json
import sys
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Any

from services.lib.cli.table import format_table
from services.lib.errors import StrakeError
from services.lib.release.version import Version
from services.lib.text.sizes import megabytes
from services.lib.text.times import rfc3339
from services.update import settings
from services.update.ctl import local, show
from services.update.ctl.local import Releases
from services.update.history import catalog
from services.update.history.catalog import Catalog
from services.update.history.inventory import Place
from services.update.history.store import HistoryStore
from services.update.machine import status
from services.update.machine.status import Result, State

_PLACES = {
    Place.RUNNING: "running",
    Place.STAGED: "staged, boots next",
    Place.SLOT: "kept in the inactive slot",
}


def run(*, as_json: bool) -> None:
    """Print the log. Without a repository, it is the channel as it was last seen."""
    state = show.with_boot_result(status.load())
    known = catalog.load(HistoryStore())
    notes = []
    try:
        known = known.after(local.read_channel())
    except StrakeError as error:
        notes.append(f"the channel is shown as it was last seen: {error.message}")
        with suppress(StrakeError):
            if (channel := settings.load().effective_channel(state)) != known.channel:
                known = Catalog(channel, {}, known.withdrawn)
    release_rows = list(rows(known, Releases.read(), state))
    if as_json:
        document = {"channel": known.channel or None, "releases": release_rows, "notes": notes}
        print(json.dumps(document, indent=1))
        return
    print(f"channel: {known.channel or 'unknown'}\n{as_text(release_rows)}")
    for note in notes:
        print(f"note: {note}", file=sys.stderr)


def rows(known: Catalog, releases: Releases, state: State) -> Iterator[dict[str, Any]]:
    """Yield the description of each release, newest first."""
    ran = _versions_that_ran(releases, state)
    tried = {entry.version for entry in state.history if entry.result is Result.FAILED}
    versions = {*known.published, *known.withdrawn, *ran, *tried}
    versions |= {release.version for release in releases.all}
    for version in sorted(versions, reverse=True):
        local_release = releases.of(version)
        yield {
            "version": str(version),
            "published": known.published.get(version),
            "withdrawn": known.withdrawn.get(version),
            "installed": _installed(state, version),
            "ran": version in ran,
            "failed": version in state.failed,
            "rejected": version in state.rejected,
            "pinned": version == state.pin,
            "place": local_release.place if local_release else None,
            "kept": local_release is not None and not local_release.problem,
            "bytes": local_release.size if local_release else 0,
            "problem": (local_release.problem or None) if local_release else None,
        }


def _versions_that_ran(releases: Releases, state: State) -> set[Version]:
    ran = {releases.running, *(entry.previous for entry in state.history)}
    ran |= {entry.version for entry in state.history if entry.result is Result.GOOD}
    ran |= {release.version for release in releases.all if release.place is Place.KEPT}
    return ran


def as_text(release_rows: Sequence[Mapping[str, Any]]) -> str:
    """Format the releases as a table."""
    table = [("VERSION", "PUBLISHED", "RAN HERE", "ON THIS MACHINE", "")]
    for row in release_rows:
        remarks = [
            "pinned" if row["pinned"] else "",
            "failed" if row["failed"] and not row["rejected"] else "",
            "rolled back by hand" if row["rejected"] else "",
            "" if row["withdrawn"] is None else f"withdrawn: {row['withdrawn']}",
            row["problem"] or "",
        ]
        date = (row["published"] or "-")[: len("YYYY-MM-DD")]
        ran = "yes" if row["ran"] else "-"
        table.append((row["version"], date, ran, _place(row), "; ".join(filter(None, remarks))))
    return format_table(table)


def _place(row: Mapping[str, Any]) -> str:
    if row["place"] == Place.KEPT:
        return "damaged" if row["problem"] else f"kept, {megabytes(row['bytes'], '.1f')}"
    return _PLACES.get(row["place"], "-")


def _installed(state: State, version: Version) -> str | None:
    times = [
        entry.time
        for entry in state.history
        if entry.version == version and entry.result is not Result.DROPPED
    ]
    return rfc3339(times[-1]) if times else None
