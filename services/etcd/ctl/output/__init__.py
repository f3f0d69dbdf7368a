"""The output formats of `--write-out`.

Each format is a module with a `render` function that dispatches on the response type. An
unsupported type fails with upstream's error message. The output matches etcdctl 3.5 byte for byte,
including its quirks, because scripts depend on it.

The parts, from top to bottom:

    simple, as_json, fields, table, protobuf
             the formats
    gojson   JSON encoding of protobuf messages as Go's `encoding/json` does it
    results  printable results that are not protobuf messages, and the context for rendering a
             response
"""

from __future__ import annotations

from importlib import import_module
from typing import Protocol

from services.etcd.ctl.errors import bad_feature
from services.etcd.ctl.output.results import RenderContext as RenderContext

_MODULES = {
    "simple": "simple",
    "json": "as_json",
    "fields": "fields",
    "table": "table",
    "protobuf": "protobuf",
}


class Format(Protocol):
    """The interface of an output format module."""

    def render(self, response: object, context: RenderContext) -> bytes:
        """Render a response. Raises CtlError if the format does not support its type."""


def load(name: str) -> Format:
    """Import and return the output format `name`. Raises CtlError if it is unknown."""
    module = _MODULES.get(name)
    if module is None:
        raise bad_feature("unsupported output format", f"choose one of {', '.join(_MODULES)}")
    loaded: Format = import_module(f"services.etcd.ctl.output.{module}")
    return loaded
