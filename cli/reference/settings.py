"""The manual's pages on brand.toml and update.conf, for `./strake docs generate`.

The keys come from the parsers, and so do the types and defaults of brand.toml. `settings.toml` has
the descriptions. A key without a description is an error, and so is a description without a key.

In `settings.toml`, `keys` has the descriptions, and `before` and `after` are the text around a
page's tables. For brand.toml, `notes` has the text below each table, and `sample` has values for
the keys that the default brand does not set.
"""

import datetime
import tomllib
from collections.abc import Collection, Iterable
from itertools import groupby
from pathlib import Path
from typing import Any

from cli.reference.markdown import GenerateError, code, page, sentence, table
from release.contents.artifacts import BRANDS, DEFAULT_BRAND
from services.lib.text import toml
from services.update.settings import update_conf
from tools import brand

DESCRIPTIONS = Path(__file__).with_name("settings.toml")
_ARRAYS = ("container_image", "kernel_module", "apt_archive", "first_boot")
"""The arrays of tables in brand.toml, which are written as `[[name]]`."""


class _RecordingTable(toml.Table):
    """A table that records the type of each key that a parser reads, and whether it is optional.

    All tables of a file write to one dictionary, `keys`. An entry looks like `"keys.test": ("true
    or false", False)`: the key's full name, its type in words, and whether it is optional. A key is
    optional if the parser reads it with a default, or asks `key in table`.
    """

    def __init__(self, data: Any, prefix: str, keys: dict[str, tuple[str, bool]]) -> None:
        super().__init__(data, "brand.toml", GenerateError)
        self._prefix = prefix
        self._keys = keys

    def _record(self, key: str, kind: str, *, optional: bool) -> None:
        """Merge one access into `keys`: the first known type stays, and so does `optional=True`."""
        known_kind, was_optional = self._keys.get(self._prefix + key, ("", False))
        self._keys[self._prefix + key] = (known_kind or kind, was_optional or optional)

    def string(
        self,
        key: str,
        string_format: toml.StringFormat = toml.NON_EMPTY,
        default: str | None = None,
    ) -> str:
        self._record(key, string_format.description, optional=default is not None)
        return super().string(key, string_format, default)

    def strings(
        self,
        key: str,
        string_format: toml.StringFormat = toml.NON_EMPTY,
        default: Iterable[str] | None = None,
    ) -> tuple[str, ...]:
        self._record(
            key, f"a list. Each item: {string_format.description}", optional=default is not None
        )
        return super().strings(key, string_format, default)

    def __contains__(self, key: str) -> bool:
        self._record(key, "", optional=True)  # The type is known only once the key is read.
        return super().__contains__(key)

    def date(self, key: str) -> datetime.date:
        self._record(key, "a date without quotes, such as 2030-01-01", optional=False)
        return super().date(key)

    def boolean(self, key: str) -> bool:
        self._record(key, "true or false", optional=False)
        return super().boolean(key)

    def integer(self, key: str, minimum: int = 0, default: int | None = None) -> int:
        self._record(key, "a whole number", optional=default is not None)
        return super().integer(key, minimum, default)

    def _child(self, data: Any, label: str) -> toml.Table:
        # The label of a row of an array has the row's name too, as in "kernel_module a".
        return _RecordingTable(data, f"{label.split()[0]}.", self._keys)


def brand_toml(root: Path) -> str:
    """Return the reference of brand.toml. Raises GenerateError."""
    texts = tomllib.loads(DESCRIPTIONS.read_text("utf-8"))["brand"]
    keys = _keys_of_parser(root / BRANDS / DEFAULT_BRAND, texts["sample"])
    _require_same("brand.toml", keys, texts["keys"])
    for key, (kind, _) in keys.items():
        if not kind:
            raise GenerateError(
                f"the type of the key {key} of brand.toml is unknown",
                "give it a value under [brand.sample] in cli/reference/settings.toml",
            )
    parts = [texts["before"]]
    for name, members in groupby(texts["keys"], lambda key: key.rpartition(".")[0]):
        rows = []
        for key in members:
            kind, is_optional = keys[key]
            label = code(key.rpartition(".")[2]) + (" (optional)" if is_optional else "")
            rows.append((label, texts["keys"][key], sentence(kind)))
        title = f"[[{name}]]" if name in _ARRAYS else f"[{name}]"
        parts += [f"## {title if name else 'Top-level keys'}"]
        parts += [table(("Key", "Meaning", "Value"), rows), texts["notes"].get(name, "")]
    return page("brand.toml", *parts, texts["after"])


def _keys_of_parser(directory: Path, more_values: dict[str, Any]) -> dict[str, tuple[str, bool]]:
    """Return the type of each key of brand.toml, and whether it is optional.

    The real parser reads the brand in `directory`, with `more_values` for the keys that it lacks.
    """
    sample = tomllib.loads((directory / "brand.toml").read_text("utf-8"))
    keys: dict[str, tuple[str, bool]] = {}
    for name, value in more_values.items():
        sample[name] = {**sample.get(name, {}), **value} if isinstance(value, dict) else value
    # Each array gets at least one row, so that the parser reads the keys of its rows.
    placeholder_rows = {name: [{"name": "a"}] for name in _ARRAYS}
    brand.read_brand(_RecordingTable({**placeholder_rows, **sample}, "", keys), directory)
    return keys


def update_conf_keys() -> str:
    """Return the reference of update.conf. Raises GenerateError."""
    texts = tomllib.loads(DESCRIPTIONS.read_text("utf-8"))["update"]
    # A row may describe several keys, whose names are separated by spaces.
    described = [key for rows in texts["keys"].values() for keys in rows for key in keys.split()]
    _require_same("update.conf", update_conf.KEYS, described)
    parts = [texts["before"]]
    for title, rows in texts["keys"].items():
        cells = ((code(*keys.split()), text) for keys, text in rows.items())
        parts += [f"## {title}", table(("Key", "Meaning"), cells)]
    return page("update.conf", *parts)


def _require_same(file: str, known: Collection[str], described: Collection[str]) -> None:
    if mismatched := set(known) ^ set(described):
        key = min(mismatched)
        problem = "has no description" if key in known else "is described, but does not exist"
        raise GenerateError(
            f"the key {key} of {file} {problem}", "edit cli/reference/settings.toml"
        )
