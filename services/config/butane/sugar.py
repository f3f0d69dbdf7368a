"""Desugars Butane's `inline`, `local`, `trees` and `with_mount_unit` into plain Ignition.

The output matches Butane's, so Butane's documentation applies.
"""

from __future__ import annotations

import binascii
import os
import posixpath
import stat
import zlib
from collections.abc import Iterator, Mapping
from pathlib import Path as File
from typing import Any

from services.config import writable_paths
from services.config.ignition import merge, schema
from services.config.ignition.content import data_source
from services.config.ignition.report import Path, Report
from services.config.ignition.schema import SPEC_3, Version
from services.config.ignition.unsupported import escape_path
from services.config.limits import Budget, read_bounded
from services.lib.errors import StrakeError

NO_FILES = (
    "local file paths are relative to a files directory that must be specified with -d/--files-dir"
    ": embed the files with `config convert -d DIRECTORY` first"
)

Tree = dict[str, Any]

_INLINE = ("inline", "local", "source")
"""The keys that give a resource its content. Only one of them may be set."""
_GZIP = 16 + zlib.MAX_WBITS


class _LocalFileError(StrakeError):
    """A local file cannot be read."""


class DesugaredConfig:
    """A desugared config.

    `tree` is the Ignition config. `origins` maps generated paths to their source in the Butane
    config, and `tree_lines` has the line of each file that an entry of `trees` adds.
    """

    def __init__(
        self,
        tree: Tree,
        version: Version,
        files: File | None,
        report: Report,
        budget: Budget,
        *,
        compress: bool,
    ) -> None:
        """Desugar `tree`, which has camelCase keys.

        `compress` chooses the shortest encoding of embedded content, which is slow.
        """
        self.origins: dict[Path, Path] = {}
        self.tree_lines: dict[str, int] = {}
        self._version = version
        self._files = files
        self._report = report
        self._budget = budget
        self._compress = compress
        storage = tree.get("storage", {})
        trees = storage.pop("trees", [])
        for kind, path, value in list(_objects(tree)):
            if kind in ("Reference", "Resource"):
                self._embed(value, path)
            elif kind in ("Dropin", "Unit"):
                self._load_contents(value, path)
            elif kind == "User":
                self._load_keys(value, path)
        mounts = self._mount_units(storage)
        units = list(mounts.values())
        for index, spec in enumerate(trees):
            self._add_tree(spec, storage, ("storage", "trees", index))
        header = {"ignition": {**tree.get("ignition", {}), "version": schema.version_name(version)}}
        # The config is merged over the generated mount units, so its own units override them.
        self.tree = merge.merge(
            {"systemd": {"units": units}}, {**tree, **header, "storage": storage}
        )
        self._find_units(mounts, tree.get("systemd", {}).get("units", []))

    def _local(self, name: str) -> bytes:
        """Read a file from the files directory."""
        try:
            return self._read(self._resolve(name))
        except OSError as error:
            raise _LocalFileError(f"{name}: {(error.strerror or str(error)).lower()}") from error

    def _read(self, path: File) -> bytes:
        with path.open("rb") as file:
            data = read_bounded(file)
        self._budget.content.spend(len(data))
        return data

    def _resolve(self, name: str) -> File:
        if self._files is None:
            raise _LocalFileError(NO_FILES)
        inside = posixpath.normpath(name.lstrip("/"))
        if inside == ".." or inside.startswith("../"):
            raise _LocalFileError(f"{name}: local file path traverses outside the files directory")
        return self._files / inside

    def _embed(self, value: Tree, path: Path) -> None:
        """Replace the `inline` or `local` key of a resource with a data URL in `source`."""
        given = [key for key in _INLINE if key in value]
        if len(given) > 1:
            self._report.error(
                (*path, given[0]), "only one of the following can be set: inline, local, source"
            )
        data = b""
        if "local" in value:
            try:
                data = self._local(value.pop("local"))
            except _LocalFileError as error:
                self._report.error((*path, "local"), error.message)
        elif "inline" in value:
            data = value.pop("inline").encode("utf-8", "surrogateescape")
        else:
            return
        self.origins[*path, "source"] = (*path, given[0])
        value |= self._source(data, value.get("compression", ""))

    def _source(self, data: bytes, compression: str) -> Tree:
        """Return the keys of a resource that embed `data`: `source`, and maybe `compression`.

        `compression` names the format of `data` if it is already compressed, and is "" otherwise.
        """
        if not self._compress:  # nobody sees the URL, so use the encoding that is fastest
            return {"source": "data:;base64," + _base64(data), "compression": compression}
        plain = data_source(data)
        # The rest picks the shortest of the percent-encoded, base64 and gzipped forms.
        if self._version == (3, 0):
            return {"source": plain}
        encoded = "data:;base64," + _base64(data)
        best = min(plain, encoded, key=len)
        if compression:
            return {"source": best}
        compressor = zlib.compressobj(9, wbits=_GZIP)
        compressed = _base64(compressor.compress(data) + compressor.flush())
        # The word "gzip" counts too, because it is added as the value of `compression`.
        if len(compressed) + len("data:;base64,gzip") < len(best):
            return {"source": f"data:;base64,{compressed}", "compression": "gzip"}
        return {"source": best, "compression": ""}

    def _load_contents(self, value: Tree, path: Path) -> None:
        """Load `contents_local` of a unit or drop-in."""
        name = value.pop("contentsLocal", "")
        if not name:
            return
        if "contents" in value:
            self._report.error(
                (*path, "contentsLocal"),
                "only one of the following can be set: contents, contents_local",
            )
        try:
            value["contents"] = self._local(name).decode()
        except _LocalFileError as error:
            self._report.error((*path, "contentsLocal"), error.message)
        except UnicodeDecodeError:
            self._report.error((*path, "contentsLocal"), f"{name}: not valid UTF-8")

    def _load_keys(self, value: Tree, path: Path) -> None:
        """Load `ssh_authorized_keys_local`. Each file has one key per line."""
        for index, name in enumerate(value.pop("sshAuthorizedKeysLocal", [])):
            place = (*path, "sshAuthorizedKeysLocal", index)
            try:
                lines = self._local(name).decode(errors="replace").splitlines()
            except _LocalFileError as error:
                self._report.error(place, error.message)
                continue
            keys = value.setdefault("sshAuthorizedKeys", [])
            for line in filter(None, lines):
                self.origins[*path, "sshAuthorizedKeys", len(keys)] = place
                keys.append(line)

    def _mount_units(self, storage: Tree) -> dict[Path, Tree]:
        """Generate the units for `with_mount_unit`, indexed by the config path of that key."""
        unlocked_over_network = _devices_unlocked_over_network(storage)
        units: dict[Path, Tree] = {}
        for index, filesystem in enumerate(storage.get("filesystems", [])):
            if not filesystem.pop("withMountUnit", False) or not filesystem.get("device"):
                continue
            path: Path = ("storage", "filesystems", index)
            swap = filesystem.get("format") == "swap" and self._version >= (3, 3)
            if not filesystem.get("format"):
                self._report.error(
                    (*path, "format"), "format is required if with_mount_unit is true"
                )
            elif not swap and not filesystem.get("path"):
                self._report.error(
                    (*path, "path"),
                    "path is required if with_mount_unit is true and format is not swap",
                )
            else:
                remote = filesystem["device"] in unlocked_over_network
                unit = _swap_unit(filesystem) if swap else _mount_unit(filesystem, remote)
                units[*path, "withMountUnit"] = {**unit, "enabled": True}
        return units

    def _find_units(self, generated: Mapping[Path, Tree], written: list[Tree]) -> None:
        """Record the origin of each unit in the merged tree, where generated units come first."""
        origins: dict[str, Path] = {unit["name"]: path for path, unit in generated.items()}
        origins |= {
            unit.get("name", ""): ("systemd", "units", index) for index, unit in enumerate(written)
        }
        for index, unit in enumerate(self.tree.get("systemd", {}).get("units", [])):
            self.origins["systemd", "units", index] = origins[unit.get("name", "")]

    def _add_tree(self, spec: Tree, storage: Tree, path: Path) -> None:
        """Add a tree's files and symlinks, and its directories if it sets an owner or a mode."""
        if not spec.get("local"):
            self._report.error(path, "local is required")
            return
        try:
            top = self._resolve(spec["local"])
        except _LocalFileError as error:
            self._report.error(path, error.message)
            return
        if not top.is_dir():
            self._report.error(path, f"{spec['local']}: root of tree must be a directory")
            return
        self._add_tree_nodes(top, spec, storage, path)

    def _add_tree_nodes(self, top: File, spec: Tree, storage: Tree, path: Path) -> None:
        owner = {key: spec[key] for key in ("group", "user") if spec.get(key)}
        for file in _walk(top):
            place = posixpath.normpath(
                posixpath.join(spec.get("path") or "/", file.relative_to(top).as_posix())
            )
            mode = file.lstat().st_mode
            new: Tree = {**owner, "path": place}
            if stat.S_ISDIR(mode):
                if owner or "dirMode" in spec:
                    new["mode"] = spec.get("dirMode", 0o755)
                    self._add_node(storage, "directories", new, path)
            elif stat.S_ISLNK(mode):
                self._add_node(storage, "links", {**new, "target": os.readlink(file)}, path)
            elif stat.S_ISREG(mode):
                default_mode = 0o755 if mode & 0o111 else 0o644
                new["mode"] = spec.get("fileMode", default_mode)
                new["contents"] = self._source(self._read(file), "")
                self._add_node(storage, "files", new, path)
            else:
                self._report.error(
                    path, f"{file}: trees may only contain files, directories, and symlinks"
                )

    def _add_node(self, storage: Tree, key: str, new: Tree, path: Path) -> None:
        """Append a node to `storage[key]`, or fill in an existing entry that has no content."""
        nodes = storage.setdefault(key, [])
        # Every entry has a path, so an existing directory is always a conflict.
        content_key = {"directories": "path", "files": "contents", "links": "target"}[key]
        for other_key in ("directories", "files", "links"):
            for node in storage.get(other_key, []):
                if node.get("path") != new["path"]:
                    continue
                if other_key != key or node.get(content_key):
                    self._report.error(
                        path,
                        f"{new['path']}: matching filesystem node has existing contents or "
                        "different type",
                    )
                else:
                    node[content_key] = new[content_key]
                    if "mode" in new:
                        node.setdefault("mode", new["mode"])
                return
        self.origins["storage", key, len(nodes)] = path
        self.tree_lines[new["path"]] = self._report.lines(path)
        nodes.append(new)


