"""Units of systemd and files of its network daemon: where they lie, and what systemd is told."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace

from services.config.apply import reloads
from services.config.apply.machine import UNIT_DIRECTORIES, Machine
from services.config.apply.steps import MakeLink, Remove, Run, Step, Write
from services.config.desired import Desired, DropIn, Unit

NETWORK = (".network", ".netdev", ".link")
MASKED = "/dev/null"
BOOT_TARGETS = tuple(
    f"{name}.target" for name in "local-fs swap sysinit sockets timers paths basic default".split()
)
"""Started one by one: systemd does not look for new units behind a target that is reached."""
_FIRST_BOOT = "/run/systemd/first-boot"
"""Makes `ConditionFirstBoot=` true; with an empty /etc/machine-id, systemd writes none itself."""
_IMAGE = UNIT_DIRECTORIES[-1]
_QUADLET = re.compile(r"/etc/containers/systemd/([^/]+)\.(?:container|kube)")
_INSTALL = re.compile(r"^\s*(WantedBy|RequiredBy|UpheldBy)\s*=(.*)$", re.MULTILINE)
_WORDS = {"WantedBy": "wants", "RequiredBy": "requires", "UpheldBy": "upholds"}


@dataclass(frozen=True, slots=True)
class Placed:
    """Steps that write units and have systemd read them, and commands for when it can run them."""

    steps: tuple[Step, ...] = ()
    commands: tuple[Run, ...] = ()
    notes: tuple[str, ...] = ()


def plan(desired: Desired, machine: Machine, before: Iterable[Step], refusals: list[str]) -> Placed:
    """What the wanted units need, after the steps `before` have written files."""
    desired = replace(desired, units=tuple(_with_ssh_socket(desired.units)))
    steps: list[Step] = []
    for unit in desired.units:
        if "/" in unit.name or not unit.name:
            refusals.append(f"{unit.name!r} is no name of a unit")
        else:
            steps += _files(_unaliased(unit, desired, machine), machine)
    if desired.once and any("ConditionFirstBoot" in (unit.content or "") for unit in desired.units):
        steps.append(Write(_FIRST_BOOT, b""))
    paths = [step.path for step in (*before, *steps) if isinstance(step, Write | MakeLink | Remove)]
    services = [unit for unit in desired.units if not unit.name.endswith(NETWORK)]
    written = {path.rpartition("/")[2] for path in paths}
    generated = {
        f"{found[1]}.service" for file in desired.files if (found := _QUADLET.fullmatch(file.path))
    }
    missing = [unit for unit in services if not _is_there(unit, machine, written | generated)]
    usable = [unit for unit in services if unit not in missing]
    enablement = list(_enablement([u for u in usable if u.name not in generated], machine))
    steps += enablement
    changed = [*paths, UNIT_DIRECTORIES[0]] if enablement else paths
    steps += reloads.steps(changed)
    steps += _restarts(usable, machine, paths)
    if stopped := [unit.name for unit in usable if _is_switched_off(unit, machine)]:
        steps.append(Run(("systemctl", "--no-block", "stop", *stopped), vital=False))
    # A cloud-config says itself what is started now, and in which order.
    if desired.once and any(path.startswith(reloads.UNIT_SOURCES) for path in changed):
        steps.append(Run(("systemctl", "--no-block", "start", *BOOT_TARGETS), vital=False))
    commands = [
        Run(("systemctl", unit.command, unit.name), vital=False) for unit in usable if unit.command
    ]
    notes = [f"{unit.name} is no unit of this system" for unit in missing if _is_missed(unit)]
    return Placed(tuple(steps), tuple(commands), tuple(dict.fromkeys(notes)))


def _with_ssh_socket(units: Iterable[Unit]) -> Iterator[Unit]:
    """sshd.socket is only an alias here: who masks or replaces it wants port 22 closed."""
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


def _unaliased(unit: Unit, desired: Desired, machine: Machine) -> Unit:
    """An alias gets a file of its own where the unit behind it is masked.

    On CoreOS etcd.service and etcd2.service were two programs, and one was masked to run the other.
    """
    path = f"{_IMAGE}/{unit.name}"
    found = machine.node(path)
    if found is None or found.kind != "link" or not (unit.command or unit.enabled) or unit.content:
        return unit
    target = machine.target(path)
    if not any(other.masked and other.name == target for other in desired.units):
        return unit
    return replace(unit, content=machine.content(f"{_IMAGE}/{target}").decode())


def _is_switched_off(unit: Unit, machine: Machine) -> bool:
    """Whether it may run already, and shall not."""
    if "@." in unit.name:
        return False
    return not _was_masked(unit, machine) if unit.masked else unit.enabled is False


def _is_missed(unit: Unit) -> bool:
    """Whether its absence matters. What locksmithd did is a part of updates here."""
    unwanted = unit.masked or unit.enabled is False or unit.command == "stop"
    return not unwanted and unit.name != "locksmithd.service"


def _path(unit: Unit) -> str:
    kind = "network" if unit.name.endswith(NETWORK) else "system"
    return f"{'/run' if unit.runtime else '/etc'}/systemd/{kind}/{unit.name}"


def _was_masked(unit: Unit, machine: Machine) -> bool:
    path = _path(unit)
    found = machine.node(path)
    return found is not None and found.kind == "link" and machine.target(path) == MASKED


def _files(unit: Unit, machine: Machine) -> Iterator[Step]:
    path = _path(unit)
    if unit.masked:
        if not _was_masked(unit, machine):
            yield MakeLink(path, MASKED)
        return
    if unit.content is not None:
        yield from _written(path, unit.content, machine)
    elif unit.masked is False and _was_masked(unit, machine):
        yield Remove(path)
    for item in unit.drop_ins:
        yield from _written(f"{path}.d/{item.name}", item.content, machine)


def _written(path: str, text: str, machine: Machine) -> Iterator[Step]:
    found = machine.node(path)
    content = text.encode()
    if found is None or found.kind != "file" or machine.content(path) != content:
        yield Write(path, content, 0o644)


def _is_there(unit: Unit, machine: Machine, written: set[str]) -> bool:
    """Whether systemd will know a unit; `name@x.service` is an instance of `name@.service`."""
    template = re.sub(r"@.*\.", "@.", unit.name)
    return any(
        name in written or machine.node(f"{directory}/{name}") is not None
        for name in {unit.name, template}
        for directory in UNIT_DIRECTORIES
    )


def _enablement(units: Sequence[Unit], machine: Machine) -> Iterator[Step]:
    """One call for all that have to be enabled and are not yet, one for the disabled ones."""
    enabled = [unit for unit in units if unit.enabled and not unit.masked and _has_instance(unit)]
    for runtime in (False, True):
        names = [u.name for u in enabled if u.runtime is runtime and not _is_enabled(u, machine)]
        if names:
            flags = ("--runtime",) if runtime else ()
            yield Run(
                ("systemctl", "--no-reload", "--quiet", *flags, "enable", *names), vital=False
            )
    if names := [unit.name for unit in units if unit.enabled is False and not unit.masked]:
        yield Run(("systemctl", "--no-reload", "--quiet", "disable", *names), vital=False)


def _has_instance(unit: Unit) -> bool:
    """systemctl refuses to enable a bare template; Ignition passes over it."""
    return "@." not in unit.name or "DefaultInstance" in (unit.content or "")


def _is_enabled(unit: Unit, machine: Machine) -> bool:
    """Whether all links are there that `[Install]` asks for; else systemd is asked."""
    wanted = _INSTALL.findall(unit.content or "")
    base = "/run/systemd/system" if unit.runtime else "/etc/systemd/system"
    links = [
        f"{base}/{t}.{_WORDS[key]}/{unit.name}" for key, names in wanted for t in names.split()
    ]
    return bool(links) and all(machine.node(link) is not None for link in links)


def _restarts(units: Sequence[Unit], machine: Machine, paths: Sequence[str]) -> Iterator[Step]:
    """Units of the image that may run already, and have got new settings."""
    paths = [path for path in paths if path.startswith(UNIT_DIRECTORIES)]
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
        yield Run(("systemctl", "--no-block", "try-restart", *names), vital=False)
