"""Translates spec 2.0 to 2.4 to spec 3, applying the rules and defaults of spec 2.

In spec 2, files overwrite by default, and a path is relative to the filesystem named with it.
Duplicate entries are allowed, and the later entry wins. An empty string means unset.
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
"""The directory where additional filesystems are mounted while files are written to them."""

_ROOT = "/sysroot"
"""The mount point of the root filesystem in the initrd, where Ignition runs."""
_SECTORS_PER_MIB = 2048


class Translation:
    """The translation of a spec 2 tree.

    `tree` is the spec 3 result. `origins` maps the paths that moved to their spec 2 paths.
    """

    def __init__(self, old: Object, version: Version, report: Report, *, standalone: bool) -> None:
        """Translate `old`. If `standalone` is set, it must define every filesystem that it uses."""
        self.origins: dict[Path, Path] = {}
        self._version = version
        self._report = report
        self._standalone = standalone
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
        return [translate(item, (*path, index)) for index, item in enumerate(items)]

    def _ignition(self, old: Object) -> dict[str, Any]:
        config = old.get("config", {})
        self.origins["ignition", "config", "merge"] = ("ignition", "config", "append")
        new = {**config, "merge": config.get("append", [])}
        new.pop("append", None)
        if not new.get("replace", {}).get("source"):
            new.pop("replace", None)
        return {**old, "config": new}

    def _filesystem_roots(self) -> dict[str, str]:
        """Return the mount point of each filesystem, by name.

        An entry has either `path`, a directory below /sysroot, or `mount`, a device that gets a
        directory in `MOUNTS`.
        """
        roots = {"root": ""}
        for index, filesystem in enumerate(self._storage.get("filesystems", [])):
            path: Path = ("storage", "filesystems", index)
            name = filesystem.get("name", "")
            mounted = filesystem.get("path", "")
            self._check_filesystem(filesystem, path)
            if name in roots and name != "root":
                self._report.warn(
                    path, f'filesystem "{name}" shadows existing filesystem definition'
                )
            if name:
                inside = values.normalize(mounted).removeprefix(_ROOT)
                roots[name] = inside if mounted else f"{MOUNTS}/{index}"
        return roots

    def _check_filesystem(self, filesystem: Object, path: Path) -> None:
        name = filesystem.get("name", "")
        mounted = filesystem.get("path", "")
        if "mount" not in filesystem and "path" not in filesystem:
            self._report.error(path, "filesystem is missing mount or path")
        elif "mount" in filesystem and "path" in filesystem:
            self._report.error(path, "filesystem has both mount and path defined")
        elif "mount" in filesystem and name == "root":
            self._report.error(path, "the root filesystem is part of the image: remove it")
        elif mounted and not values.normalize(mounted).startswith(_ROOT):
            self._report.error(
                (*path, "path"),
                f"{mounted} is outside the root filesystem, which Ignition mounts at {_ROOT}",
            )

    def _filesystems(self) -> list[dict[str, Any]]:
        used = {
            node.get("filesystem")
            for key in ("directories", "files", "links")
            for node in self._storage.get(key, [])
        }
        result: list[dict[str, Any]] = []
        for index, filesystem in enumerate(self._storage.get("filesystems", [])):
            if "mount" not in filesystem:
                continue
            path: Path = ("storage", "filesystems", index, "mount")
            self.origins["storage", "filesystems", len(result)] = path
            mount = _without_unset(filesystem["mount"])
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
            if filesystem.get("name") in used:
                mount["path"] = f"{MOUNTS}/{index}"
            result.append(mount)
        return result

    def _node(self, old: Object, path: Path) -> dict[str, Any]:
        new = _without_unset(old)
        name = new.pop("filesystem", "")
        if not name:
            self._report.error((*path, "filesystem"), 'no filesystem specified: want "root"')
        elif name not in self._roots:
            problem = f'{old.get("path")} references nonexistent filesystem "{name}"'
            if self._standalone:
                self._report.error((*path, "filesystem"), problem)
            else:
                self._report.warn(
                    (*path, "filesystem"),
                    f"{problem}. (This is ok if it is defined in a referenced config)",
                )
        if new.get("path", "").startswith("/"):
            new["path"] = self._roots.get(name, MOUNTS) + values.normalize(new["path"])
        if not old.get("overwrite"):
            new.pop("overwrite", None)
        return new

    def _directory(self, old: Object, path: Path) -> dict[str, Any]:
        return {**self._node(old, path), "mode": self._mode(old, path)}

    def _file(self, old: Object, path: Path) -> dict[str, Any]:
        new = self._node(old, path)
        # Without a source, spec 2 writes an empty file, whereas spec 3 keeps the existing content.
        data = {"source": "", **_without_unset(old.get("contents", {}))}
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
                "write 0644 as 420 and 0755 as 493",
            )
        return int(old.get("mode", 0))

    def _networks(self, units: list[Object]) -> list[dict[str, Any]]:
        """Translate networkd units to files."""
        result: list[dict[str, Any]] = []
        first_index = len(self._storage.get("files", []))
        for index, unit in enumerate(units):
            for origin, file, part in self._network_parts(unit, ("networkd", "units", index)):
                if not part.get("contents"):
                    continue
                if problem := values.unit_problem(part["contents"]):
                    self._report.error((*origin, "contents"), problem)
                self.origins["storage", "files", first_index + len(result)] = origin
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

    def _network_parts(self, unit: Object, path: Path) -> list[tuple[Path, str, Object]]:
        """Check the names of a networkd unit and its drop-ins. Return each with its file name."""
        name = unit.get("name", "")
        if problem := values.network_name_problem(name):
            self._report.error((*path, "name"), problem)
        parts = [(path, name, unit)]
        for dropin_index, dropin in enumerate(unit.get("dropins", [])):
            child_path = (*path, "dropins", dropin_index)
            if problem := values.network_dropin_problem(dropin.get("name", "")):
                self._report.error((*child_path, "name"), problem)
            parts.append((child_path, f"{name}.d/{dropin.get('name')}", dropin))
        return parts

    def _disk(self, old: Object, path: Path) -> dict[str, Any]:
        partitions = old.get("partitions", [])
        uses_sectors = any(entry.keys() & {"size", "start"} for entry in partitions)
        if uses_sectors and any(entry.keys() & {"sizeMiB", "startMiB"} for entry in partitions):
            self._report.error(path, "cannot mix MBs and sectors within a disk")
        deletes_partition = any(entry.get("shouldExist") is False for entry in partitions)
        if deletes_partition and not all(entry.get("number") for entry in partitions):
            self._report.error(
                path,
                "shouldExist is false for a partition and other partition(s) has start or size 0",
            )
        new = [
            self._partition(entry, (*path, "partitions", index))
            for index, entry in enumerate(partitions)
        ]
        return {**_without_unset(old), "partitions": new}

    def _partition(self, old: Object, path: Path) -> dict[str, Any]:
        new = {key: value for key, value in old.items() if value != ""}
        for key in ("size", "start"):
            if key not in new:
                continue
            new[f"{key}MiB"], rest = divmod(new.pop(key), _SECTORS_PER_MIB)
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
        new = _without_unset(old)
        # From spec 2.1 on, an empty hash is not unset: it disables login with a password.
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
            new |= _without_unset(create)
        return new

    def _unit(self, old: Object, _path: Path) -> dict[str, Any]:
        new = _without_unset(old)
        if new.pop("enable", False):
            new["enabled"] = True
        return new


def _without_unset(old: Object) -> dict[str, Any]:
    """Return the fields that are set. False means unset, except for `enabled` and `shouldExist`."""
    return {
        key: value
        for key, value in old.items()
        if value not in ("", [], {}) and (value is not False or key in ("enabled", "shouldExist"))
    }


def append(first: Object, second: Object) -> dict[str, Any]:
    """Append one spec 2 tree to another. Lists are concatenated, and later values win.

    There are two exceptions: `first` keeps its version, and `ignition.config` is replaced whole.
    """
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
    """Merge the duplicate entries of a translated tree."""
    files: dict[str, dict[str, Any]] = {}
    for file in tree["storage"]["files"]:
        before = files.get(file["path"])
        if before is None or "contents" in file:
            files[file["path"]] = file
        else:  # it appends
            files[file["path"]] = merge.merge(before, file, "File")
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
