"""Ignition's validation rules, with the messages of its validators.

`check` takes a spec 3 tree, so spec 2 configs are translated first. Rules for single values are in
a table. Rules that involve several values are in one function per type.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any

from services.config import hostnames, validators
from services.config.ignition import content, luks, schema, values
from services.config.ignition.content import ContentError
from services.config.ignition.report import Path, Report
from services.config.ignition.schema import Version
from services.config.limits import Budget
from services.lib.systemd import unit_file

Object = Mapping[str, Any]

_VALUES: Mapping[tuple[str, str], Callable[[Any], str]] = {
    ("Directory", "mode"): values.mode_problem,
    ("Directory", "path"): values.path_problem,
    ("Disk", "device"): lambda device: (
        values.path_problem(device) if device else "disk device is required"
    ),
    ("Dropin", "contents"): values.unit_problem,
    ("Dropin", "name"): values.dropin_name_problem,
    ("File", "mode"): values.mode_problem,
    ("File", "path"): values.path_problem,
    ("Filesystem", "device"): values.path_problem,
    ("Filesystem", "path"): lambda path: values.path_problem(path) if path else "",
    ("Group", "name"): lambda name: "" if name else "group name is required",
    ("Header", "name"): validators.header_name_problem,
    ("Header", "value"): validators.header_value_problem,
    ("Link", "path"): values.path_problem,
    ("Link", "target"): lambda target: "" if target else "link target is required",
    ("Partition", "guid"): values.guid_problem,
    ("Partition", "label"): values.label_problem,
    ("Partition", "typeGuid"): values.guid_problem,
    ("Timeouts", "httpResponseHeaders"): values.timeout_problem,
    ("Timeouts", "httpTotal"): values.timeout_problem,
    ("Unit", "contents"): values.unit_problem,
    ("Unit", "name"): values.unit_name_problem,
    ("User", "name"): lambda name: "" if name else "user name is required",
}
_REQUIRED = frozenset(
    {
        ("Directory", "path"),
        ("Disk", "device"),
        ("Dropin", "name"),
        ("File", "path"),
        ("Filesystem", "device"),
        ("Group", "name"),
        ("Header", "name"),
        ("Link", "path"),
        ("Link", "target"),
        ("Unit", "name"),
        ("User", "name"),
    }
)
"""Required fields. A missing field gets the same message as an empty field."""

_SPECIAL = 0o7000
_FORMATS = frozenset({"btrfs", "ext4", "none", "swap", "vfat", "xfs"})
_WITH_FORMAT = ("path", "label", "uuid", "wipeFilesystem", "options", "mountOptions")
_UNITS = "/etc/systemd/system"
_NOT_WITH_ABSENT = ("label", "typeGuid", "guid", "startMiB", "sizeMiB")


def check(tree: Object, version: Version, report: Report) -> None:
    """Report all errors and warnings in a config tree."""
    for kind, path, value in schema.objects(tree, schema.SPEC_3):
        for key in schema.SPEC_3[kind]:
            rule = _VALUES.get((kind, key))
            applies = key in value or (kind, key) in _REQUIRED
            problem = rule(value.get(key, "")) if rule and applies else ""
            if problem:
                report.error((*path, key), problem)
        if version >= (3, 0):
            _check_duplicates(kind, value, path, report)
        if kind in _OBJECTS:
            _OBJECTS[kind](value, path, version, report)


def check_size(tree: Object, budget: Budget, report: Report) -> None:
    """Count compressed content against the budget, before `check` unpacks it. Raises LimitError."""
    for kind, path, value in schema.objects(tree, schema.SPEC_3):
        if kind in ("Reference", "Resource") and value.get("compression"):
            content.measure(value, budget, report.lines(path))


def _check_duplicates(kind: str, value: Object, path: Path, report: Report) -> None:
    """Report duplicate entries in a list, or across lists that share a key space.

    Partitions are left to `_check_disk`, which compares both their numbers and their labels.
    """
    shared_lists = schema.SHARED_KEYS.get(kind, ())
    shared: set[Any] = set()
    for key, entry in schema.SPEC_3[kind].items():
        inner, is_list = schema.kind_of(entry)
        if not is_list or (kind, key) in schema.APPENDED or inner == "Partition":
            continue
        known = shared if key in shared_lists else set()
        for index, item in enumerate(value.get(key, ())):
            name = schema.key_of(inner, item)
            if name in known and name is not None:
                report.error((*path, key, index), f"duplicate entry defined: {name}")
            known.add(name)


def _check_config(value: Object, _path: Path, version: Version, report: Report) -> None:
    """Report a file, directory or link at the path of one of the config's units or drop-ins."""
    if version < (3, 0):
        return
    written = set()
    for unit in value.get("systemd", {}).get("units", ()):
        name = f"{_UNITS}/{unit.get('name')}"
        if unit.get("contents"):
            written.add(name)
        written |= {
            f"{name}.d/{entry.get('name')}"
            for entry in unit.get("dropins", ())
            if entry.get("contents")
        }
    for path, node in _nodes(value.get("storage", {}), ("storage",)):
        if node.get("path") in written:
            report.error((*path, "path"), "path conflicts with systemd unit or dropin")


