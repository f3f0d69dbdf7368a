"""Plans systemd units and networkd files, and the systemctl commands that activate them.

The steps write the files, enable and disable units, and reload systemd. A config's own unit
commands, such as `command: start`, are returned separately, because they run last.

For example, a Butane config has app.service with `enabled: true`. The plan writes
/etc/systemd/system/app.service, enables it, reloads systemd, and starts the boot's targets again,
which starts app.service. A cloud-config starts a unit only through its `command`.

`desired.first_boot_only` tells the two apart: it is True for an Ignition or Butane config, and
False for a cloud-config. A unit's `enabled` and `masked` are None if the config does not set them.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace

from services.config.apply import presets, quadlets, reloads
from services.config.apply.steps import MakeLink, Remove, Run, Step, Write
from services.config.desired import DesiredState, DropIn, File, Unit
from services.config.machine import UNIT_DIRECTORIES, MachineView
from services.lib.systemd import systemctl

NETWORK = (".network", ".netdev", ".link")
MASKED = "/dev/null"
MISSPELLED = {
    "locksmith.service": "locksmithd.service",
    "update_engine.service": "update-engine.service",
}
"""Common wrong names of units, each with the right name.

A config that masks locksmith.service wants no automatic reboots. If the name were taken literally,
locksmithd.service would still run and reboot the machine.
"""
BOOT_TARGETS = tuple(
    f"{name}.target"
    for name in "local-fs swap sysinit sockets timers paths basic remote-fs default".split()
)
"""Each target is started explicitly, because systemd does not pull in new dependencies of a target
that it has already reached.
"""
_FIRST_BOOT = "/run/systemd/first-boot"
"""The file that makes `ConditionFirstBoot=` true.

systemd does not create it on a machine that boots with an empty /etc/machine-id. So the plan does,
if one of an Ignition config's units has that condition.
"""
_IMAGE = UNIT_DIRECTORIES[-1]
"""The directory of the units that the read-only image ships."""
_INSTALL = re.compile(r"^\s*(WantedBy|RequiredBy|UpheldBy)\s*=(.*)$", re.MULTILINE)
_DEPENDENCY_SUFFIXES = {"WantedBy": "wants", "RequiredBy": "requires", "UpheldBy": "upholds"}


@dataclass(frozen=True, slots=True)
class UnitPlan:
    """Steps that install and reload units, and commands to run once units can be started."""

    steps: tuple[Step, ...] = ()
    commands: tuple[Run, ...] = ()
    notes: tuple[str, ...] = ()


def plan(
    desired: DesiredState, machine: MachineView, before: Iterable[Step], refusals: list[str]
) -> UnitPlan:
    """Plan the units. `before` are the earlier steps, which may also write unit files.

    Invalid unit names are appended to `refusals`.
    """
    before = tuple(before)
    desired = replace(desired, units=tuple(_with_ssh_socket(map(_corrected, desired.units))))
    steps = list(_all_files(desired, machine, refusals))
    paths = [step.path for step in (*before, *steps) if isinstance(step, Write | MakeLink | Remove)]
    services = _services(desired, (*before, *steps), machine)
    # Quadlet generates these units, and systemctl cannot enable them.
    generated = {_quadlet_unit(file) for file in desired.files}
    provided = generated | _unit_names(paths)
    existing = {unit.name for unit in services if _will_exist(unit, machine, provided)}
    usable = [unit for unit in services if unit.name in existing]
    absent = [unit for unit in services if unit.name not in existing and _is_wanted(unit)]
    enablement = list(_enablement([u for u in usable if u.name not in generated], machine))
    steps += (*enablement, *_user_presets(before, machine))
    # Enabling a unit changes links in the unit directory, which needs a reload too.
    changed = [*paths, UNIT_DIRECTORIES[0]] if enablement else paths
    if _adds_extension(before):
        # A system extension may contain the units that seem absent. So they are enabled once it is
        # merged, get their commands, and are not reported as missing.
        steps += _reloads_with_enablement(changed, absent, machine)
        usable = [unit for unit in services if unit.name in existing or _is_wanted(unit)]
        absent = []
    else:
        steps += reloads.steps(changed)
    steps += _restarts(usable, machine, paths)
    steps += _stops_and_starts(desired, usable, changed, machine)
    notes = [f"{unit.name} does not exist on this system" for unit in absent]
    return UnitPlan(tuple(steps), _commands(usable), tuple(dict.fromkeys(notes)))


def _all_files(desired: DesiredState, machine: MachineView, refusals: list[str]) -> Iterator[Step]:
    for unit in desired.units:
        if "/" in unit.name or not unit.name:
            refusals.append(f"{unit.name!r} is not a valid unit name")
        else:
            yield from _files(_unaliased(unit, desired, machine), machine)
    asks_for_first_boot = any("ConditionFirstBoot" in (u.content or "") for u in desired.units)
    if desired.first_boot_only and asks_for_first_boot:
        yield Write(_FIRST_BOOT, b"")


def _services(desired: DesiredState, steps: Sequence[Step], machine: MachineView) -> list[Unit]:
    """Return the config's systemd units, and those that only its presets enable or disable."""
    services = [unit for unit in desired.units if not unit.name.endswith(NETWORK)]
    decided = {unit.name for unit in services if unit.enabled is not None or unit.masked}
    selected = presets.selection("system", steps, machine)
    return services + [Unit(n, enabled=on) for n, on in selected.items() if n not in decided]


