"""What has to be done on this machine for a desired state. Pure: it asks, and writes nothing.

The order is upstream's: name, groups, users, keys, disks, files, settings, units, and commands at
the end. What is so already makes no step, so that a configuration can be applied at each start.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field, replace

from services.config.apply import accounts, disks, units
from services.config.apply.accounts import EVERY_BOOT, FIRST_BOOT, KeyStore
from services.config.apply.machine import Machine, Node
from services.config.apply.steps import (
    MakeDirectory,
    MakeLink,
    Owner,
    Remove,
    Run,
    SetHostname,
    Step,
    Write,
)
from services.config.desired import Desired, Directory, File, Link, Remote, Settings
from services.config.writable_paths import LINKS, real, within

HOSTNAME = "/etc/hostname"
SCRIPT = "/run/strake/config/script"
_RUN_SCRIPT = (
    *("systemd-run", "--quiet", "--unit=user-script", "--property=ExitType=cgroup"),
    *("--property=Wants=systemd-resolved.service", "--property=After=systemd-resolved.service"),
    *("--uid=root", SCRIPT),
)
_DEFAULTS = (
    HOSTNAME,
    "/etc/containers/containers.conf",
    "/etc/containers/storage.conf",
    "/etc/environment",
    "/etc/fstab",
    "/etc/nsswitch.conf",
    "/etc/sudoers.d/core",
    *(f"/etc/systemd/{name}.conf" for name in ("journald", "logind", "resolved", "timesyncd")),
)
"""Files that are here before any configuration, while configurations for CoreOS's heirs expect to
create them: they need no `overwrite`."""


@dataclass(frozen=True, slots=True)
class Plan:
    """`steps` are taken before the machine goes on to start, `commands` when it can run units."""

    steps: tuple[Step, ...] = ()
    commands: tuple[Run, ...] = ()
    refusals: tuple[str, ...] = ()
    """What this machine cannot do. Of a state that is applied once, nothing is done then."""
    notes: tuple[str, ...] = field(default=())
    """What its owner should know: a name of a service that is not here, for example."""


def plan(desired: Desired, machine: Machine, keys: KeyStore | None = None) -> Plan:
    """Compare a state, all of its content at hand, with a machine."""
    refusals: list[str] = []
    steps: list[Step] = []
    if desired.hostname and not _is(machine, HOSTNAME, f"{desired.hostname}\n".encode()):
        steps.append(SetHostname(desired.hostname))
    keys = keys or (FIRST_BOOT if desired.once else EVERY_BOOT)
    steps += accounts.steps(desired, machine, refusals, keys)
    prepared = disks.plan(desired, machine, refusals)
    steps += prepared.before
    mounts = [real(one.path) for one in desired.filesystems if one.path]
    for directory in desired.directories:
        steps += _directory(directory, machine, refusals)
    for file in _files(desired, machine):
        if any(within(real(file.path), mount) for mount in mounts):
            steps.append(_unmounted_file(file))
        else:
            steps += _file(file, machine, refusals)
    for link in desired.links:
        steps += _link(link, machine, refusals)
    steps += prepared.after
    placed = units.plan(desired, machine, steps, refusals)
    commands = list(placed.commands)
    if desired.script is not None:
        steps.append(Write(SCRIPT, desired.script.encode(), 0o700))
        commands += (Run(("systemctl", "reset-failed", "user-script.*")), Run(_RUN_SCRIPT))
    return Plan(
        (*steps, *placed.steps), tuple(commands), tuple(dict.fromkeys(refusals)), placed.notes
    )


def _is(machine: Machine, path: str, content: bytes) -> bool:
    found = machine.node(path)
    return found is not None and found.kind == "file" and machine.content(path) == content


def _refused(
    item: File | Directory | Link, machine: Machine, found: Node | None, refusals: list[str]
) -> bool:
    """Whether something can't be at a path; says why."""
    if machine.fixed(item.path):
        reason = "is on the read-only system: use /etc, /opt, /usr/local or /var"
    elif found is not None and found.kind == "directory" and not isinstance(item, Directory):
        reason = "is a directory"
    else:
        return False
    refusals.append(f"{item.path} {reason}")
    return True


