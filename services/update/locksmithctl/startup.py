"""Keeps the start of `locksmithctl status` short. It only reads settings and the lock."""

from __future__ import annotations

import atexit
import gc

from services.lib.runtime.deferred import defer

_OF_THE_SERVICES = (
    "fleet.unit",
    "lib.files",
    "lib.machine.reboot_windows",
    "lib.oci.reference",
    "lib.omaha",
    "lib.text.toml",
)
_OF_PYTHON = ("ast", "difflib", "tomllib", "zoneinfo")


def prepare() -> None:
    """Call this before anything else is imported."""
    gc.disable()
    atexit.register(gc.freeze)  # Otherwise the interpreter collects everything before it exits.
    defer(*(f"services.{name}" for name in _OF_THE_SERVICES), *_OF_PYTHON)