def _unit_names(paths: Iterable[str]) -> set[str]:
    """Return the names of the unit files among `paths`, except for those inside an extension."""
    return {
        path.rpartition("/")[2]
        for path in paths
        if "/systemd/system/" in path and not path.startswith(reloads.EXTENSION_DIRECTORIES)
    }


def _reloads_with_enablement(
    changed: Sequence[str], units: Iterable[Unit], machine: MachineView
) -> Iterator[Step]:
    """Yield the reloads for the changed files, and enable or disable `units` after a merge.

    The units of an extension appear when it is merged, and can be enabled only then.
    """
    for step in reloads.steps(changed):
        yield step
        if step == reloads.MERGE_EXTENSIONS:
            for unit in units:
                yield from _enablement([unit], machine)


def _stops_and_starts(
    desired: DesiredState, units: Iterable[Unit], changed: Iterable[str], machine: MachineView
) -> Iterator[Run]:
    if stopped := [unit.name for unit in units if _should_stop(unit, machine)]:
        yield Run(systemctl.command("--no-block", "stop", *stopped), critical=False)
    # A cloud-config starts units only through explicit commands, in its own order.
    if desired.first_boot_only and any(path.startswith(reloads.UNIT_SOURCES) for path in changed):
        yield Run(systemctl.command("--no-block", "start", *BOOT_TARGETS), critical=False)


def _commands(units: Iterable[Unit]) -> tuple[Run, ...]:
    return tuple(
        Run(systemctl.command(unit.command, unit.name), critical=False)
        for unit in units
        if unit.command
    )


def _corrected(unit: Unit) -> Unit:
    """Correct a name in `MISSPELLED`, if the config only turns that unit off."""
    if unit.name not in MISSPELLED or _is_wanted(unit):
        return unit
    return replace(unit, name=MISSPELLED[unit.name])


def _with_ssh_socket(units: Iterable[Unit]) -> Iterator[Unit]:
    """Yield the units, and also mask ssh.socket if the config masks or replaces sshd.socket.

    Configs for CoreOS call the SSH socket sshd.socket. Here, that is only an alias of ssh.socket,
    which would go on listening on port 22. If the config has its own sshd.socket, say for port
    2222, a drop-in for sockets.target starts that socket.
    """
    for unit in units:
        if unit.name == "sshd.socket" and (unit.masked or unit.content):
            yield Unit("ssh.socket", masked=True, runtime=unit.runtime)
            yield unit
            if not unit.masked:
                wants = DropIn("sshd.conf", "[Unit]\nWants=sshd.socket\n")
                yield Unit(
                    "sockets.target", drop_ins=(wants,), runtime=unit.runtime, command="start"
                )
        else:
            yield unit


def _unaliased(unit: Unit, desired: DesiredState, machine: MachineView) -> Unit:
    """Give an alias its own unit file if the config masks the unit that the alias points to.

    On CoreOS, etcd.service and etcd2.service were different programs, and configs mask one to run
    the other. In this image, one name is a symlink to the other, so the mask would disable both.
    The unit that is meant to run therefore gets a copy of the image's unit file.
    """
    path = f"{_IMAGE}/{unit.name}"
    node = machine.node(path)
    is_alias = node is not None and node.kind == "link"
    is_meant_to_run = unit.command or unit.enabled
    if not (is_alias and is_meant_to_run) or unit.content:
        return unit
    target = machine.readlink(path)
    if not any(other.masked and other.name == target for other in desired.units):
        return unit
    return replace(unit, content=machine.content(f"{_IMAGE}/{target}").decode())


def _should_stop(unit: Unit, machine: MachineView) -> bool:
    """Return whether the config disables or newly masks a unit, which may already be running."""
    if "@." in unit.name:  # A template, such as app@.service, cannot run itself.
        return False
    if unit.masked:
        return not _was_masked(unit, machine)
    return unit.enabled is False


def _is_wanted(unit: Unit) -> bool:
    """Return False if the config only turns the unit off."""
    return not (unit.masked or unit.enabled is False or unit.command == "stop")


def _quadlet_unit(file: File) -> str:
    """Return the unit that Quadlet generates from a file: app.service for app.container."""
    is_quadlet = file.path.startswith(quadlets.DIRECTORIES)
    content = file.content if is_quadlet and isinstance(file.content, bytes) else b""
    return quadlets.unit_name(file.path, content.decode(errors="replace"))


