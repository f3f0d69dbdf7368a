"""Take values out of a feed's records, which may contain anything. All raise MalformedError."""

import datetime
import re
from collections.abc import Mapping
from typing import Any, TypeVar

from release.assurance.audit.json_stream import MalformedError
from services.lib.text.controls import replace_unprintable

MAX_TEXT = 200
MAX_NAME = 200
MAX_ITEMS = 10_000
ID = r"[A-Z][A-Za-z0-9._-]{2,63}"

_ID = re.compile(ID)
_T = TypeVar("_T")
_KINDS: dict[type, str] = {dict: "an object", list: "an array", str: "a string"}


def get(record: object, key: str, kind: type[_T]) -> _T:
    """Return a field of an object. One that is missing or null is empty."""
    if not isinstance(record, dict):
        raise MalformedError(f"expected an object with the field {key}")
    value = record.get(key)
    if value is None:
        return kind()
    if not isinstance(value, kind):
        raise MalformedError(f"the field {key} is not {_KINDS[kind]}")
    if isinstance(value, list) and len(value) > MAX_ITEMS:
        raise MalformedError(f"the field {key} has more than {MAX_ITEMS} items")
    return value


def name(record: object, key: str) -> str:
    """Return a field that is a name, a path or a version."""
    return checked_name(get(record, key, str))


def checked_name(value: object) -> str:
    """Return a name, a path or a version, which is short and has no control characters."""
    if not (isinstance(value, str) and len(value) <= MAX_NAME and value.isprintable()):
        raise MalformedError(f"{_shown(value)} is not a name or a version")
    return value


def identifier(value: object) -> str:
    """Return the ID of a vulnerability."""
    if not (isinstance(value, str) and _ID.fullmatch(value)):
        raise MalformedError(f"{_shown(value)} is not the ID of a vulnerability")
    return value


def text(record: object, key: str) -> str:
    """Return a field of prose as one short line, in which nothing can steer a terminal."""
    line = " ".join(get(record, key, str)[: 2 * MAX_TEXT].split())
    line = replace_unprintable(line, "\ufffd")
    return line if len(line) <= MAX_TEXT else f"{line[: MAX_TEXT - 1]}…"


def timestamp(record: Mapping[str, Any], key: str) -> float:
    """Return a field in the format of RFC 3339 as a Unix time, or 0 if it is not readable."""
    try:
        when = datetime.datetime.fromisoformat(get(record, key, str))
        return when.replace(tzinfo=when.tzinfo or datetime.UTC).timestamp()
    except ValueError, OverflowError:
        return 0.0


def _shown(value: object) -> str:
    return (
        ascii(value[:40]) if isinstance(value, str) else f"a value of type {type(value).__name__}"
    )