def _devices_unlocked_over_network(storage: Tree) -> set[str]:
    return {
        f"/dev/{place}{device.get('name')}"
        for device in storage.get("luks", [])
        if device.get("clevis", {}).get("tang")
        or device.get("clevis", {}).get("custom", {}).get("needsNetwork")
        for place in ("mapper/", "disk/by-id/dm-name-")
    }


def _base64(data: bytes) -> str:
    return binascii.b2a_base64(data, newline=False).decode()


def _objects(tree: Mapping[str, Any], kind: str = "Config", path: Path = ()) -> Iterator[Any]:
    """Yield the type, path and value of each Ignition object in a tree that still has sugar."""
    yield kind, path, tree
    for key, value in tree.items():
        inner, is_list = schema.kind_of(SPEC_3[kind].get(key, ""))
        if inner in SPEC_3:
            for index, item in enumerate(value if is_list else [value]):
                yield from _objects(item, inner, (*path, key, index) if is_list else (*path, key))


def _walk(top: File) -> Iterator[File]:
    """Yield a directory and everything under it, depth first and sorted by name."""
    yield top
    for entry in sorted(top.iterdir()):
        if entry.is_dir() and not entry.is_symlink():
            yield from _walk(entry)
        else:
            yield entry


def _options(filesystem: Mapping[str, Any], *more: str) -> str:
    options = [*filesystem.get("mountOptions", []), *more]
    return f"Options={','.join(options)}\n" if options else ""


def _swap_unit(filesystem: Mapping[str, Any]) -> Tree:
    """Return the .swap unit for a swap device."""
    text = (
        f"# Generated by Butane\n[Swap]\nWhat={filesystem['device']}\n{_options(filesystem)}\n"
        "[Install]\nRequiredBy=swap.target"
    )
    return {"name": f"{escape_path(filesystem['device'])}.swap", "contents": text}


def _mount_unit(filesystem: Mapping[str, Any], remote: bool) -> Tree:
    """Return the .mount unit for a filesystem, with the image's symlinks resolved in its path."""
    where = writable_paths.resolve(filesystem["path"])
    check = f"systemd-fsck@{escape_path(filesystem['device'])}.service"
    target = "remote-fs" if remote else "local-fs"
    text = (
        f"# Generated by Butane\n[Unit]\nRequires={check}\nAfter={check}\n\n"
        f"[Mount]\nWhere={where}\nWhat={filesystem['device']}\nType={filesystem['format']}\n"
        f"{_options(filesystem, *(['_netdev'] if remote else []))}\n"
        f"[Install]\nRequiredBy={target}.target"
    )
    return {"name": f"{escape_path(where)}.mount", "contents": text}
