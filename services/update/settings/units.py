"""The settings that users express through update-engine, locksmithd and zincati as systemd units.

The image ships locksmithd.service and zincati.service as *switches*: units that run no process.
Masking, disabling or stopping a switch, or giving it a condition, has the same effect here as on
CoreOS for locksmithd, and as on Fedora CoreOS for Zincati.

For example, `systemctl mask locksmithd.service` turns automatic reboots off, and masking
zincati.service also stops the periodic update check. Each such finding is a `RebootRestriction`.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

from services.lib.errors import StrakeError
from services.update.settings import unit_files, update_conf
from services.update.settings.errors import RebootRestriction
from services.update.settings.host import SettingsHost
from services.update.settings.update_conf import Source

TIMER = "update-engine.timer"

_TIMER_LINK = f"timers.target.wants/{TIMER}"
_WANTS = "multi-user.target.wants"
_IMAGE = "/usr/lib/systemd/system"
_LOCKSMITHD = ("/usr/lib/locksmith/locksmithd", "/usr/lib64/locksmith/locksmithd")
_UPDATE_CONF = re.compile(r"/(?:etc|usr/share)/(?:coreos|flatcar)/update\.conf")


class _Unit(NamedTuple):
    """A unit that the owner may turn off.

    Attributes:
        stops_updates: whether turning it off stops the periodic check, and not only reboots.
        link: the link below /etc/systemd/system that `systemctl enable` makes for the unit.
        is_switch: whether the unit stands in for a program that the image does not have.
        misspelling: a wrong name that is common enough to be accepted.
    """

    name: str
    stops_updates: bool
    link: str = ""
    is_switch: bool = False
    misspelling: str = ""

    def restriction(self, cause: str, remedy: str) -> RebootRestriction:
        return RebootRestriction(cause, remedy, self.stops_updates)


_UNITS = (
    _Unit(
        "update-engine.service",
        stops_updates=True,
        link=_TIMER_LINK,
        misspelling="update_engine.service",
    ),
    _Unit(TIMER, stops_updates=True, link=_TIMER_LINK),
    _Unit("update-engine-check.service", stops_updates=True),
    _Unit("update-reboot.service", stops_updates=False),
    _Unit(
        "locksmithd.service",
        stops_updates=False,
        link=f"{_WANTS}/locksmithd.service",
        is_switch=True,
        misspelling="locksmith.service",
    ),
    _Unit("zincati.service", stops_updates=True, link=f"{_WANTS}/zincati.service", is_switch=True),
)


@dataclass(slots=True)
class UnitSettings:
    """What the units say.

    Attributes:
        variables: the `Environment=` lines, which rank below update.conf.
        overrides: the environment files and locksmithd's flags, which override update.conf.
        restrictions: the reasons for which automatic reboots, or updates, are off.
    """

    variables: list[Source] = field(default_factory=list)
    overrides: list[Source] = field(default_factory=list)
    restrictions: list[RebootRestriction] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)


def read(host: SettingsHost) -> UnitSettings:
    """Read the state and the owner's files of all units. An unreadable file stops reboots."""
    settings = UnitSettings()
    try:
        settings.variables += unit_files.default_environment(host)
    except StrakeError as error:
        settings.restrictions.append(RebootRestriction.of(error))
    expected_active = []
    for unit in _UNITS:
        try:
            if _read_unit(host, unit, settings):
                expected_active.append(unit)
        except StrakeError as error:
            settings.restrictions.append(
                RebootRestriction.of(error, stops_updates=unit.stops_updates)
            )
    try:
        stopped = host.stopped([unit.name for unit in expected_active])
    except StrakeError as error:
        settings.restrictions.append(
            RebootRestriction(f"the state of the units is unknown: {error.message}")
        )
        return settings
    for unit in expected_active:
        if unit.name not in stopped:
            continue
        remedy = f"to resume, run: sudo systemctl start {unit.name}"
        if unit.is_switch:
            settings.restrictions.append(unit.restriction(f"{unit.name} is stopped", remedy))
        else:
            settings.notes.append(f"{unit.name} is stopped: there are no periodic checks; {remedy}")
    return settings


def _read_unit(host: SettingsHost, unit: _Unit, settings: UnitSettings) -> bool:
    """Add a unit's findings to `settings`. Return whether the unit should be active now.

    If it should be and is not, the caller concludes that the owner has stopped it. So the result
    can be True only for the timer and the switches. The other units are often inactive anyway.
    """
    turned_off: list[RebootRestriction] = []
    replaced = False
    for name in filter(None, (unit.name, unit.misspelling)):
        turned_off += _mask_or_preset(host, unit, name)
        changes = unit_files.changes(host, name)
        replaced |= changes.replaced
        turned_off += _failed_conditions(host, unit, changes)
        settings.restrictions += changes.restrictions
        _read_environment(host, unit, changes, settings)
        if unit.is_switch:
            _read_commands(unit, changes, settings)
    enabled_by_image = bool(unit.link) and host.has(f"{_IMAGE}/{unit.name}")
    if enabled_by_image and not turned_off and not _is_enabled(host, unit):
        turned_off.append(unit.restriction(f"{unit.name} is disabled", _enable_hint(unit)))
    # update-engine.service and the timer are enabled by the same link. If the service is already
    # reported as disabled, the timer gets no second restriction with the same remedy.
    has_same_remedy = any(earlier.remedy == _enable_hint(unit) for earlier in settings.restrictions)
    if not (unit.name == TIMER and has_same_remedy):
        settings.restrictions += turned_off
    # An owner who has replaced a switch's unit file has probably copied CoreOS's. That file runs a
    # daemon which this image lacks, so the unit is inactive although nobody has stopped it.
    stays_active = unit.name == TIMER or (unit.is_switch and not replaced)
    return enabled_by_image and stays_active and not turned_off


