"""Exports as CSV (RFC 4180) or as a JSON array, streamed in batches.

Machines choose most of the text in an export. A spreadsheet runs a cell that starts with `=`, `+`,
`-` or `@` as a formula, so such a cell gets a leading apostrophe. JSON holds the text unchanged.
"""

from __future__ import annotations

import csv
import io
import json
import re
from collections.abc import AsyncIterator, Iterable, Sequence
from itertools import starmap
from typing import Any, Literal

import sqlalchemy as sa
from pydantic import BaseModel
from starlette.responses import StreamingResponse

from services.lib.text.times import rfc3339
from services.update_server.store.database import Database

Format = Literal["csv", "json"]
_Batches = AsyncIterator[Sequence[BaseModel]]

BATCH_ROWS = 250
"""The rows per query. Machines' requests are served between two batches."""

RESPONSES: dict[int | str, dict[str, Any]] = {
    200: {"content": {"text/csv": {}, "application/json": {}}}
}
"""How the OpenAPI document describes an export."""

# Some locales split cells at semicolons or tabs, and then ignore the quotes around a field.
# So this matches the start of a text, and each such separator, if a formula's sign or its
# full-width form follows. It also matches before a leading tab or carriage return.
_FORMULA = re.compile(r"""(^|[;\t\r\n])(?=[\s"]*[=+\-@\uff1d\uff0b\uff0d\uff20])|^(?=[\t\r])""")


def cell(value: object) -> str:
    """Format a value so that a spreadsheet shows it as text."""
    if value is None:
        return ""
    if isinstance(value, bool | int | float):
        return json.dumps(value)
    text = value if isinstance(value, str) else json.dumps(value, ensure_ascii=False)
    return _FORMULA.sub(lambda match: f"{match[0]}'", text)


def response(
    db: Database,
    table: sa.Table,
    condition: sa.ColumnElement[bool],
    model: type[BaseModel],
    kind: Format,
) -> StreamingResponse:
    """Return the download of a table's matching rows, with the fields of `model`."""
    batches = _batches(db, table, condition, model)
    return StreamingResponse(
        _csv(model, batches) if kind == "csv" else _json(batches),
        media_type="text/csv" if kind == "csv" else "application/json",
        headers={"Content-Disposition": f'attachment; filename="{table.name}.{kind}"'},
    )


async def _batches(
    db: Database, table: sa.Table, condition: sa.ColumnElement[bool], model: type[BaseModel]
) -> _Batches:
    """Yield the rows in the order of their keys. A slow reader holds no connection."""
    key = list(table.primary_key)
    first_page = table.select().where(condition).order_by(*key).limit(BATCH_ROWS)
    query = first_page
    while True:
        async with db.read() as conn:
            rows = (await conn.execute(query)).all()
        if not rows:
            return
        yield [model.model_validate(row._asdict()) for row in rows]
        last_key = (sa.literal(rows[-1]._mapping[column], column.type) for column in key)
        query = first_page.where(sa.tuple_(*key) > sa.tuple_(*last_key))


async def _csv(model: type[BaseModel], batches: _Batches) -> AsyncIterator[str]:
    stored = (name for name, field in model.model_fields.items() if not field.exclude)
    yield _lines([[*stored, *model.model_computed_fields]])
    async for batch in batches:
        yield _lines(starmap(_column, item.model_dump(mode="json").items()) for item in batch)


def _column(name: str, value: Any) -> str:
    if value is not None and name.endswith(("time", "_at", "_seen")):
        return rfc3339(value)
    return cell(value)


def _lines(rows: Iterable[Iterable[str]]) -> str:
    text = io.StringIO()
    csv.writer(text).writerows(rows)
    return text.getvalue()


async def _json(batches: _Batches) -> AsyncIterator[str]:
    separator = "\n"
    yield "["
    async for batch in batches:
        yield separator + ",\n".join(item.model_dump_json() for item in batch)
        separator = ",\n"
    yield "\n]\n"
