"""Canonical JSON: each value has exactly one encoding, so a digest identifies the value.

For the supported values, the encoding follows RFC 8785: sorted string keys, no whitespace, shortest
escapes, UTF-8. Numbers must be integers that fit in 53 bits, because implementations disagree on
how to encode other numbers.
"""

import json
from collections.abc import Mapping, Sequence
from typing import TypeAlias

Json: TypeAlias = "Mapping[str, Json] | Sequence[Json] | str | int | bool | None"

_MAX_INTEGER = 2**53 - 1


def encode(value: Json) -> bytes:
    """Return the canonical encoding of a value, without a trailing newline.

    Raises:
        ValueError: a number is a float or exceeds 53 bits, or a string is not valid Unicode.
        TypeError: a value or key has a type that JSON does not support.
    """
    _check(value)
    text = json.dumps(value, ensure_ascii=False, separators=(",", ":"), sort_keys=True)
    return text.encode()


def _check(value: object) -> None:
    if value is None or isinstance(value, bool | str):
        return
    if isinstance(value, int):
        if abs(value) > _MAX_INTEGER:
            raise ValueError(f"{value} does not fit in 53 bits")
    elif isinstance(value, dict):
        for key, inner in value.items():
            if not isinstance(key, str):
                raise TypeError(f"key {key!r} is not a string")
            _check(inner)
    elif isinstance(value, list | tuple):
        for inner in value:
            _check(inner)
    elif isinstance(value, float):
        raise ValueError(f"{value} is not an integer")
    else:
        raise TypeError(f"{type(value).__name__} cannot be encoded as JSON")