def _mask_or_preset(host: SettingsHost, unit: _Unit, name: str) -> Iterator[RebootRestriction]:
    """Yield a restriction if the unit is masked under `name`, or disabled by a preset."""
    if path := unit_files.mask(host, name):
        flag = " --runtime" if path.startswith("/run/") else ""
        remedy = f"to undo that, run: sudo systemctl unmask{flag} {name}"
        yield (unit.restriction(f"{name} is masked", remedy))
    elif (path := unit_files.disabling_preset(host, name)) and not _owner_enabled(host, unit):
        remedy = _enable_hint(unit) if unit.link else "to undo that, edit the file"
        yield (unit.restriction(f"{name} is disabled by {path}", remedy))


def _is_enabled(host: SettingsHost, unit: _Unit, tops: tuple[str, ...] = ("/etc", "/run")) -> bool:
    """Return whether the link that enables the unit exists below one of the directories `tops`."""
    links = (f"{top}/systemd/system/{unit.link}" for top in tops)
    # /etc is an overlay. In its upper layer, a deleted link appears as a whiteout, which is a
    # device node of size 0. `is_mask` is true for that too.
    return any(host.has(link) and not host.is_mask(link) for link in links)


def _owner_enabled(host: SettingsHost, unit: _Unit) -> bool:
    """Return whether the owner has enabled the unit, which overrides a preset that disables it.

    The link is the owner's, and not the image's, if it is in /run or in the upper layer of /etc.
    """
    return bool(unit.link) and _is_enabled(host, unit, ("/state/etc/upper", "/run"))


def _enable_hint(unit: _Unit) -> str:
    return f"to undo that, run: sudo systemctl enable --now {unit.link.rpartition('/')[2]}"


def _failed_conditions(
    host: SettingsHost, unit: _Unit, changes: unit_files.UnitOverrides
) -> Iterator[RebootRestriction]:
    lines = [line for _, line in changes.conditions]
    if lines and not host.conditions_hold(lines):
        files = ", ".join(dict.fromkeys(path for path, _ in changes.conditions))
        cause = f"a condition of {unit.name} is not met ({', '.join(lines)})"
        yield unit.restriction(cause, f"it is set in {files}")


def _read_environment(
    host: SettingsHost, unit: _Unit, changes: unit_files.UnitOverrides, settings: UnitSettings
) -> None:
    """Add the Environment= and EnvironmentFile= lines of a unit's drop-ins to `settings`."""

    def applicable(source: Source) -> Source:
        """Drop the proxy variables of a unit that only reboots, such as locksmithd.service.

        The owner has set those to reach the lock server, so they must not apply to downloads.
        """
        return source if unit.stops_updates else source.without_proxies()

    settings.variables += (
        applicable(unit_files.environment(*line)) for line in changes.lists["Environment"]
    )
    for path, value in changes.lists["EnvironmentFile"]:
        name = value.removeprefix("-")
        # update.conf is read in any case, with its own precedence.
        if _UPDATE_CONF.fullmatch(name):
            continue
        if "%" in name or not name.startswith("/"):
            cause = f"{path}: EnvironmentFile={value} is not understood"
            settings.restrictions.append(
                RebootRestriction(cause, "write an absolute path without specifiers")
            )
            continue
        for file in _matching_files(host, name):
            if (text := host.read(file)) is not None:
                settings.overrides.append(applicable(update_conf.read(file, text, shared=True)))
            elif name == value:  # A leading "-" would make the file optional.
                settings.restrictions.append(
                    RebootRestriction(f"{file} is missing", f"{path} requires it")
                )


def _matching_files(host: SettingsHost, name: str) -> list[str]:
    """Return the files that match a glob pattern, or else only `name`."""
    is_pattern = re.search(r"[*?[]", name)
    matches = sorted(host.root.glob(name.lstrip("/"))) if is_pattern else []
    return [f"/{match.relative_to(host.root)}" for match in matches] or [name]


def _read_commands(unit: _Unit, changes: unit_files.UnitOverrides, settings: UnitSettings) -> None:
    """Add the flags that the owner's ExecStart= lines give to locksmithd to `settings`."""
    for path, command in changes.lists["ExecStart"]:
        flags = _locksmithd_flags(command)
        if flags is None:
            cause = f"{path} makes {unit.name} run another program"
            settings.restrictions.append(unit.restriction(cause, "to undo that, remove ExecStart="))
        else:
            settings.overrides.append(update_conf.checked(path, flags))


def _locksmithd_flags(command: str) -> Mapping[str, str] | None:
    """Return locksmithd's flags as its variables, or None if the command is not understood.

    For example, `--group=db` and `-group db` both become LOCKSMITHD_GROUP=db. `--debug` takes no
    separate value. Several `--endpoint` flags are joined with commas.
    """
    try:
        program, *words = shlex.split(command)
    except ValueError:
        return None
    if program.lstrip("-") not in _LOCKSMITHD or "$" in command:
        return None
    flags: dict[str, str] = {}
    while words:
        flag, equals, value = words.pop(0).partition("=")
        key = "LOCKSMITHD_" + flag.lstrip("-").upper().replace("-", "_")
        if not equals:
            value = words.pop(0) if words and key != "LOCKSMITHD_DEBUG" else "true"
        repeated = key == "LOCKSMITHD_ENDPOINT" and key in flags
        flags[key] = f"{flags[key]},{value}" if repeated else value
    return flags
