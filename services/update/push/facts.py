"""Describe the machine and its units to the host, and wait for the end of its boot.

The host is the developer's computer, which runs `./strake push` and calls these functions over SSH.
The first argument of each call is a reader for the host's files, which is not needed here.
"""

from __future__ import annotations

import json
import os
from contextlib import suppress
from pathlib import Path
from typing import Any

from services.lib import proc
from services.lib.release import development
from services.lib.systemd import systemctl, unit_path

PUSHED = "run/strake/push/files.json"
"""The digest of each pushed path. It is empty for a path whose push did not finish."""

_ROOT = Path("/")
_RELEASE_FILE = "extension-release."
_DIRECTORIES = [name for name in unit_path.SEARCH_PATH if not name.endswith("transient")]


def machine(_: object, root: Path = _ROOT) -> dict[str, Any]:
    """Return the fields of `tools.push.facts.Facts`."""
    release = (root / "usr/lib/os-release").read_text().splitlines()
    brand_ids = (line.removeprefix("ID=").strip('"') for line in release if line.startswith("ID="))
    loaded = (root / "usr/lib/extension-release.d").glob(f"{_RELEASE_FILE}*")
    enabled = (root / "run/strake/extensions/enabled").glob("*")
    return {
        "boot_id": (root / "proc/sys/kernel/random/boot_id").read_text().strip(),
        "command_line": (root / "proc/cmdline").read_text(),
        "brand": next(brand_ids, ""),
        "cpu": os.uname().machine,
        "extensions": sorted(
            {file.name.removeprefix(_RELEASE_FILE) for file in (*loaded, *enabled)}
        ),
        "pushed": pushed(root),
    }


def pushed(root: Path = _ROOT) -> dict[str, str]:
    """Return the digest of each pushed path, from `PUSHED`.

    Pushed files are loaded as a system extension, which contains `development.RELEASE_FILE`. If
    that file is missing, they are not in effect, and each digest is returned as "" (unfinished).
    """
    try:
        digests: dict[str, str] = json.loads((root / PUSHED).read_bytes())
    except FileNotFoundError:
        return {}
    return digests if (root / development.RELEASE_FILE).exists() else dict.fromkeys(digests, "")


def units(_: object) -> list[tuple[str, str, str]]:
    """Return the name, the sub-state and the text of each unit that is not inactive."""
    kinds = "--type=service,socket,timer,path,target"
    listed = json.loads(systemctl.run("list-units", "--output=json", kinds).text)
    present = {
        f"{directory}/{name}"
        for directory in filter(os.path.isdir, _DIRECTORIES)
        for name in os.listdir(directory)
    }
    return [(unit["unit"], unit["sub"], _text(unit["unit"], present)) for unit in listed]


def _text(unit: str, present: set[str]) -> str:
    """Return the unit file of a service together with its drop-ins, or "" for another unit.

    `present` has the path of every entry in systemd's unit directories.
    """
    if not unit.endswith(".service"):
        return ""
    # Only the first unit file in the search path is in force.
    paths = [path for path in unit_path.unit_files(unit, _DIRECTORIES) if path in present][:1]
    for directory in present.intersection(unit_path.drop_in_directories(unit, _DIRECTORIES)):
        paths += [f"{directory}/{name}" for name in os.listdir(directory)]
    texts = []
    for path in paths:
        with suppress(OSError):
            texts.append(Path(path).read_text(errors="replace"))
    return "\n".join(texts)


def finish_boot(_: object) -> bool:
    """Wait until the health checks have run, and return whether this boot is marked good."""
    units = ("boot-complete.target", "systemd-bless-boot.service")
    return systemctl.run("start", *units, check=False).returncode == 0


def last_errors(_: object, before: str) -> list[str]:
    """Return the last errors of a pushed image's failed boot, after the machine has fallen back.

    There are three boots: the one in which the image was pushed, whose ID is `before`, the failed
    one, and the current one. The journal's previous boot is normally the failed one. But if the
    image did not get far enough to write a journal, the previous boot is `before`. Its errors have
    nothing to do with the image, so the result is then empty.
    """
    argv = ["journalctl", "--boot=-1", "--priority=err", "--lines=10", "--output=json"]
    entries = map(json.loads, proc.run(argv, check=False).text.splitlines())
    before_id = before.replace("-", "")
    return [str(entry.get("MESSAGE")) for entry in entries if entry.get("_BOOT_ID") != before_id]


def reboot(_: object) -> None:
    """Begin a reboot."""
    systemctl.run("reboot", "--no-block", "--check-inhibitors=no")