def _file(item: File, machine: Machine, refusals: list[str]) -> Iterator[Step]:
    found = machine.node(item.path)
    if _refused(item, machine, found, refusals):
        return
    present = machine.content(item.path) if found and found.kind == "file" else b""
    content = (present if item.keep else _bytes(item.content)) + b"".join(map(_bytes, item.append))
    if found and found.kind == "file" and present == content and _fits(item, found, machine):
        return
    if found and not (item.overwrite or item.keep or item.path in _DEFAULTS) and present != content:
        refusals.append(f"{item.path} exists, and its configuration has no `overwrite`")
        return
    yield Write(item.path, content, item.mode, Owner(item.user, item.group))


def _unmounted_file(item: File) -> Write:
    """What is in its place shows only when the step is taken."""
    content = b"".join(map(_bytes, item.append if item.keep else (item.content, *item.append)))
    exclusive = not (item.overwrite or item.keep)
    return Write(item.path, content, item.mode, Owner(item.user, item.group), item.keep, exclusive)


def _bytes(content: bytes | Remote) -> bytes:
    if isinstance(content, Remote):
        raise TypeError(f"{content.url} was not fetched")
    return content


def _fits(item: File | Directory, found: Node, machine: Machine) -> bool:
    """Whether mode and owner are as wanted."""
    return (
        item.mode in (None, found.mode)
        and (not item.user or _number(item.user, machine.user) == found.uid)
        and (not item.group or _number(item.group, machine.group) == found.gid)
    )


def _number(name: str, ask: Callable[[str], int | None]) -> int | None:
    return int(name) if name.isdigit() else ask(name)


def _directory(item: Directory, machine: Machine, refusals: list[str]) -> Iterator[Step]:
    if item.path in LINKS:
        item = replace(item, path=LINKS[item.path])
    found = machine.node(item.path)
    if _refused(item, machine, found, refusals):
        return
    if found and found.kind == "directory":
        if not _fits(item, found, machine):
            yield MakeDirectory(item.path, item.mode, Owner(item.user, item.group))
        return
    if found and not item.overwrite:
        refusals.append(f"{item.path} exists and is no directory")
        return
    if found:
        yield Remove(item.path)
    yield MakeDirectory(item.path, item.mode, Owner(item.user, item.group))


def _link(item: Link, machine: Machine, refusals: list[str]) -> Iterator[Step]:
    found = machine.node(item.path)
    if _refused(item, machine, found, refusals):
        return
    if (
        found
        and found.kind == "link"
        and not item.hard
        and machine.target(item.path) == item.target
    ):
        return
    if found and not item.overwrite:
        refusals.append(f"{item.path} exists, and its configuration has no `overwrite`")
        return
    yield MakeLink(item.path, item.target, item.hard, Owner(item.user, item.group))


def _files(desired: Desired, machine: Machine) -> Iterable[File]:
    """Each path once, as it shall be in the end: settings go into files that are written, too."""
    files: dict[str, File] = {}
    for file in desired.files:
        earlier = files.get(file.path) if file.keep else None
        files[file.path] = (
            replace(earlier, append=earlier.append + file.append) if earlier else file
        )
    for item in desired.settings:
        if item.path not in files:
            source = next((path for path in (item.path, item.base) if _is_file(machine, path)), "")
            files[item.path] = File(item.path, machine.content(source) if source else b"")
        file = files[item.path]
        files[item.path] = replace(file, content=_with_settings(_bytes(file.content), item))
    return files.values()


def _with_settings(content: bytes, settings: Settings) -> bytes:
    lines = content.decode("utf-8", "surrogateescape").splitlines()
    for key, value in settings.values:
        places = [n for n, line in enumerate(lines) if line.partition("=")[0].strip() == key]
        for extra in reversed(places[1:]):
            del lines[extra]
        at = places[0] if places else len(lines)
        lines[at : at + 1] = [f"{key}={value}"]
    return "".join(f"{line}\n" for line in lines).encode("utf-8", "surrogateescape")


def _is_file(machine: Machine, path: str) -> bool:
    found = machine.node(path) if path else None
    return found is not None and found.kind == "file"