def _nodes(storage: Object, path: Path) -> Iterator[tuple[Path, dict[str, Any]]]:
    for key in ("directories", "files", "links"):
        for index, node in enumerate(storage.get(key, ())):
            yield (*path, key, index), node


def _parents(path: str) -> Iterator[str]:
    """Yield the directories above a path, innermost first."""
    path = path[: validators.MAX_PATH]
    while path := path.rpartition("/")[0]:
        yield path


def _check_storage(value: Object, path: Path, version: Version, report: Report) -> None:
    if version >= (3, 0):
        _check_paths_through_links(value, path, report)
    _check_hard_links(value, path, report)
    _check_filesystems_on_disks(value, path, report)


def _check_paths_through_links(storage: Object, path: Path, report: Report) -> None:
    link_paths = {link.get("path", "") for link in storage.get("links", ())}
    if not link_paths:
        return
    for place, node in _nodes(storage, path):
        parents = _parents(node.get("path", ""))
        if through := next((parent for parent in parents if parent in link_paths), ""):
            list_name = str(place[-2])
            kind = {"directories": "directory", "files": "file", "links": "link"}[list_name]
            report.error(place, f"{kind} path includes link in config: {through}")


def _check_hard_links(storage: Object, path: Path, report: Report) -> None:
    directories = {entry.get("path") for entry in storage.get("directories", ())}
    for index, link in enumerate(storage.get("links", ())):
        if not link.get("hard"):
            continue
        if link.get("target") in directories:
            report.error((*path, "links", index), "hard link target is a directory")
        if link.get("user") or link.get("group"):
            report.warn((*path, "links", index), "user/group ignored for hard link")


def _check_filesystems_on_disks(storage: Object, path: Path, report: Report) -> None:
    disks = {disk.get("device"): disk for disk in storage.get("disks", ())}
    for index, filesystem in enumerate(storage.get("filesystems", ())):
        disk = disks.get(filesystem.get("device"))
        if not disk:
            continue
        place = (*path, "filesystems", index, "device")
        if disk.get("partitions"):
            report.warn(place, "filesystem overwrites partitioned device")
        elif disk.get("wipeTable") and not filesystem.get("wipeFilesystem"):
            report.warn(
                place, "device matches disk with wipeTable enabled; filesystem will be wiped"
            )


def check_decimal_modes(tree: Object, report: Report) -> None:
    """Warn about modes that were probably meant as octal, which JSON does not support."""
    for path, node in _nodes(tree.get("storage", {}), ("storage",)):
        mode = node.get("mode", 0)
        if intended := values.decimal_mode(mode):
            advice = f"{mode} is 0{mode:o} in octal; write 0{intended:o} as {intended}"
            report.warn((*path, "mode"), f"unreasonable mode: {advice}")


def drop_special_bits(tree: Object, version: Version, report: Report) -> None:
    """Clear the setuid, setgid and sticky bits in configs older than spec 3.6."""
    for path, node in _nodes(tree.get("storage", {}), ("storage",)):
        mode = node.get("mode", 0)
        if version >= (3, 6) or not mode & _SPECIAL:
            continue
        node["mode"] = mode & ~_SPECIAL
        if not values.decimal_mode(mode):  # A mode such as decimal 644 has its own warning.
            report.warn(
                (*path, "mode"),
                "setuid/setgid/sticky bits are not supported or functional in spec versions "
                "older than 3.6.0",
            )


def _check_file(value: Object, path: Path, _version: Version, report: Report) -> None:
    if value.get("overwrite") and "source" not in value.get("contents", {}):
        report.error((*path, "overwrite"), "overwrite must be false if source is unspecified")
    if value.get("path") == hostnames.HOSTNAME:
        try:
            data = content.content_of(value.get("contents", {}))
        except (ContentError, ValueError):
            return  # `_check_resource` reports it
        name = hostnames.in_file(data) if isinstance(data, bytes) else ""
        if problem := hostnames.length_problem(name):
            is_usable = len(hostnames.shortened(name)) <= hostnames.MAX_LENGTH
            add_finding = report.warn if is_usable else report.error
            add_finding((*path, "contents"), problem)


def _check_owner(value: Object, path: Path, _version: Version, report: Report) -> None:
    if "id" in value and value.get("name"):
        report.error(path, "cannot set both id and name")


def _check_resource(value: Object, path: Path, version: Version, report: Report) -> None:
    if value.get("compression", "") not in ("", "gzip"):
        report.error((*path, "compression"), "invalid compression method: want gzip")
        return
    source = value.get("source", "")
    digest = value.get("verification", {}).get("hash")
    if digest is not None:
        functions = "sha512 sha256" if version >= (3, 1) else "sha512"
        if problem := content.hash_problem(digest, functions=functions):
            report.error((*path, "verification", "hash"), problem)
            return
        if "source" not in value:
            report.error(
                (*path, "verification", "hash"),
                "source must be specified if verification is specified",
            )
    if value.get("httpHeaders") and not source.startswith(("http:", "https:")):
        report.error((*path, "httpHeaders"), "cannot use HTTP headers with this source scheme")
    try:
        content.content_of(value)
    except ContentError as error:
        report.error((*path, "source"), error.message)


