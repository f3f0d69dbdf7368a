"""One run of a command of `updateservicectl`: its flags, the API client, and its output.

"The original" is CoreOS's tool of the same name, whose flags and tables this one keeps.
"""

from __future__ import annotations

import json
import sys
from collections.abc import Callable, Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any

from services.lib import files
from services.lib.cli.durations import format_duration
from services.lib.cli.flags import Flag
from services.lib.cli.table import table_lines
from services.lib.cli.values import integer
from services.lib.errors import StrakeError
from services.lib.text.controls import printable
from services.lib.text.times import rfc3339
from services.update_server.ctl.client import Client, path
from services.update_server.ctl.flags import CLEAR, UsageError

Record = Mapping[str, Any]
Columns = Mapping[str, str | Callable[[Record], object]]
"""For each heading of a table, the key of its values or a function that computes them."""

APP = Flag("app-id", "Application ID, or os for the operating system", default="os")
GROUP = Flag("group-id", "Group ID", required=True)
SCOPE = (Flag("app-id", "Only this application"), Flag("group-id", "Only this group"))
PERIOD = (
    Flag("start", "Start of the period, in seconds since the epoch", integer),
    Flag("end", "End of the period, in seconds since the epoch", integer),
)
EXPORT = (
    Flag("format", "csv or json (default: csv)"),
    Flag("output", "Write to this file instead of standard output"),
)

_PAGE = 1000


class Call:
    """Gives a command what it needs. `call["name"]` is a flag's value, or None if it is unset."""

    def __init__(self, flags: Mapping[str, Any], arguments: Sequence[str]) -> None:
        self._flags = flags
        self.arguments = arguments
        self.client = Client(flags)

    def __getitem__(self, name: str) -> Any:
        return self._flags.get(name)

    def given(self, flags: Iterable[Flag]) -> dict[str, Any]:
        """Return the values of the flags that are set, under their names in the API.

        A flag that was given as `none` has the value `CLEAR`. It is returned as None, which makes
        the API remove the setting. For example, `--max-zones none` gives {"max_zones": None}.
        """
        values = {flag.name.replace("-", "_"): self[flag.name] for flag in flags}
        return {
            name: None if value is CLEAR else value
            for name, value in values.items()
            if value is not None
        }

    def changes(self, flags: Sequence[Flag]) -> dict[str, Any]:
        """Like `given`, but raises UsageError if none of the flags is set."""
        if not (values := self.given(flags)):
            names = ", ".join(f"--{flag.name}" for flag in flags)
            raise UsageError("there is nothing to change", f"give one of {names}")
        return values

    def period(self) -> dict[str, int]:
        """Return --start and --end. As in the original, 0 means that there is no bound."""
        return {name: value for name, value in self.given(PERIOD).items() if value}

    def in_app(self, *segments: object) -> str:
        """Return an API path below the application that --app-id names."""
        return path("apps", self["app-id"] or "os", *segments)

    def in_group(self, *segments: object) -> str:
        """Return an API path below the group that --group-id names."""
        return self.in_app("groups", self["group-id"], *segments)

    def items(self, route: str, **query: object) -> list[Record]:
        """Return the items of a list that the API sends in one response."""
        found: list[Record] = self.client.get(route, **query)["items"]
        return found

    def pages(self, route: str, limit: int | None, **query: object) -> list[Record]:
        """Return the first `limit` items of a list that has pages, or all of them for 0 or None."""
        records: list[Record] = []
        while True:
            size = min(_PAGE, limit - len(records)) if limit else _PAGE
            page = self.client.get(route, **query, limit=size, offset=len(records))
            records += page["items"]
            if len(page["items"]) < size or len(records) in (limit, page["total"]):
                break
        if len(records) == limit and page["total"] > len(records):
            note(f"showing {limit} of {page['total']}; --limit 0 shows all")
        return records

    def export(self, name: str, **query: object) -> None:
        """Write an export to --output or to standard output. A failure leaves no partial file."""
        kind = self["format"] or ("json" if self["json"] else "csv")
        chunks = self.client.stream("GET", f"exports/{name}", None, **query, format=kind)
        if not self["output"]:
            sys.stdout.buffer.writelines(chunks)
            return
        try:
            with files.atomic_writer(Path(self["output"])) as file:
                file.writelines(chunks)
        except OSError as error:
            raise StrakeError(f"cannot write {self['output']}: {error.strerror}") from None

    def report(self, document: object, *lines: str) -> None:
        """Print `document` with --json, and otherwise the lines."""
        if self["json"]:
            print(json.dumps(document, indent=2))
        elif lines:
            print(*lines, sep="\n")

    def table(self, columns: Columns, records: Record | Sequence[Record]) -> None:
        """Print one record, or a list of records."""
        self.report(
            records, *table(columns, [records] if isinstance(records, Mapping) else records)
        )


def note(line: str) -> None:
    print(f"note: {text(line)}", file=sys.stderr)


def note_interval(record: Record) -> None:
    """Say so if machines do not follow the interval of a group or a machine."""
    if warning := record.get("interval_warning"):  # An older server has no such field.
        note(warning)


def text(value: object) -> str:
    """Format a value. Control characters are escaped, since machines choose much of the text."""
    if isinstance(value, bool):
        return str(value).lower()
    if isinstance(value, float):
        return f"{value:.10g}"
    if isinstance(value, list | tuple):
        return ",".join(map(text, value))
    if isinstance(value, dict):
        return printable(json.dumps(value))
    return printable("" if value is None else str(value))


def when(key: str) -> Callable[[Record], str]:
    """Return a column that shows a time in UTC."""
    return lambda row: "" if row[key] is None else rfc3339(row[key])


def span(seconds: float) -> str:
    return format_duration(round(seconds))


def _cells(columns: Columns, row: Record) -> list[str]:
    return [text(row[key] if isinstance(key, str) else key(row)) for key in columns.values()]


def table(columns: Columns, rows: Iterable[Record]) -> list[str]:
    """Return a table whose columns are aligned with tabs, like the original's."""
    return table_lines([columns, *(_cells(columns, row) for row in rows)], tabs=True)


def fields(columns: Columns, row: Record) -> list[str]:
    """Return a line for each field of a record that has a value."""
    width = max(map(len, columns)) + 2
    pairs = zip(columns, _cells(columns, row), strict=True)
    return [f"{name}:".ljust(width) + value for name, value in pairs if value]
