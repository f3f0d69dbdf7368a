"""Print the reboot settings in update.conf as JSON, after changing them if values are given."""

from __future__ import annotations

import argparse
import datetime
import json
import re
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path

from services.lib import files
from services.lib.cli.exits import report_errors
from services.lib.errors import StrakeError
from services.lib.machine.reboot_windows import parse_window
from services.lib.systemd import systemctl

CONFIG = Path("/etc/coreos/update.conf")
_KEYS = {
    "strategy": "REBOOT_STRATEGY",
    "start": "LOCKSMITHD_REBOOT_WINDOW_START",
    "length": "LOCKSMITHD_REBOOT_WINDOW_LENGTH",
}
_STRATEGIES = ("best-effort", "etcd-lock", "fleet-lock", "reboot", "off")


@report_errors()
def main(arguments: Sequence[str]) -> int:
    """Run the command, and return the exit status."""
    parser = argparse.ArgumentParser(prog="console reboots")
    parser.add_argument("strategy", nargs="?", choices=_STRATEGIES)
    parser.add_argument("start", nargs="?", default="")
    parser.add_argument("length", nargs="?", default="")
    wanted = parser.parse_args(arguments)
    text = CONFIG.read_text(errors="surrogateescape") if CONFIG.exists() else ""
    if wanted.strategy:
        _check_window(wanted.start, wanted.length)
        text = _changed(text, vars(wanted))
        mode = CONFIG.stat().st_mode & 0o777 if CONFIG.exists() else 0o644
        CONFIG.parent.mkdir(exist_ok=True)
        files.write(CONFIG, text.encode(errors="surrogateescape"), mode=mode)
        systemctl.run("try-restart", "locksmithd.service")  # A reboot may be waiting already.
    values = {name: _last_value(key, text) for name, key in _KEYS.items()}
    print(json.dumps(values | {"strategy": values["strategy"] or "best-effort"}))
    return 0


def _check_window(start: str, length: str) -> None:
    if bool(start) != bool(length):
        raise StrakeError("a window needs a start and a length", "fill in both, or neither")
    if not re.fullmatch(r"[\w:. ]*", start + length, re.ASCII):
        raise StrakeError(
            "the window is malformed", "write a start like Thu 23:00, and a length like 2h"
        )
    if start:
        parse_window(start, length, datetime.UTC)


def _changed(text: str, values: Mapping[str, str]) -> str:
    lines = [
        line
        for line in text.splitlines()
        if not any(re.match(_line(key), line) for key in _KEYS.values())
    ]
    lines += (f'{key}="{values[name]}"' for name, key in _KEYS.items() if values[name])
    return "".join(f"{line}\n" for line in lines)


def _last_value(key: str, text: str) -> str:
    values: list[str] = re.findall(_line(key), text)
    return values[-1] if values else ""


def _line(key: str) -> str:
    """Return a pattern for the lines that set a key. Its group is the value."""
    value = r"""["']?([^"'#\r\n]*?)["']?"""
    return rf"(?im)^[ \t]*(?:export )?{key}[ \t]*=[ \t]*{value}[ \t\r]*(?:#.*)?$"


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
