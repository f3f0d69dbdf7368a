"""The Ignition schema for spec 2 and spec 3, and a filter that checks a tree against it.

An entry is `KIND` or `KIND SINCE`. KIND is `str`, `int`, `bool` or another type in the table, in
brackets for a list. SINCE is the first spec version that has the key. Keys are in the order of
Ignition's output.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import cache
from typing import Any

from services.config import spelling
from services.config.ignition import unused
from services.config.ignition.report import Path, Report
from services.config.ignition.values import decimal_mode
from services.config.limits import Budget

Version = tuple[int, int]
Schema = Mapping[str, Mapping[str, str]]

_NODE = {"group": "Owner", "overwrite": "bool", "path": "str", "user": "Owner"}

SPEC_3: Schema = {
    "Config": {
        "ignition": "Ignition",
        "kernelArguments": "KernelArguments 3.3",
        "passwd": "Passwd",
        "storage": "Storage",
        "systemd": "Systemd",
    },
    "Ignition": {
        "config": "References",
        "proxy": "Proxy 3.1",
        "security": "Security",
        "timeouts": "Timeouts",
        "version": "str",
    },
    "References": {"merge": "[Reference]", "replace": "Reference"},
    "Reference": {
        "compression": "str 3.1",
        "httpHeaders": "[Header] 3.1",
        "source": "str",
        "verification": "Verification",
    },
    "Resource": {
        "compression": "str",
        "httpHeaders": "[Header] 3.1",
        "source": "str",
        "verification": "Verification",
    },
    "Header": {"name": "str", "value": "str"},
    "Verification": {"hash": "str"},
    "Proxy": {"httpProxy": "str", "httpsProxy": "str", "noProxy": "[str]"},
    "Security": {"tls": "Tls"},
    "Tls": {"certificateAuthorities": "[Reference]"},
    "Timeouts": {"httpResponseHeaders": "int", "httpTotal": "int"},
    "KernelArguments": {"shouldExist": "[str]", "shouldNotExist": "[str]"},
    "Passwd": {"groups": "[Group]", "users": "[User]"},
    "Group": {
        "gid": "int",
        "name": "str",
        "passwordHash": "str",
        "shouldExist": "bool 3.2",
        "system": "bool",
    },
    "User": {
        "gecos": "str",
        "groups": "[str]",
        "homeDir": "str",
        "name": "str",
        "noCreateHome": "bool",
        "noLogInit": "bool",
        "noUserGroup": "bool",
        "passwordHash": "str",
        "primaryGroup": "str",
        "sshAuthorizedKeys": "[str]",
        "shell": "str",
        "shouldExist": "bool 3.2",
        "system": "bool",
        "uid": "int",
    },
    "Storage": {
        "directories": "[Directory]",
        "disks": "[Disk]",
        "files": "[File]",
        "filesystems": "[Filesystem]",
        "links": "[Link]",
        "luks": "[Luks] 3.2",
        "raid": "[Raid]",
    },
    "Owner": {"id": "int", "name": "str"},
    "Directory": {**_NODE, "mode": "int"},
    "File": {**_NODE, "append": "[Resource]", "contents": "Resource", "mode": "int"},
    "Link": {**_NODE, "hard": "bool", "target": "str"},
    "Disk": {"device": "str", "partitions": "[Partition]", "wipeTable": "bool"},
    "Partition": {
        "guid": "str",
        "label": "str",
        "number": "int",
        "resize": "bool 3.2",
        "shouldExist": "bool",
        "sizeMiB": "int",
        "startMiB": "int",
        "typeGuid": "str",
        "wipePartitionEntry": "bool",
    },
    "Filesystem": {
        "device": "str",
        "format": "str",
        "label": "str",
        "mountOptions": "[str] 3.1",
        "options": "[str]",
        "path": "str",
        "uuid": "str",
        "wipeFilesystem": "bool",
    },
    "Luks": {
        "cex": "Cex 3.5",
        "clevis": "Clevis",
        "device": "str",
        "discard": "bool 3.4",
        "keyFile": "Resource",
        "label": "str",
        "name": "str",
        "openOptions": "[str] 3.4",
        "options": "[str]",
        "uuid": "str",
        "wipeVolume": "bool",
    },
    "Cex": {"enabled": "bool"},
    "Clevis": {"custom": "Pin", "tang": "[Tang]", "threshold": "int", "tpm2": "bool"},
    "Pin": {"config": "str", "needsNetwork": "bool", "pin": "str"},
    "Tang": {"advertisement": "str 3.4", "thumbprint": "str", "url": "str"},
    "Raid": {
        "devices": "[str]",
        "level": "str",
        "name": "str",
        "options": "[str]",
        "spares": "int",
    },
    "Systemd": {"units": "[Unit]"},
    "Unit": {
        "contents": "str",
        "dropins": "[Dropin]",
        "enabled": "bool",
        "mask": "bool",
        "name": "str",
    },
    "Dropin": {"contents": "str", "name": "str"},
}

_OLD_NODE = {
    "filesystem": "str",
    "group": "Owner",
    "overwrite": "bool 2.2",
    "path": "str",
    "user": "Owner",
}
_OLD_ACCOUNT = {
    "uid": "int",
    "gecos": "str",
    "homeDir": "str",
    "noCreateHome": "bool",
    "primaryGroup": "str",
    "groups": "[str]",
    "noUserGroup": "bool",
    "noLogInit": "bool",
    "shell": "str",
    "system": "bool",
}

SPEC_2: Schema = {
    **SPEC_3,
    "Config": {
        "ignition": "Ignition",
        "networkd": "Networkd",
        "passwd": "Passwd",
        "storage": "Storage",
        "systemd": "Systemd",
    },
    "Ignition": {
        "config": "References",
        "proxy": "Proxy 2.4",
        "security": "Security 2.2",
        "timeouts": "Timeouts 2.1",
        "version": "str",
    },
    "References": {"append": "[Reference]", "replace": "Reference"},
    "Reference": {
        "httpHeaders": "[Header] 2.4",
        "source": "str",
        "verification": "Verification",
    },
    "Resource": {
        "compression": "str",
        "httpHeaders": "[Header] 2.4",
        "source": "str",
        "verification": "Verification",
    },
    "User": {
        "name": "str",
        "passwordHash": "str",
        "sshAuthorizedKeys": "[str]",
        "create": "Account",
        **{key: f"{kind} 2.1" for key, kind in _OLD_ACCOUNT.items()},
    },
    "Account": _OLD_ACCOUNT,
    "Storage": {
        "directories": "[Directory] 2.1",
        "disks": "[Disk]",
        "files": "[File]",
        "filesystems": "[Filesystem]",
        "links": "[Link] 2.1",
        "raid": "[Raid]",
    },
    "Owner": {"id": "int", "name": "str 2.1"},
    "Directory": {**_OLD_NODE, "mode": "int"},
    "File": {**_OLD_NODE, "append": "bool 2.2", "contents": "Resource", "mode": "int"},
    "Link": {**_OLD_NODE, "hard": "bool", "target": "str"},
    "Partition": {
        "guid": "str 2.1",
        "label": "str",
        "number": "int",
        "shouldExist": "bool 2.3",
        "size": "int",
        "sizeMiB": "int 2.3",
        "start": "int",
        "startMiB": "int 2.3",
        "typeGuid": "str",
        "wipePartitionEntry": "bool 2.3",
    },
    "Filesystem": {"mount": "Mount", "name": "str", "path": "str"},
    "Mount": {
        "create": "Create",
        "device": "str",
        "format": "str",
        "label": "str 2.1",
        "options": "[str] 2.1",
        "uuid": "str 2.1",
        "wipeFilesystem": "bool 2.1",
    },
    "Create": {"force": "bool", "options": "[str]"},
    "Raid": {
        "devices": "[str]",
        "level": "str",
        "name": "str",
        "options": "[str] 2.2",
        "spares": "int",
    },
    "Unit": {
        "contents": "str",
        "dropins": "[Dropin]",
        "enable": "bool",
        "enabled": "bool 2.1",
        "mask": "bool",
        "name": "str",
    },
    "Networkd": {"units": "[NetworkUnit]"},
    "NetworkUnit": {"contents": "str", "dropins": "[Dropin] 2.2", "name": "str"},
}

KEYS = {
    "Directory": "path",
    "Disk": "device",
    "Dropin": "name",
    "File": "path",
    "Filesystem": "device",
    "Group": "name",
    "Header": "name",
    "Link": "path",
    "Luks": "name",
    "Raid": "name",
    "Reference": "source",
    "Resource": "source",
    "Tang": "url",
    "Unit": "name",
    "User": "name",
}
"""The field that identifies a list entry, for duplicate detection and merging."""

APPENDED = frozenset(
    {
        ("File", "append"),
        ("Filesystem", "mountOptions"),
        ("Filesystem", "options"),
        ("Luks", "options"),
        ("Raid", "options"),
    }
)
"""Lists that allow duplicates and are concatenated when merged."""

SHARED_KEYS = {
    "KernelArguments": ("shouldExist", "shouldNotExist"),
    "Storage": ("directories", "files", "links"),
}
"""Lists within a type that share one key space."""

_KEY_HINTS = {
    "append": "renamed to merge in spec 3.0",
    "create": "since spec 3.0, its keys belong in the parent object",
    "enable": "renamed to enabled in spec 3.0",
    "filesystem": "paths are absolute, regardless of the filesystem",
    "inline": 'only Butane supports it; set source to "data:,TEXT"',
    "local": 'only Butane supports it; set source to "data:,TEXT"',
    "mount": "since spec 3.0, device, format and path belong in the parent object",
    "networkd": "use storage.files under /etc/systemd/network",
    "remote": "put its url in source",
}
"""Hints for keys from other spec versions and formats."""

_TYPE_NAMES = {"str": "string", "int": "number", "bool": "true or false"}
_TYPES = {"str": str, "int": int, "bool": bool}


def typed(value: Any, kind: str) -> Any:
    """Return a JSON value if it has the type `kind`, or else None."""
    return value if type(value) is _TYPES[kind] else None


def version_name(version: Version) -> str:
    """Format a spec version as it appears in a config, such as 3.4.0."""
    return "{}.{}.0".format(*version)


@cache
def kind_of(entry: str) -> tuple[str, bool]:
    """Return the type name of a schema entry, and whether the entry is a list."""
    kind = entry.split(" ")[0]
    return kind.strip("[]"), kind.startswith("[")


def _empty_value(kind: str) -> Any:
    """Return the placeholder for a null or invalid list item, which preserves the other indexes."""
    return {"str": "", "int": 0, "bool": False}.get(kind, {})


@cache
def since(entry: str) -> Version:
    """Return the first spec version that has a schema entry."""
    _, _, version = entry.partition(" ")
    major, _, minor = (version or "0.0").partition(".")
    return int(major), int(minor)


def key_of(kind: str, value: Any) -> Any:
    """Return the key that identifies a list entry."""
    if kind == "Partition":
        return value.get("number") or value.get("label")
    return value.get(KEYS[kind]) if kind in KEYS else value


class SchemaFilter:
    """Keeps the parts of a tree that are valid in a spec version, and reports the rest."""

    def __init__(
        self,
        schema: Schema,
        version: Version,
        report: Report,
        budget: Budget,
        scalar: Callable[[Any, str], Any] = typed,
        name: Callable[[Version], str] = version_name,
    ) -> None:
        """Create a filter.

        `scalar` converts a parsed scalar to a schema type. `name` formats a spec version for
        messages.
        """
        self._schema = schema
        self._version = version
        self._report = report
        self._budget = budget
        self._scalar = scalar
        self._name = name

    def apply(self, value: Any, entry: str, path: Path) -> Any:
        """Filter a value by its schema entry. Return None if it is null or has the wrong type."""
        kind, is_list = kind_of(entry)
        if value is None:
            return None
        if is_list:
            if not isinstance(value, list):
                return self._report_type_error(value, "list", path)
            items = (self.apply(item, kind, (*path, index)) for index, item in enumerate(value))
            return [_empty_value(kind) if item is None else item for item in items]
        if kind in _TYPES:
            converted = self._scalar(value, kind)
            return self._report_type_error(value, kind, path) if converted is None else converted
        if not isinstance(value, dict):
            return self._report_type_error(value, "object", path)
        return self._object(value, kind, path)

    def _report_type_error(self, value: Any, expected: str, path: Path) -> None:
        name = next((part for part in reversed(path) if isinstance(part, str)), "the config")
        text = self._scalar(value, "str")
        is_json = self._scalar is typed
        advice = _quoted_mode_advice(text, is_json) if name == "mode" and text else ""
        if tag := getattr(value, "tag", ""):
            advice = f": the YAML tag {tag} was not resolved"
        expected = _TYPE_NAMES.get(expected, expected)
        self._report.error(path, f'incorrect type for "{name}" (want {expected}){advice}')

    def _object(self, value: dict[str, Any], kind: str, path: Path) -> dict[str, Any]:
        known = {
            key: entry for key, entry in self._schema[kind].items() if since(entry) <= self._version
        }
        by_lowercase = {key.lower(): key for key in known}
        values: dict[str, Any] = {}
        ignored: dict[str, str] = {}
        for key, item in value.items():
            name = key if key in known else by_lowercase.get(key.lower(), "")
            also_has_exact_spelling = name != key and name in value
            if not name or also_has_exact_spelling:
                self._budget.unknown_keys.spend(line=self._report.lines((*path, key)))
                self._report.warn((*path, key), f"unused key {key}{self._hint(key, kind, known)}")
                if not name:
                    ignored[key] = spelling.closest(key, self._schema[kind])
                continue
            if name != key:
                self._report.warn((*path, key), f"key {key} is read as {name}")
            values[name] = self.apply(item, known[name], (*path, key))
        result = {key: values[key] for key in known if values.get(key) is not None}
        self._report_dangers(ignored, result, kind, path)
        return result

    def _report_dangers(
        self, ignored: Mapping[str, str], kept: Mapping[str, Any], kind: str, path: Path
    ) -> None:
        """Report the unsafe ones of the `ignored` keys, each mapped to the key it resembles."""
        for key, intended in ignored.items():
            if problem := unused.danger(kind, key, intended, kept, self._version):
                self._report.error(path, problem)

    def _hint(self, key: str, kind: str, known: Mapping[str, str]) -> str:
        if key in self._schema[kind]:
            return f": supported since {self._name(since(self._schema[kind][key]))}"
        if key in _KEY_HINTS and self._version[0] > 2:
            return f": {_KEY_HINTS[key]}"
        suggestion = spelling.closest(key, known)
        return f", did you mean {suggestion}?" if suggestion else ""


def _quoted_mode_advice(text: str, is_json: bool) -> str:
    """Say how to write a mode that is in quotes. JSON has no octal numbers, but YAML has.

    Both "0644" and "644" are taken as octal, and become 420 in JSON and 0644 in YAML. "420" is
    taken as decimal, so it only loses its quotes.
    """
    if not (text.isascii() and text.isdigit() and len(text) <= 5):
        return ""
    has_leading_zero = text[0] == "0"
    has_octal_digits = "8" not in text and "9" not in text
    is_octal = has_octal_digits and (has_leading_zero or decimal_mode(int(text)) is not None)
    if not is_octal or (has_leading_zero and not is_json):
        return ": remove the quotes"
    if not is_json:
        return f": remove the quotes, and add a leading zero: 0{text}"
    conversion = f"{text} is {int(text, 8)} in decimal"
    return f": {conversion}" if has_leading_zero else f": remove the quotes; octal {conversion}"


def objects(
    tree: Mapping[str, Any], schema: Schema, kind: str = "Config", path: Path = ()
) -> Iterator[tuple[str, Path, Mapping[str, Any]]]:
    """Yield the type, path and value of every object in a tree, parents first."""
    yield kind, path, tree
    for key, value in tree.items():
        inner, is_list = kind_of(schema[kind][key])
        if inner in schema:
            items: Sequence[tuple[Path, Any]] = (
                [((*path, key, index), item) for index, item in enumerate(value)]
                if is_list
                else [((*path, key), value)]
            )
            for place, item in items:
                yield from objects(item, schema, inner, place)


def ordered(tree: Mapping[str, Any], kind: str = "Config") -> dict[str, Any]:
    """Return a spec 3 tree as Ignition prints it: in schema order and without empty values."""
    result: dict[str, Any] = {}
    for key, entry in SPEC_3[kind].items():
        inner, is_list = kind_of(entry)
        value = tree.get(key)
        if inner in SPEC_3 and value:
            value = [ordered(item, inner) for item in value] if is_list else ordered(value, inner)
        if value not in (None, [], {}):
            result[key] = value
    return result
