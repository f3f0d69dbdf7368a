"""Makes the status commands start quickly. They run at each login, and the web console polls them.

The modules that are listed here are rarely needed, so each is loaded only when it is first used.
The garbage collector is turned off, because the process is short-lived.
"""

from __future__ import annotations

import atexit
import gc

from services.health import unit_list
from services.lib.runtime.deferred import defer

_OF_UPDATES = (
    *("agent.reboot_timing", "agent.server_link", "ctl.call", "extensions.mounting"),
    "machine.disk",
)
_OF_THE_LIBRARY = (
    "certificates.der",
    "cli.durations",
    "files",
    "machine.reboot_windows",
    "machine.workloads",
    "oci.reference",
    "omaha",
    "proc",
    "runtime.locks",
    "secureboot.sbat",
    "secureboot.signed",
    "systemd.machine_id",
    "systemd.unit_file",
    "text.toml",
)
_OF_PYTHON = (
    *("argparse", "ast", "copy", "difflib", "hashlib", "ipaddress", "linecache", "locale"),
    *("shlex", "shutil", "signal", "socket", "subprocess", "token", "tokenize", "tomllib"),
    "zoneinfo",
)


def prepare(*, list_units: bool = False) -> None:
    """Set up the fast start. Call this before anything else is imported.

    With `list_units`, `systemctl list-units` already runs while the other modules load.
    """
    if list_units:
        unit_list.request()
    gc.disable()
    atexit.register(gc.freeze)  # Otherwise the interpreter collects everything before it exits.
    defer(
        *(f"services.health.{name}" for name in ("enabled_units", "unit_history")),
        *(f"services.update.{name}" for name in _OF_UPDATES),
        *(f"services.lib.{name}" for name in _OF_THE_LIBRARY),
        *_OF_PYTHON,
    )
