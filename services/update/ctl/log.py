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
    found = list(rows(known, Releases.read(), state))
    if as_json:
        document = {"channel": known.channel or None, "releases": found, "notes": notes}
        print(json.dumps(document, indent=1))
        return
    print(f"channel: {known.channel or 'unknown'}\n{as_text(found)}")
    for note in notes:
        print(f"note: {note}", file=sys.stderr)


def rows(known: Catalog, releases: Releases, state: State) -> Iterator[dict[str, Any]]:
    """Yield the description of each release, newest first."""
    ran = {releases.running, *(each.previous for each in state.history)}
    ran |= {each.version for each in state.history if each.result is Result.GOOD}
    ran |= {each.version for each in releases.all if each.place is Place.KEPT}
    tried = {each.version for each in state.history if each.result is Result.FAILED}
    versions = {*known.published, *known.withdrawn, *ran, *tried}
    for version in sorted(versions | {each.version for each in releases.all}, reverse=True):
        here = releases.of(version)
        yield {
            "version": str(version),
            "published": known.published.get(version),
            "withdrawn": known.withdrawn.get(version),
            "installed": _installed(state, version),
            "ran": version in ran,
            "failed": version in state.failed,
            "rejected": version in state.rejected,
            "pinned": version == state.pin,
            "place": here.place if here else None,
            "kept": here is not None and not here.problem,
            "bytes": here.size if here else 0,
            "problem": (here.problem or None) if here else None,
        }


def as_text(found: Sequence[Mapping[str, Any]]) -> str:
    """Format the releases as a table."""
    table = [("VERSION", "PUBLISHED", "RAN HERE", "ON THIS MACHINE", "")]
    for row in found:
        remarks = [
            "pinned" if row["pinned"] else "",
            "failed" if row["failed"] and not row["rejected"] else "",
            "rolled back by hand" if row["rejected"] else "",
            "" if row["withdrawn"] is None else f"withdrawn: {row['withdrawn']}",
            row["problem"] or "",
        ]
        date = (row["published"] or "-")[:10]
        ran = "yes" if row["ran"] else "-"
        table.append((row["version"], date, ran, _place(row), "; ".join(filter(None, remarks))))
    return format_table(table)


def _place(row: Mapping[str, Any]) -> str:
    if row["place"] == Place.KEPT:
        return "damaged" if row["problem"] else f"kept, {megabytes(row['bytes'], '.1f')}"
    return _PLACES.get(row["place"], "-")


def _installed(state: State, version: Version) -> str | None:
    times = [
        each.time
        for each in state.history
        if each.version == version and each.result is not Result.DROPPED
    ]
    return rfc3339(times[-1]) if times else None
