"""Converts a validated spec 3 tree to a desired state."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from services.config import desired, hostnames
from services.config.apply import core_ids
from services.config.apply.presets import FROM_IGNITION
from services.config.desired import DesiredState, Transport
from services.config.hostnames import HOSTNAME
from services.config.ignition import kernel, luks, mirrored_disk, raid, system_disk, values
from services.config.ignition.content import content_of

Object = Mapping[str, Any]

_NO_PASSWORD = "*"


def convert(tree: Object, transport: Transport) -> DesiredState:
    """Return the first-boot desired state for a config tree."""
    storage = tree.get("storage", {})
    passwd = tree.get("passwd", {})
    state_entries = luks.state_entries(tree)
    # These entries are not applied as they are written, but stand for features of this system.
    omitted = [*state_entries, *luks.state_filesystems(tree), *luks.enrolling_units(tree)]
    omitted += [
        *kernel.addon_files(tree),
        *system_disk.var_units(tree),
        *mirrored_disk.entries(tree),
    ]
    units = [_unit(u) for u in tree.get("systemd", {}).get("units", ()) if u not in omitted]
    files = [_file(file, transport) for file in storage.get("files", ()) if file not in omitted]
    hostname = _hostname(files)
    if presets := _presets(units):
        files.append(desired.File(FROM_IGNITION, presets.encode(), 0o644))
    result = DesiredState(
        first_boot_only=True,
        hostname=hostname,
        kernel=kernel.convert(tree),
        groups=tuple(_group(group) for group in passwd.get("groups", ())),
        users=tuple(_user(user) for user in passwd.get("users", ())),
        disks=tuple(convert_disk(d) for d in storage.get("disks", ()) if d not in omitted),
        arrays=tuple(raid.convert(a) for a in storage.get("raid", ()) if a not in omitted),
        mirror=mirrored_disk.devices(tree),
        volumes=tuple(
            luks.convert(entry, transport)
            for entry in storage.get("luks", ())
            if entry not in state_entries
        ),
        state_volume=luks.convert(state_entries[0], transport) if state_entries else None,
        filesystems=tuple(
            _filesystem(entry)
            for entry in storage.get("filesystems", ())
            if entry.get("format") and entry not in omitted
        ),
        directories=_directories(storage),
        files=tuple(files),
        links=tuple(_link(link) for link in storage.get("links", ())),
        units=tuple(units),
    )
    # An Ignition config does not say which system it is for. On Fedora CoreOS, `core` has the
    # ID 1000, so a config that gives that ID to another account is for Flatcar.
    return replace(result, renumber_core=core_ids.claims(result, core_ids.IMAGE_ID))


def _owner(owner: Object) -> str:
    """Return the numeric ID or the name of a user or group as a string."""
    return str(owner["id"]) if "id" in owner else str(owner.get("name", ""))


def _node(node: Object) -> dict[str, Any]:
    """Return the fields that files and directories share."""
    return {
        "path": node["path"],
        "mode": node.get("mode"),
        "user": _owner(node.get("user", {})),
        "group": _owner(node.get("group", {})),
    }


def _directories(storage: Object) -> tuple[desired.Directory, ...]:
    parents_first = sorted(
        storage.get("directories", ()), key=lambda entry: entry["path"].count("/")
    )
    return tuple(
        desired.Directory(**_node(entry), overwrite=entry.get("overwrite", False))
        for entry in parents_first
    )


def _file(file: Object, transport: Transport) -> desired.File:
    contents = file.get("contents", {})
    return desired.File(
        **_node(file),
        content=content_of(contents, transport),
        overwrite=file.get("overwrite", False),
        append=tuple(content_of(part, transport) for part in file.get("append", ())),
        keep_existing="source" not in contents,
    )


def _link(link: Object) -> desired.Link:
    return desired.Link(
        link["path"],
        link["target"],
        hard=link.get("hard", False),
        user=_owner(link.get("user", {})),
        group=_owner(link.get("group", {})),
        overwrite=link.get("overwrite", False),
    )


def _hostname(files: list[desired.File]) -> str | None:
    """Return the hostname from an inline /etc/hostname, so that it applies without a reboot.

    A name that is too long for the kernel is shortened in `files` as well.
    """
    for index, file in enumerate(files):
        if file.path == HOSTNAME and isinstance(file.content, bytes):
            written = hostnames.in_file(file.content)
            if (name := hostnames.shortened(written)) != written:
                files[index] = replace(file, content=f"{name}\n".encode())
            return name or None
    return None


def _group(group: Object) -> desired.Group:
    return desired.Group(
        group["name"],
        gid=group.get("gid"),
        password=group.get("passwordHash") or None,
        system=group.get("system", False),
        exists=group.get("shouldExist", True),
    )


def _user(user: Object) -> desired.User:
    """Convert a user. In Ignition, an empty hash disables password login."""
    password = user.get("passwordHash")
    return desired.User(
        user["name"],
        password=_NO_PASSWORD if password == "" else password,
        keys=tuple(key for key in map(str.strip, user.get("sshAuthorizedKeys", ())) if key),
        uid=user.get("uid"),
        comment=user.get("gecos") or None,
        home=user.get("homeDir") or None,
        create_home=not user.get("noCreateHome", False),
        primary_group=user.get("primaryGroup") or None,
        groups=tuple(user.get("groups", ())),
        create_user_group=not user.get("noUserGroup", False),
        shell=user.get("shell") or None,
        system=user.get("system", False),
        exists=user.get("shouldExist", True),
    )


def convert_disk(disk: Object) -> desired.Disk:
    """Convert an entry of `storage.disks`."""
    return desired.Disk(
        disk["device"],
        wipe=disk.get("wipeTable", False),
        partitions=tuple(
            desired.Partition(
                number=entry.get("number", 0),
                label=entry.get("label"),
                start=entry.get("startMiB"),
                size=entry.get("sizeMiB"),
                type_guid=entry.get("typeGuid", ""),
                guid=entry.get("guid", ""),
                replace=entry.get("wipePartitionEntry", False),
                resize=entry.get("resize", False),
                exists=entry.get("shouldExist", True),
            )
            for entry in disk.get("partitions", ())
        ),
    )


def _filesystem(filesystem: Object) -> desired.Filesystem:
    return desired.Filesystem(
        filesystem["device"],
        filesystem["format"],
        path=filesystem.get("path", ""),
        label=filesystem.get("label") or None,
        uuid=filesystem.get("uuid") or None,
        wipe=filesystem.get("wipeFilesystem", False),
        options=tuple(filesystem.get("options", ())),
        mount_options=tuple(filesystem.get("mountOptions", ())),
    )


def _unit(unit: Object) -> desired.Unit:
    return desired.Unit(
        unit["name"],
        content=unit.get("contents") or None,
        drop_ins=tuple(
            desired.DropIn(entry["name"], entry["contents"])
            for entry in unit.get("dropins", ())
            if "contents" in entry
        ),
        enabled=unit.get("enabled"),
        masked=unit.get("mask"),
    )


def _presets(units: list[desired.Unit]) -> str:
    """Return a preset file that repeats the units' `enabled` fields.

    Instances are listed after their template, as in `enable app@.service a b`.
    """
    instances: dict[tuple[str, bool], list[str]] = {}
    for unit in units:
        if unit.enabled is not None:
            template, instance = values.template_of(unit.name)
            names = instances.setdefault((template or unit.name, unit.enabled), [])
            if instance:
                names.append(instance)
    return "".join(
        f"{' '.join(['enable' if enabled else 'disable', name, *names])}\n"
        for (name, enabled), names in sorted(instances.items())
    )
