"""Find and parse the files with which the owner changes a unit, as systemd.unit(5) describes.

Unlike systemd, this module takes a setting from any section, and does not wait for a reload.

A setting that is not understood may have been meant to limit reboots. It therefore becomes a
*restriction*, which turns automatic reboots off until the owner repairs the setting.
"""

from __future__ import annotations

import fnmatch
import re
import shlex
from collections.abc import Iterator
from dataclasses import dataclass, field

from services.lib.systemd import unit_file, unit_path
from services.update.settings import update_conf
from services.update.settings.errors import RebootRestriction
from services.update.settings.host import SettingsHost, is_set_aside

_PRESETS = tuple(f"{top}/systemd/system-preset" for top in ("/etc", "/run", "/usr/local/lib"))
_MANAGER_DROP_INS = ("/etc/systemd/system.conf.d", "/run/systemd/system.conf.d")
_INHERITED = re.compile(r"^(?:LOCKSMITHD|REBOOT)_|_PROXY$")
_LISTS = ("Environment", "EnvironmentFile", "ExecStart")
_MENTIONS_KEY = re.compile(r"\b(?:LOCKSMITHD_|REBOOT_)\w+ *=|^(?:SERVER|GROUP) *=")
"""Finds a key of update.conf in a line, such as a bare `REBOOT_STRATEGY=off` in a drop-in."""


@dataclass(slots=True)
class UnitOverrides:
    """What the owner's files say about a unit. Each list holds pairs of a file and a value."""

    replaced: bool = False
    """Whether the owner supplies the unit file itself, and not only drop-ins."""
    conditions: list[tuple[str, str]] = field(default_factory=list)
    lists: dict[str, list[tuple[str, str]]] = field(
        default_factory=lambda: {key: [] for key in _LISTS}
    )
    """The assignments of Environment=, EnvironmentFile= and ExecStart= that are in force."""
    restrictions: list[RebootRestriction] = field(default_factory=list)


def mask(host: SettingsHost, unit: str) -> str | None:
    """Return the file that masks a unit, if there is one."""
    return next(
        (path for path in unit_path.unit_files(unit, unit_path.OVERRIDES) if host.is_mask(path)),
        None,
    )


def disabling_preset(host: SettingsHost, unit: str) -> str | None:
    """Return the owner's preset file that disables a unit, if there is one.

    As in systemd, the first rule that matches the unit decides. But only the owner's files are read
    here, and not the image's preset that enables the unit. An owner's `disable *` is customarily in
    a file that sorts last, such as 99-default.preset, so systemd would find the image's rule first.
    Rules with the pattern `*` are therefore skipped.
    """
    for path in _by_name(host, _PRESETS):
        if path.endswith(".preset") and (action := _preset_action(host.read(path) or "", unit)):
            return path if action == "disable" else None
    return None


def _preset_action(text: str, unit: str) -> str:
    """Return the action of the first rule in a preset file that matches a unit, or ""."""
    names = (unit, unit.removesuffix(".service"))
    for line in text.splitlines():
        # The padding lets lines of fewer than two words be unpacked.
        action, pattern, *_ = (*line.split(), "", "")
        matches = pattern != "*" and any(fnmatch.fnmatchcase(name, pattern) for name in names)
        if matches and action in ("enable", "disable", "ignore"):
            return action
    return ""


def changes(host: SettingsHost, unit: str) -> UnitOverrides:
    """Read the owner's unit file and drop-ins. Raises SettingsError.

    systemd ignores a drop-in whose name does not end in .conf. That is probably a mistake, and
    becomes a restriction, unless the name shows that the file is a backup or was disabled.
    """
    overrides = UnitOverrides()
    unit_file_path = next(
        (path for path in unit_path.unit_files(unit, unit_path.OVERRIDES) if host.has(path)), None
    )
    if unit_file_path is not None:
        overrides.replaced = True
        _add(overrides, unit_file_path, host.read(unit_file_path) or "")
    directories = tuple(unit_path.drop_in_directories(unit, unit_path.OVERRIDES))
    for path in _by_name(host, directories):
        if path.endswith(".conf"):
            _add(overrides, path, host.read(path) or "")
        elif not is_set_aside(path.rpartition("/")[2]):
            overrides.restrictions.append(
                RebootRestriction(f"{path} is not read", "end its name with .conf")
            )
    return overrides


def default_environment(host: SettingsHost) -> Iterator[update_conf.Source]:
    """Yield the variables for locksmithd and the proxies that systemd gives to every unit.

    Raises:
        SettingsError: a file cannot be read.
    """
    drop_ins = (path for path in _by_name(host, _MANAGER_DROP_INS) if path.endswith(".conf"))
    for path in ("/etc/systemd/system.conf", *drop_ins):
        for entry in unit_file.entries(host.read(path) or ""):
            if entry.key == "DefaultEnvironment":
                values = environment(path, entry.value).values.items()
                inherited = {key: value for key, value in values if _INHERITED.search(key)}
                yield update_conf.Source(path, inherited)


def environment(path: str, assignment: str) -> update_conf.Source:
    """Parse the value of an `Environment=` line in the file `path`.

    The line may also set variables that have nothing to do with updates, which are ignored. A
    setting that systemd would not pass on as it was meant becomes a restriction. For example,
    `Environment=REBOOT_WINDOW_START=Thu 04:00` lacks quotes, so systemd would drop `04:00`.
    """
    try:
        words = shlex.split(assignment)
    except ValueError:
        return update_conf.Source(
            path, {}, (RebootRestriction(f"{path}: Environment= lacks a closing quote"),)
        )
    pairs = [word.partition("=") for word in words]
    values = {key.upper(): value.replace("%%", "%") for key, equals, value in pairs if equals}
    source = update_conf.checked(path, values, shared=True)
    restrictions = list(source.restrictions)
    if update_conf.is_about_updates(assignment) and not all(equals for _, equals, _ in pairs):
        cause = f"{path}: Environment= has a word that is not KEY=VALUE"
        restrictions.append(
            RebootRestriction(cause, 'quote a value with spaces: Environment="KEY=two words"')
        )
    restrictions += (
        RebootRestriction(
            f"{path}: {key} has a % specifier, which is not expanded", "write the value itself"
        )
        for key, _, value in pairs
        if key.upper() in source.values and re.search(r"%[A-Za-z]", value.replace("%%", ""))
    )
    return update_conf.Source(path, source.values, tuple(restrictions))


def _add(overrides: UnitOverrides, path: str, text: str) -> None:
    """Add the settings of one unit file or drop-in to `overrides`.

    As in systemd, an empty assignment such as `Environment=` resets the list. An empty condition
    resets the conditions.
    """
    for entry in unit_file.entries(text):
        if entry.key in _LISTS:
            values = overrides.lists[entry.key]
            values[:] = [*values, (path, entry.value)] if entry.value else []
        elif entry.key.startswith(("Condition", "Assert")):
            line = f"{entry.key}={entry.value}"
            overrides.conditions = [*overrides.conditions, (path, line)] if entry.value else []
        elif _MENTIONS_KEY.search(entry.line) and entry.key != "Description":
            cause = f"{path}: line {entry.line_number} is not understood"
            overrides.restrictions.append(
                RebootRestriction(cause, "write it as Environment=KEY=VALUE")
            )


def _by_name(host: SettingsHost, directories: tuple[str, ...]) -> list[str]:
    """Return the paths of the files in all directories, sorted by file name.

    If several directories have a file of the same name, only the first directory's is returned.
    """
    paths = {name: f"{top}/{name}" for top in reversed(directories) for name in host.names(top)}
    return [paths[name] for name in sorted(paths)]
