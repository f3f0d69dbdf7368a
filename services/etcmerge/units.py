"""Decides whether a unit stays disabled although a new release enables it."""

from __future__ import annotations

import re
from collections.abc import Iterable
from fnmatch import fnmatchcase

from services.etcmerge.machine import LocalFiles
from services.etcmerge.snapshot import Snapshot

_LINK = re.compile(r"/etc/systemd/(system|user)/[^/]+\.(?:wants|requires|upholds)/([^/]+)")


def unwanted_links(machine: LocalFiles, base: Snapshot, paths: Iterable[str]) -> set[str]:
    """Return those of a release's new `paths` that enable a unit against the administrator's will.

    That is a unit which the administrator disabled, or a new one that a local preset disables.
    """
    return {path for path in paths if _enables_disabled_unit(machine, base, path)}


def _enables_disabled_unit(machine: LocalFiles, base: Snapshot, path: str) -> bool:
    unit = _unit(path)
    if unit is None:
        return False
    if earlier_links := [other for other in base if _unit(other) == unit]:
        return all(map(machine.is_deleted, earlier_links))
    return _is_preset_off(machine, *unit)


def _unit(path: str) -> tuple[str, str] | None:
    """Return the scope (`system` or `user`) and the name of the unit that a link enables."""
    match = _LINK.fullmatch(path)
    return (match[1], match[2]) if match else None


def _is_preset_off(machine: LocalFiles, scope: str, unit: str) -> bool:
    """Return whether the first matching rule (systemd.preset(5)) is a local `disable`."""
    # A file in /etc replaces the one of the same name in /usr/lib.
    files = {
        file.name: (file, top == "/etc")
        for top in ("/usr/lib", "/etc")
        for file in machine.path(f"{top}/systemd/{scope}-preset").glob("*.preset")
    }
    for _, (file, is_local) in sorted(files.items()):
        text = file.read_text("utf-8-sig", "replace") if file.is_file() else ""
        for words in map(str.split, text.splitlines()):
            is_rule = len(words) > 1 and words[0] in ("enable", "disable", "ignore")
            if is_rule and fnmatchcase(unit, words[1]):
                return is_local and words[0] == "disable"
    return False
