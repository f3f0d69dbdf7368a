"""The names of the users, units and files that a config sets up, stored for `config status`.

The record has no file contents, keys or passwords. A first-boot config (Ignition or Butane) is
applied only once, but its units also run on later boots, so its record is kept in /var. Any other
config is applied at every boot, and its record is in /run.
"""

from __future__ import annotations

import json
from dataclasses import asdict, dataclass, fields
from pathlib import Path

from services.config.apply import units
from services.config.desired import DesiredState
from services.lib import files

FIRST_BOOT = "var/lib/strake/config/intent.json"
THIS_BOOT = "run/strake/config/intent.json"


@dataclass(frozen=True, slots=True)
class Intent:
    """What a config names."""

    first_boot_only: bool = False
    users: tuple[str, ...] = ()
    groups: tuple[str, ...] = ()
    """The groups that users join, but that the config does not define."""
    paths: tuple[str, ...] = ()
    """Files and links, including unit files and drop-ins."""
    directories: tuple[str, ...] = ()
    enabled: tuple[str, ...] = ()
    started: tuple[str, ...] = ()
    stopped: tuple[str, ...] = ()
    """The units that are masked, disabled or stopped."""
    imported_keys: tuple[str, ...] = ()
    """The users whose SSH keys come from the platform or a download."""

    @classmethod
    def of(cls, desired: DesiredState) -> Intent:
        """Collect the names in a desired state."""
        names = _account_names(desired) | _path_names(desired) | _unit_names(desired)
        return _intent(desired.first_boot_only, names)

    def followed_by(self, later: Intent) -> Intent:
        """Combine this config's names with those of a config that is applied after it.

        If this config enables app.service and `later` masks it, the unit is only in `stopped`.
        """
        decided = {*later.enabled, *later.started, *later.stopped}
        names = {key: list(getattr(self, key)) for key in _LISTS}
        for key in ("enabled", "started", "stopped"):
            names[key] = [name for name in names[key] if name not in decided]
        combined = {key: [*values, *getattr(later, key)] for key, values in names.items()}
        return _intent(self.first_boot_only or later.first_boot_only, combined)


_LISTS = tuple(field.name for field in fields(Intent) if field.default == ())
"""The fields of `Intent` that are lists of names."""


def _account_names(desired: DesiredState) -> dict[str, list[str]]:
    users = [user for user in desired.users if user.exists and not user.keys_only]
    defined = {group.name for group in desired.groups} | {user.name for user in users}
    joined = (name for user in users for name in (user.primary_group, *user.groups))
    return {
        "users": [user.name for user in users],
        "groups": [name for name in joined if name and name not in defined],
        "imported_keys": [
            *(user.name for user in users if user.key_urls),
            *filter(None, [desired.default_user]),
        ],
    }


def _path_names(desired: DesiredState) -> dict[str, list[str]]:
    return {
        "paths": [
            *(item.path for item in desired.files),
            *(item.path for item in desired.links),
            *(item.path for item in desired.env_files),
            *(path for unit in desired.units for path in units.own_files(unit)),
        ],
        "directories": [directory.path for directory in desired.directories],
    }


def _unit_names(desired: DesiredState) -> dict[str, list[str]]:
    services = [unit for unit in desired.units if not unit.name.endswith(units.NETWORK)]
    active = [unit for unit in services if not unit.masked]
    last_command = {unit.name: unit.command for unit in active if unit.command}
    return {
        "enabled": [unit.name for unit in active if unit.enabled],
        "started": [name for name, command in last_command.items() if command != "stop"],
        "stopped": [
            unit.name
            for unit in services
            if unit.masked or last_command.get(unit.name) == "stop" or unit.enabled is False
        ],
    }


def save(desired: DesiredState, root: Path = Path("/")) -> tuple[str, ...]:
    """Store the names of a config that was applied. Return an error message, or () on success.

    A first-boot config replaces its record. Any other config adds to the record of this boot.
    """
    path = root / (FIRST_BOOT if desired.first_boot_only else THIS_BOOT)
    try:
        earlier = Intent() if desired.first_boot_only else _read(path)
        path.parent.mkdir(parents=True, exist_ok=True)
        record = asdict(earlier.followed_by(Intent.of(desired)))
        files.write(path, json.dumps(record).encode() + b"\n", mode=0o600)
    except OSError as error:
        return (f"cannot write {path}: {(error.strerror or str(error)).lower()}",)
    return ()


def load(root: Path = Path("/")) -> Intent:
    """Return the names of all configs that are in effect. Missing or damaged records are empty."""
    return _read(root / FIRST_BOOT).followed_by(_read(root / THIS_BOOT))


def _read(path: Path) -> Intent:
    try:
        stored = json.loads(path.read_bytes())
        return _intent(stored["first_boot_only"], {key: stored.get(key, []) for key in _LISTS})
    except (FileNotFoundError, ValueError, LookupError, TypeError):
        return Intent()


def _intent(first_boot_only: bool, names: dict[str, list[str]]) -> Intent:
    unique = {key: tuple(dict.fromkeys(values)) for key, values in names.items()}
    return Intent(first_boot_only, **unique)