def _check_references(value: Object, path: Path, _version: Version, report: Report) -> None:
    for index, reference in enumerate(value.get("merge", ())):
        if not reference.get("source"):
            report.error((*path, "merge", index), "source is required")


def _check_tls(value: Object, path: Path, _version: Version, report: Report) -> None:
    for index, ca in enumerate(value.get("certificateAuthorities", ())):
        if not ca.get("source"):
            report.error((*path, "certificateAuthorities", index), "source is required")


def _check_proxy(value: Object, path: Path, _version: Version, report: Report) -> None:
    for key in ("httpProxy", "httpsProxy"):
        if key in value and not value[key].startswith(("http:", "https:")):
            report.error((*path, key), "proxies must be http(s)")
    if value.get("httpsProxy", "").startswith("http:"):
        report.warn(
            (*path, "httpsProxy"), "insecure plaintext HTTP proxy specified for HTTPS resources"
        )


def _check_disk(value: Object, path: Path, version: Version, report: Report) -> None:
    sized = [
        (index, entry["startMiB"], entry["startMiB"] + max(entry["sizeMiB"], 1))
        for index, entry in enumerate(value.get("partitions", ()))
        if entry.get("startMiB") and "sizeMiB" in entry
    ]
    used_until = 0
    for index, start, end in sorted(sized, key=lambda entry: entry[1]):
        if start < used_until:
            report.error((*path, "partitions", index), "partitions overlap")
        used_until = max(used_until, end)
    for key, problem in (
        ("number", "partition numbers collide"),
        ("label", "cannot use the same partition label twice"),
    ):
        for index in _duplicate_indexes([entry.get(key) for entry in value.get("partitions", ())]):
            if key == "number" or version >= (3, 0):
                report.error((*path, "partitions", index), problem)


def _duplicate_indexes(items: Sequence[Any]) -> Iterator[int]:
    """Yield the indexes of items that repeat an earlier item, ignoring empty values and 0."""
    seen: set[Any] = set()
    for index, item in enumerate(items):
        if item and item in seen:
            yield index
        seen.add(item)


def _check_partition(value: Object, path: Path, version: Version, report: Report) -> None:
    if value.get("shouldExist") is False and any(key in value for key in _NOT_WITH_ABSENT):
        report.error(path, "shouldExist specified false with other options also specified")
    if not value.get("number") and "label" not in value and version >= (3, 0):
        report.error(path, "a partition number >= 1 or a label must be specified")


def _check_filesystem(value: Object, path: Path, version: Version, report: Report) -> None:
    kind = value.get("format", "")
    limit = values.MAX_LABELS.get(kind, 256)
    if not kind:
        if any(value.get(key) for key in _WITH_FORMAT):
            report.error(
                (*path, "format"),
                f"format cannot be empty when {_either(_WITH_FORMAT)} is specified",
            )
    elif kind not in _FORMATS or (kind == "none" and version < (3, 3)):
        report.error((*path, "format"), f'invalid filesystem format: "{kind}"')
    elif len(value.get("label", "").encode()) > limit:
        report.error(
            (*path, "label"),
            f"filesystem labels cannot be longer than {limit} characters when using {kind}",
        )


def _either(names: Sequence[str]) -> str:
    return f"{', '.join(names[:-1])}, or {names[-1]}"


def _check_systemd(value: Object, path: Path, _version: Version, report: Report) -> None:
    """Warn about enabled units that have no `[Install]` section."""
    units = {unit.get("name"): unit.get("contents", "") for unit in value.get("units", ())}
    for index, unit in enumerate(value.get("units", ())):
        name = unit.get("name", "")
        template, _ = values.template_of(name)
        place = (*path, "units", index, "contents")
        if not unit.get("enabled"):
            continue
        if unit.get("contents"):
            if not _has_install_section(unit["contents"]):
                report.warn(
                    place,
                    f'unit "{name}" is enabled, but has no install section so enable does nothing',
                )
        elif units.get(template) and not _has_install_section(units[template]):
            report.warn(
                place, f'template unit "{template}" for "{name}" doesn\'t have Install section'
            )


def _has_install_section(text: str) -> bool:
    """Return True also for a unit with a syntax error, which is reported separately."""
    return "Install" in unit_file.settings(text) or bool(values.unit_problem(text))


_OBJECTS: Mapping[str, Callable[[Object, Path, Version, Report], None]] = {
    "Config": _check_config,
    "Disk": _check_disk,
    "File": _check_file,
    "Filesystem": _check_filesystem,
    "Luks": luks.check_rules,
    "Owner": _check_owner,
    "Partition": _check_partition,
    "Proxy": _check_proxy,
    "Reference": _check_resource,
    "References": _check_references,
    "Resource": _check_resource,
    "Storage": _check_storage,
    "Systemd": _check_systemd,
    "Tls": _check_tls,
}
