"""The values of brand.toml that say how to sign and where to publish, for an old commit."""

import datetime
import re
import tomllib
from collections.abc import Mapping
from contextlib import suppress
from typing import Any

from release.workflows.hotfix.errors import HotfixError
from services.lib.text import toml

Value = str | datetime.date | None


def parse(text: str) -> dict[str, Any]:
    """Parse the brand.toml of any commit. Raises HotfixError."""
    try:
        return tomllib.loads(text.lstrip("\ufeff"))
    except tomllib.TOMLDecodeError as error:
        raise HotfixError(f"brand.toml is not valid TOML: {error}") from error


def with_values(text: str, table: str, values: Mapping[str, Value]) -> str:
    """Return the text of a brand.toml with these values in a table. None removes a key.

    Raises:
        HotfixError: the file's formatting prevents that.
    """
    document = parse(text)
    before = document.get(table, {})
    changed = {name: value for name, value in values.items() if before.get(name) != value}
    if not changed:
        return text
    text = text.removesuffix("\n") + "\n"
    if table not in document:
        text += f"\n[{table}]\n"
    text = _with_table_edited(text, table, changed)
    # The text is accepted only if it parses to exactly the intended document.
    after = {name: value for name, value in (before | changed).items() if value is not None}
    with suppress(HotfixError):
        if parse(text) == document | {table: after}:
            return text
    raise HotfixError(
        f"[{table}] in the release's brand.toml cannot be edited automatically",
        f"set {', '.join(changed)} as that release does, and make the change on the hotfix branch",
    )


def _with_table_edited(text: str, table: str, values: Mapping[str, Value]) -> str:
    header = rf"^[ \t]*\[[ \t]*{table}[ \t]*\].*\n"
    lines_to_next_header = r"(?:(?![ \t]*\[).*\n)*"
    match = re.search(rf"(?m){header}(?P<body>{lines_to_next_header})", text)
    if not match:
        return text
    body = match["body"]
    for name, value in values.items():
        body = _with_value(body, name, value)
    return text[: match.start("body")] + body + text[match.end("body") :]


def _with_value(body: str, name: str, value: Value) -> str:
    """Replace or remove a key's line in the body of a table. A new key goes first."""
    literal = toml.quote(value) if isinstance(value, str) else value
    line = "" if value is None else f"{name} = {literal}\n"
    if old := re.search(rf"(?m)^[ \t]*{name}[ \t]*=.*\n", body):
        return body[: old.start()] + line + body[old.end() :]
    return line + body
