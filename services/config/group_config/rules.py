"""What a cluster's config must not contain, and what it cannot do on a running machine."""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import suppress

from services.config import writable_paths
from services.config.desired import DesiredState, Finding, Level
from services.config.group_config import store
from services.config.limits import LimitError
from services.config.notice import Notice, about_file
from services.config.predict.intent import Intent
from services.config.userdata import Kind, UserData
from services.lib.machine import identity
from services.lib.text import yamltext

DISKS = "is refused in a cluster's config, because it can erase disks"
_STORAGE = ("disks", "filesystems", "luks", "raid")
_TOP_LEVEL = ("boot_device", "disk_setup", "fs_setup")
_RESERVED = (
    store.DIRECTORY,
    store.RUNTIME_DIRECTORY,
    str(identity.WORKER_SEED),
    str(identity.MEMBER_SEED),
    "/etc/systemd/system/etcd.service.d/10-cluster.conf",
    str(identity.PATHS.directory),
)
_OWN_UNITS = "strake-cluster-"
_NOT_LIVE = {
    r"/etc/fstab": "its file systems are mounted at the next boot: a mount unit takes effect now",
    r"/(etc|run)/systemd/network/.*\.link": "it may take effect only at the next boot",
    r"/(etc|run)/systemd/network/.*\.netdev": "an existing device is changed or removed only at "
    "the next boot",
    r"/(etc|run)/systemd/(system\.conf.*|system/[a-z]+\.d/.*|system/.*-\.[a-z]+\.d/.*)": "running "
    "units get its settings only when they restart",
    r"/(etc|run)/systemd/user.*|.*/\.config/(systemd|containers/systemd)/.*": "the units of users "
    "are not reloaded or started: it takes effect at the next boot",
    r"/etc/(environment|locale\.conf|security/limits\..*)": "it takes effect for new logins",
    r"/etc/(docker|containers)/[^/]*\.(json|conf)": "running containers and daemons keep their "
    "settings until they restart",
}
"""Patterns of the paths that do not take full effect on a running machine, each with a remark."""


def disk_sections(user_data: UserData, desired: DesiredState | None) -> Iterator[Finding]:
    """Yield an error for each section that could erase a disk or prevent the boot.

    Both arguments are searched. Only `desired` includes the referenced configs, and only the text
    has what the parsers skip or reject. A section that is not in the text is reported at line 1.
    """
    if desired and desired.kernel:
        yield Finding(Level.ERROR, 1, "kernel arguments can be set only in a machine's own config")
    lines = dict(_written_sections(user_data))
    for name in ("disks", "filesystems"):
        if desired and getattr(desired, name):
            lines.setdefault(f"storage.{name}", 1)
    if desired and (desired.volumes or desired.state_volume) and "boot_device" not in lines:
        lines.setdefault("storage.luks", 1)
    if desired and desired.mirror and "boot_device" not in lines:
        lines.setdefault("storage.disks", 1)
    for name, line in lines.items():
        text = (
            f"{name} {DISKS}: set up disks in the machine's own config, and mount them with a "
            "mount unit"
        )
        yield Finding(Level.ERROR, line, text)


def _written_sections(user_data: UserData) -> Iterator[tuple[str, int]]:
    for part in (user_data, *user_data.parts):
        root = None
        if part.kind is not Kind.SCRIPT:
            with suppress(yamltext.YamlError, LimitError):  # the parser reports these
                root = yamltext.parse(part.text).root
        for entry in root.entries if isinstance(root, yamltext.Mapping) else ():
            if (name := entry.key.replace("-", "_")) in _TOP_LEVEL:
                yield name, entry.line
            elif name == "storage" and isinstance(entry.value, yamltext.Mapping):
                yield from _storage_sections(entry.value)


def _storage_sections(storage: yamltext.Mapping) -> Iterator[tuple[str, int]]:
    for entry in storage.entries:
        is_empty = isinstance(entry.value, yamltext.Sequence) and not entry.value.items
        if entry.key in _STORAGE and not is_empty:
            yield f"storage.{entry.key}", entry.line


def refusals(desired: DesiredState) -> Iterator[Notice]:
    """Yield an error for everything else that a machine could not take back."""
    if desired.script or any(script.program for script in desired.scripts):
        text = "a script cannot be a cluster's config: use a unit, or runcmd in a cloud-config"
        yield Notice(text, ("#!",), Level.ERROR)
    for link in desired.links:
        if link.hard:
            text = f"the hard link {link.path} cannot be reverted: use a symbolic link"
            yield Notice(text, (link.path,), Level.ERROR)
    intent = Intent.of(desired)
    for path in (*intent.paths, *intent.directories):
        if f"/{_OWN_UNITS}" in path or any(writable_paths.within(path, d) for d in _RESERVED):
            yield about_file(path, f"{path} is managed by fleet", level=Level.ERROR)
    for unit in desired.units:
        if unit.name.startswith(_OWN_UNITS):
            yield Notice(f"{unit.name} is managed by fleet", (unit.name,), Level.ERROR)


def remarks(desired: DesiredState) -> Iterator[Notice]:
    """Name what takes effect only later, and what cannot be undone."""
    yield from _without_effect_now(desired)
    yield from _irreversible(desired)
    if desired.hostname:
        yield Notice(
            f"every machine of the group gets the hostname {desired.hostname}", ("hostname",)
        )


def _without_effect_now(desired: DesiredState) -> Iterator[Notice]:
    for path in Intent.of(desired).paths:
        for pattern, text in _NOT_LIVE.items():
            if re.fullmatch(pattern, path):
                yield about_file(path, f"{path}: {text}", level=Level.INFO)
    for unit in desired.units:
        texts = (unit.content or "", *(drop_in.content for drop_in in unit.drop_ins))
        if any(re.search(r"(?im)^\s*ConditionFirstBoot\s*=\s*(yes|true|on|1)", t) for t in texts):
            text = f"{unit.name} does not run: ConditionFirstBoot= is false in a cluster's config"
            yield Notice(text, (unit.name,))


def _irreversible(desired: DesiredState) -> Iterator[Notice]:
    for name in dict.fromkeys(script.name for script in desired.scripts if script.commands):
        yield Notice(f"the effects of {name} cannot be undone", (name,), Level.INFO)
    deleted = [user.name for user in desired.users if not user.exists]
    for name in deleted + [group.name for group in desired.groups if not group.exists]:
        text = f"{name} is deleted, and does not come back with an earlier revision"
        yield Notice(text, (name,), Level.INFO)
