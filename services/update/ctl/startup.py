"""Keeps the start of `rpm-ostree status` short. It only reads the slots and a few files."""

from __future__ import annotations

import atexit
import gc

from services.lib.runtime.deferred import defer

_OF_UPDATES = (
    *("ctl.call", "ctl.diff", "ctl.preview", "ctl.progress", "ctl.rollback", "delta"),
    *("history.contents", "repository.published"),
)
_OF_THE_LIBRARY = (
    "cli.durations",
    "files",
    "machine.reboot_windows",
    "oci.reference",
    "omaha",
    "release.debian_version",
    "text.toml",
    "trust",
    "trust.layout",
)
_OF_PYTHON = (
    *("ast", "concurrent.futures", "copy", "difflib", "hashlib", "ipaddress", "linecache"),
    *("bz2", "lzma", "subprocess", "tempfile", "token", "tokenize", "tomllib", "zoneinfo"),
)


def prepare() -> None:
    """Call this before anything else is imported."""
    gc.disable()
    atexit.register(gc.freeze)  # Otherwise the interpreter collects everything before it exits.
    defer(
        *(f"services.update.{name}" for name in _OF_UPDATES),
        *(f"services.lib.{name}" for name in _OF_THE_LIBRARY),
        *_OF_PYTHON,
    )
