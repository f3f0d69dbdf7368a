"""Keeps the start of the status commands short. They run at each login, and the console polls."""

from __future__ import annotations

import atexit
import gc

from services.lib.runtime.deferred import defer

_OF_UPDATES = (
    *("agent.reboot_timing", "agent.server_link", "ctl.call", "extensions.mounting"),
    "machine.disk",
)
_OF_THE_LIBRARY = (
    "cli.durations",
    "files",
    "machine.reboot_windows",
    "oci.reference",
    "omaha",
    "runtime.locks",
    "systemd.machine_id",
    "systemd.unit_file",
    "text.toml",
)
_OF_PYTHON = (
    *("argparse", "ast", "copy", "difflib", "hashlib", "ipaddress", "linecache", "locale"),
    *("shutil", "socket", "token", "tokenize", "tomllib", "zoneinfo"),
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