def _adds_extension(steps: Sequence[Step]) -> bool:
    """Return whether a step installs an extension. A link to /dev/null disables one."""
    return any(
        step.path.startswith(reloads.EXTENSION_DIRECTORIES)
        for step in steps
        if isinstance(step, Write) or (isinstance(step, MakeLink) and step.target != MASKED)
    )


def _user_presets(steps: Sequence[Step], machine: MachineView) -> Iterator[Run]:
    """Enable or disable units for all users, as the config's user presets say."""
    selected = presets.selection("user", steps, machine)
    for verb, wanted in (("enable", True), ("disable", False)):
        if names := [name for name, on in selected.items() if on is wanted]:
            yield Run(systemctl.command("--global", "--quiet", verb, *names), critical=False)


def own_files(unit: Unit) -> Iterator[str]:
    """Yield the paths of the unit file and the drop-ins that a config gives for a unit."""
    if not unit.masked:
        yield from [_path(unit)] if unit.content is not None else []
        yield from (f"{_path(unit)}.d/{item.name}" for item in unit.drop_ins)


def _path(unit: Unit) -> str:
    kind = "network" if unit.name.endswith(NETWORK) else "system"
    return f"{'/run' if unit.runtime else '/etc'}/systemd/{kind}/{unit.name}"


def _was_masked(unit: Unit, machine: MachineView) -> bool:
    path = _path(unit)
    node = machine.node(path)
    return node is not None and node.kind == "link" and machine.readlink(path) == MASKED


def _files(unit: Unit, machine: MachineView) -> Iterator[Step]:
    path = _path(unit)
    if unit.masked:
        if not _was_masked(unit, machine):
            yield MakeLink(path, MASKED)
        return
    if unit.content is not None:
        yield from _write_if_changed(path, unit.content, machine)
    elif unit.masked is False and _was_masked(unit, machine):
        yield Remove(path)
    for item in unit.drop_ins:
        yield from _write_if_changed(f"{path}.d/{item.name}", item.content, machine)


def _write_if_changed(path: str, text: str, machine: MachineView) -> Iterator[Step]:
    node = machine.node(path)
    content = text.encode()
    if node is None or node.kind != "file" or machine.content(path) != content:
        yield Write(path, content, 0o644)


def _will_exist(unit: Unit, machine: MachineView, written: set[str]) -> bool:
    """Return whether a unit, or the template of an instance, will exist after the plan has run."""
    template = re.sub(r"@.*\.", "@.", unit.name)
    return any(
        name in written or machine.node(f"{directory}/{name}") is not None
        for name in {unit.name, template}
        for directory in UNIT_DIRECTORIES
    )


def _enablement(units: Sequence[Unit], machine: MachineView) -> Iterator[Step]:
    """Yield batched `systemctl enable` and `systemctl disable` commands."""
    enabled = [unit for unit in units if unit.enabled and not unit.masked and _has_instance(unit)]
    for runtime in (False, True):
        names = [u.name for u in enabled if u.runtime is runtime and not _is_enabled(u, machine)]
        if names:
            flags = ("--runtime",) if runtime else ()
            yield Run(
                systemctl.command("--no-reload", "--quiet", *flags, "enable", *names),
                critical=False,
            )
    if names := [unit.name for unit in units if unit.enabled is False and not unit.masked]:
        yield Run(systemctl.command("--no-reload", "--quiet", "disable", *names), critical=False)


def _has_instance(unit: Unit) -> bool:
    """Return False for a bare template, which systemctl cannot enable and Ignition skips."""
    return "@." not in unit.name or "DefaultInstance" in (unit.content or "")


def _is_enabled(unit: Unit, machine: MachineView) -> bool:
    """Return whether all symlinks of the unit's `[Install]` section exist. False if unknown."""
    dependencies = _INSTALL.findall(unit.content or "")
    base = "/run/systemd/system" if unit.runtime else "/etc/systemd/system"
    links = [
        f"{base}/{target}.{_DEPENDENCY_SUFFIXES[key]}/{unit.name}"
        for key, names in dependencies
        for target in names.split()
    ]
    return bool(links) and all(machine.node(link) is not None for link in links)


def _restarts(units: Sequence[Unit], machine: MachineView, paths: Sequence[str]) -> Iterator[Step]:
    """Restart the image's units whose unit file or drop-ins have changed, if they are running.

    Templates and targets are left out. So is a unit that the config masks or gives a `command`,
    since the config has said what is to happen to that unit.
    """
    paths = [path for path in paths if path.startswith(UNIT_DIRECTORIES)]
    # Both …/app.service and …/app.service.d/10-limits.conf give app.service.
    changed = {re.sub(r"\.d/[^/]*$", "", path).rpartition("/")[2] for path in paths}
    commanded = {unit.name for unit in units if unit.command or unit.masked}
    names = [
        name
        for name in sorted(changed - commanded)
        if "@." not in name
        and not name.endswith(".target")
        and machine.node(f"{_IMAGE}/{name}") is not None
    ]
    if names:
        yield Run(systemctl.command("--no-block", "try-restart", *names), critical=False)
