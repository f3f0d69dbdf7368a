"""Output formats: from etcd's answers to the bytes on standard output.

Each format is a module with one function per type of answer, chosen by that type; a type that
a format does not know is refused in upstream etcd's words. The bytes are those of etcd 3.5's
etcdctl, oddities included, since scripts have been written against them.
"""

from __future__ import annotations

from importlib import import_module
from typing import Protocol

from services.etcd.ctl.errors import bad_feature
from services.etcd.ctl.output.answers import About as About

_MODULES = {
    "simple": "simple",
    "json": "as_json",
    "fields": "fields",
    "table": "table",
    "protobuf": "protobuf",
}


class Format(Protocol):
    """A module of this package."""

    def render(self, answer: object, about: About) -> bytes:
        """The bytes to print; raises CtlError when the format cannot show the answer."""


def load(name: str) -> Format:
    """The format of that name; raises CtlError when there is none."""
    module = _MODULES.get(name)
    if module is None:
        raise bad_feature("unsupported output format", f"choose one of {', '.join(_MODULES)}")
    loaded: Format = import_module(f"services.etcd.ctl.output.{module}")
    return loaded
