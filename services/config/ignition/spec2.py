"""Versions 2.0 to 2.4, said as version 3: with their own rules and what they leave unsaid.

Files replace what is there unless they say otherwise. A path is within the file system that is
named with it. Things may be there twice, and the later one counts. "" is the same as nothing.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from services.config.ignition import content, merge, values
from services.config.ignition.report import Path, Report
from services.config.ignition.schema import SPEC_2, Version

Object = Mapping[str, Any]

NETWORK = "/etc/systemd/network"
MOUNTS = "/run/strake/config/filesystems"
"""Where further file systems are while files are written into them."""

_ROOT = "/sysroot"
"""The root in the initial RAM disk, where Ignition runs."""
_SECTORS = 2048
"""In a MiB."""


class Translation:
    """One tree of version 2: `tree` is the same of version 3, `origins` has what moved."""

    def __init__(self, old: Object, version: Version, report: Report, *, whole: bool) -> None:
        """`whole`: nothing is appended to it any more, so that all it names has to be there."""
        self.origins: dict[Path, Path] = {}
        self._version = version
        self._report = report
        self._whole = whole
        self._storage = old.get("storage", {})
        self._roots = self._filesystem_roots()
        self.tree = {
            "ignition": self._ignition(old.get("ignition", {})),
            "passwd": {
                "groups": old.get("passwd", {}).get("groups", []),
                "users": self._each(old, ("passwd", "users"), self._user),
            },
            "storage": {
                "directories": self._each(old, ("storage", "directories"), self._directory),
                "disks": self._each(old, ("storage", "disks"), self._disk),
                "files": [
                    *self._each(old, ("storage", "files"), self._file),
                    *self._networks(old.get("networkd", {}).get("units", [])),
                ],
                "filesystems": self._filesystems(),
                "links": self._each(old, ("storage", "links"), self._node),
                "raid": self._storage.get("raid", []),
            },
            "systemd": {"units": self._each(old, ("systemd", "units"), self._unit)},
        }

    def _each(self, old: Object, path: Path, translate: Any) -> list[dict[str, Any]]:
        section, key = path
        items = old.get(str(section), {}).get(key, [])
        return [translate(item, (*path, at)) for at, item in enumerate(items)]

    def _ignition(self, old: Object) -> dict[str, Any]:
        config = old.get("config", {})
        self.origins["ignition", "config", "merge"] = ("ignition", "config", "append")
        new = {**config, "merge": config.get("append", [])}
        new.pop("append", None)
        if not new.get("replace", {}).get("source"):
            new.pop("replace", None)
        return {**old, "config": new}

    def _filesystem_roots(self) -> dict[str, str]:
        """Where the file systems are that can be written to, by their names."""
        roots = {"root": ""}
        for at, one in enumerate(self._storage.get("filesystems", [])):
            path: Path = ("storage", "filesystems", at)
            name = one.get("name", "")
            mounted = one.get("path", "")
            if "mount" not in one and "path" not in one:
                self._report.error(path, "filesystem is missing mount or path")
            elif "mount" in one and "path" in one:
                self._report.error(path, "filesystem has both mount and path defined")
            elif "mount" in one and name == "root":
                self._report.error(path, "the root file system is the image's: leave it out")
            elif mounted and not values.cleaned(mounted).startswith(_ROOT):
                self._report.error(
                    (*path, "path"),
                    f"{mounted} is not in the root file system, which is at {_ROOT} there",
                )
            if name in roots and name != "root":
                self._report.warn(
                    path, f'filesystem "{name}" shadows existing filesystem definition'
                )
            if name:
                inside = values.cleaned(mounted).removeprefix(_ROOT)
                roots[name] = inside if mounted else f"{MOUNTS}/{at}"
        return roots

    def _filesystems(self) -> list[dict[str, Any]]:
        used = {
            node.get("filesystem")
            for key in ("directories", "files", "links")
            for node in self._storage.get(key, [])
        }
        result: list[dict[str, Any]] = []
        for at, one in enumerate(self._storage.get("filesystems", [])):
            if "mount" not in one:
                continue
            path: Path = ("storage", "filesystems", at, "mount")
            self.origins["storage", "filesystems", len(result)] = path
            mount = _said(one["mount"])
            if "format" not in mount:
                self._report.error((*path, "format"), "invalid filesystem format: want ext4")
            if create := mount.pop("create", None):
                self._report.warn(
                    path, "the create object has been deprecated in favor of mount-level options"
                )
                for key in {"wipeFilesystem", "options"} & mount.keys():
                    self._report.error((*path, key), f"cannot use both create and {key}")
                mount["wipeFilesystem"] = create.get("force", False)
                mount["options"] = create.get("options", [])
            if one.get("name") in used:
                mount["path"] = f"{MOUNTS}/{at}"
            result.append(mount)
        return result

    def _node(self, old: Object, path: Path) -> dict[str, Any]:
        new = _said(old)
        name = new.pop("filesystem", "")
        if not name:
            self._report.error((*path, "filesystem"), 'no filesystem specified: want "root"')
        elif name not in self._roots:
            problem = f'{old.get("path")} references nonexistent filesystem "{name}"'
            if self._whole:
                self._report.error((*path, "filesystem"), problem)
            else:
                self._report.warn(
                    (*path, "filesystem"),
                    f"{problem}. (This is ok if it is defined in a referenced config)",
                )
        if new.get("path", "").startswith("/"):
            new["path"] = self._roots.get(name, MOUNTS) + values.cleaned(new["path"])
        if not old.get("overwrite"):
            new.pop("overwrite", None)
        return new

    def _directory(self, old: Object, path: Path) -> dict[str, Any]:
        return {**self._node(old, path), "mode": self._mode(old, path)}

    def _file(self, old: Object, path: Path) -> dict[str, Any]:
        new = self._node(old, path)
        data = {"source": "", **_said(old.get("contents", {}))}
        if not new.pop("append", False):
            overwrite = old.get("overwrite", True)
            return {**new, "contents": data, "overwrite": overwrite, "mode": self._mode(old, path)}
        if new.pop("overwrite", False):
            self._report.error(path, "cannot set both append and overwrite to true")
        self.origins[*path, "append", 0] = (*path, "contents")
        new.pop("contents", None)
        return {**new, "append": [data]}

    def _mode(self, old: Object, path: Path) -> int:
        if "mode" not in old:
            self._report.warn(
                path,
                f"permissions unset, defaulting to 0000: only root can use {old.get('path')}; "
                "0644 is written 420, 0755 is 493",
            )
        return int(old.get("mode", 0))

    def _networks(self, units: list[Object]) -> list[dict[str, Any]]:
        """Settings of networkd are files."""
        result: list[dict[str, Any]] = []
        first = len(self._storage.get("files", []))
        for at, unit in enumerate(units):
            path: Path = ("networkd", "units", at)
            name = unit.get("name", "")
            if problem := values.network_name_problem(name):
                self._report.error((*path, "name"), problem)
            parts = [(path, name, unit)]
            for place, dropin in enumerate(unit.get("dropins", [])):
                below = (*path, "dropins", place)
                if problem := values.network_dropin_problem(dropin.get("name", "")):
                    self._report.error((*below, "name"), problem)
                parts.append((below, f"{name}.d/{dropin.get('name')}", dropin))
            for origin, file, part in parts:
                if not part.get("contents"):
                    continue
                if problem := values.unit_problem(part["contents"]):
                    self._report.error((*origin, "contents"), problem)
                self.origins["storage", "files", first + len(result)] = origin
                source = content.data_source(part["contents"])
                result.append(
                    {
                        "path": f"{NETWORK}/{file}",
                        "contents": {"source": source},
                        "mode": 0o644,
                        "overwrite": True,
                    }
                )
        return result

    def _disk(self, old: Object, path: Path) -> dict[str, Any]:
        partitions = old.get("partitions", [])
        sectors = any(one.keys() & {"size", "start"} for one in partitions)
        if sectors and any(one.keys() & {"sizeMiB", "startMiB"} for one in partitions):
            self._report.error(path, "cannot mix MBs and sectors within a disk")
        if any(one.get("shouldExist") is False for one in partitions) and not all(
            one.get("number") for one in partitions
        ):
            self._report.error(
                path,
                "shouldExist is false for a partition and other partition(s) has start or size 0",
            )
        new = [self._partition(one, (*path, "partitions", at)) for at, one in enumerate(partitions)]
        return {**_said(old), "partitions": new}

    def _partition(self, old: Object, path: Path) -> dict[str, Any]:
        new = {key: value for key, value in old.items() if value != ""}
        for key in ("size", "start"):
            if key not in new:
                continue
            new[f"{key}MiB"], rest = divmod(new.pop(key), _SECTORS)
            if rest and key == "start":
                self._report.error((*path, key), "partitions misaligned: want a multiple of 2048")
            elif rest:
                self._report.warn((*path, key), f"rounded to {new['sizeMiB']} MiB")
        label, colon, _ = new.get("label", "").partition(":")
        if colon:
            self._report.warn(
                (*path, "label"), "partition label will be truncated to text before the colon"
            )
            new["label"] = label
        return new

    def _user(self, old: Object, path: Path) -> dict[str, Any]:
        new = _said(old)
        if "passwordHash" in old and self._version > (2, 0):
            new["passwordHash"] = old["passwordHash"]
        create = new.pop("create", None)
        if create is not None:
            self._report.warn(
                path, "the create object has been deprecated in favor of user-level options"
            )
            for key in SPEC_2["Account"].keys() & new.keys():
                self._report.error(
                    (*path, key),
                    f"cannot use both the create object and the user-level {key} field",
                )
            new |= _said(create)
        return new

    def _unit(self, old: Object, _path: Path) -> dict[str, Any]:
        new = _said(old)
        if new.pop("enable", False):
            new["enabled"] = True
        return new


def _said(old: Object) -> dict[str, Any]:
    """The fields that say something; `enabled` is the only one where false does."""
    return {
        key: value
        for key, value in old.items()
        if value not in ("", [], {}) and (value is not False or key in ("enabled", "shouldExist"))
    }


def append(first: Object, second: Object) -> dict[str, Any]:
    """Two trees of version 2 as one: lists follow each other, of values the later one counts."""
    result = dict(first)
    for key, value in second.items():
        before = result.get(key)
        if isinstance(value, list) and isinstance(before, list):
            result[key] = [*before, *value]
        elif isinstance(value, dict) and isinstance(before, dict) and key != "config":
            result[key] = append(before, value)
        elif key != "version":
            result[key] = value
    return result


def fold(tree: Object) -> dict[str, Any]:
    """A translated tree in which every name stands once."""
    files: dict[str, dict[str, Any]] = {}
    for file in tree["storage"]["files"]:
        before = files.get(file["path"])
        whole = before is None or "contents" in file
        files[file["path"]] = file if whole else merge.merge(before or {}, file, "File")
    storage = tree["storage"]
    return {
        **tree,
        "passwd": {
            "groups": merge.fold(tree["passwd"]["groups"], "Group"),
            "users": merge.fold(tree["passwd"]["users"], "User"),
        },
        "storage": {
            **storage,
            "directories": merge.fold(storage["directories"], "Directory"),
            "files": list(files.values()),
            "links": merge.fold(storage["links"], "Link"),
        },
        "systemd": {"units": merge.fold(tree["systemd"]["units"], "Unit")},
    }
