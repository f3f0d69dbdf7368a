"""Finds units that do not exist, that systemd does not load, or that nothing starts."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator
from dataclasses import dataclass

from services.config import spelling
from services.config.apply import presets, quadlets
from services.config.apply.units import MISSPELLED
from services.config.desired import Level
from services.config.notice import Notice, about_file, did_you_mean, misspelling_of
from services.config.predict import directives, enable
from services.config.predict.setup import ProvisionedMachine
from services.config.predict.unit_files import TYPES, UnitFiles, is_valid_name
from services.lib.systemd import unit_file

_PATH = re.compile(rf"/(?:etc|run)/systemd/system/([^/]+\.(?:{'|'.join(TYPES)}))(\.d/[^/]+\.conf)?")
_REQUIRED = ("Requires", "Requisite", "BindsTo")
_OPTIONAL = ("After", "Before", "OnFailure", "PartOf", "Wants")
_SETTINGS_ONLY = frozenset({"ignition-delete-config.service"})
"""Units that do not exist, but whose mask is a setting."""
_QUADLET_REFERENCES = {
    "Image": r"^([\w.-]+\.(?:build|image))$",
    "Mount": r"\b(?:source|src)=(\w[\w.-]*\.(?:image|volume))(?:,|$)",
    "Network": r"^([\w.-]+\.(?:container|network))(?::|$)",
    "Pod": r"^([\w.-]+\.pod)$",
    "Volume": r"^(\w[\w.-]*\.volume):",
}
_ALTERNATIVES = {
    "NetworkManager": "systemd-networkd manages the network",
    "chrony": "systemd-timesyncd sets the time",
    "chronyd": "systemd-timesyncd sets the time",
    "cockpit": "it comes with the cockpit extension",
    "containerd": "it comes with the docker extension, and with kubernetes",
    "cron": "use a timer unit",
    "crond": "use a timer unit",
    "firewalld": "use iptables-restore.service",
    "ip6tables": "use ip6tables-restore.service, which reads /var/lib/ip6tables/rules-save",
    "iptables": "use iptables-restore.service, which reads /var/lib/iptables/rules-save",
    "iscsi": "open-iscsi.service of the metal flavor logs in at boot",
    "ntpd": "systemd-timesyncd sets the time",
    "rpm-ostreed": "there is no package manager",
    "rsyncd": "use rsync.service",
}


@dataclass(frozen=True, slots=True)
class OwnFile:
    """A unit file or drop-in that the config wrote."""

    path: str
    unit: str
    is_drop_in: bool
    entries: tuple[unit_file.UnitFileLine, ...]

    def notice(self, text: str, detail: str = "", level: Level = Level.WARNING) -> Notice:
        """Return a notice at the line that contains `detail`."""
        return about_file(self.path, text, detail, level)


def own_files(setup: ProvisionedMachine) -> Iterator[OwnFile]:
    """Yield the config's unit files and drop-ins for the system manager."""
    for path, text in setup.texts.items():
        if (match := _PATH.fullmatch(path)) and text:
            entries = tuple(unit_file.entries(text.removeprefix("\ufeff")))
            yield OwnFile(path, match[1], bool(match[2]), entries)


def check(setup: ProvisionedMachine) -> Iterator[Notice]:
    """Yield the problems of the config's units, apart from their commands and mounts."""
    own = list(own_files(setup))
    yield from _missing(setup, own)
    yield from _stopped_but_missing(setup)
    known = directives.by_section(setup.machine) if own else {}
    for file in own:
        yield from _syntax(file, known)
        yield from _dependencies(file, setup)
        if not file.is_drop_in:
            yield from _activation(file, setup)
    yield from _static(setup)
    for path, text in setup.texts.items():
        yield from _quadlet(path, text)
        yield from _quadlet_references(path, text, setup)
        yield from _preset(path, text, setup)


def _is_absent(name: str, setup: ProvisionedMachine) -> bool:
    # A specifier such as %i, or the prefix of a shared drop-in such as user-.slice.d.
    is_pattern = "%" in name or re.search(r"-\.\w+$", name)
    return not (is_pattern or setup.units.exists(name) or setup.extension_may_have(name))


def _suggestion(name: str, units: UnitFiles) -> str:
    """Return an existing unit of which `name` may be a misspelling."""
    stem, _, kind = name.rpartition(".")
    names = units.names
    if kind not in TYPES:
        return spelling.closest(name, names)
    stems = [other.removesuffix(f".{kind}") for other in names if other.endswith(f".{kind}")]
    close = misspelling_of(stem, stems)
    return f"{close}.{kind}" if close else ""


def _missing(setup: ProvisionedMachine, own: list[OwnFile]) -> Iterator[Notice]:
    intent = setup.intent
    configured = [file.unit for file in own if file.is_drop_in]
    for name in dict.fromkeys((*intent.enabled, *intent.started, *configured)):
        if _is_absent(name, setup) and name not in intent.stopped:
            advice = did_you_mean(_suggestion(name, setup.units))
            if alternative := _ALTERNATIVES.get(name.rpartition(".")[0]):
                advice = f": {alternative}"
            yield Notice(f"{name} does not exist on this system{advice}", (name,))


def _stopped_but_missing(setup: ProvisionedMachine) -> Iterator[Notice]:
    for name in setup.intent.stopped:
        if name in MISSPELLED:
            yield Notice(
                f"{name} does not exist on this system: read as {MISSPELLED[name]}", (name,)
            )
            continue
        if _can_be_turned_off(name, setup):
            continue
        suggestion = _suggestion(name, setup.units)
        text = f"{name} does not exist on this system, so turning it off has no effect"
        level = Level.WARNING if suggestion else Level.INFO
        yield Notice(text + did_you_mean(suggestion), (name,), level)


def _can_be_turned_off(name: str, setup: ProvisionedMachine) -> bool:
    """Return whether the unit may exist. The link to /dev/null that masks it does not count."""
    machine = setup.machine
    paths = (f"{directory}/{name}" for directory in setup.units.directories)
    has_file = any(machine.resolve(p) != "/dev/null" and machine.node(p) for p in paths)
    if has_file or "@" in name or name in _SETTINGS_ONLY or setup.extension_may_have(name):
        return True
    return bool(setup.units.is_generated(name) or machine.node(f"/usr/lib/systemd/system/{name}"))


def _syntax(file: OwnFile, known: dict[str, set[str]]) -> Iterator[Notice]:
    """Yield the lines that systemd ignores. `known` has the keys of each section, if any."""
    if not known:
        return
    own_section = file.unit.rpartition(".")[2].capitalize()
    sections = dict.fromkeys(("Unit", "Install", own_section))
    for entry in file.entries:
        ignored = f"{file.unit}: systemd ignores"
        if entry.section.startswith("X-") or entry.key.startswith("X-"):
            continue
        if entry.kind is unit_file.Kind.SECTION and entry.section not in sections:
            advice = did_you_mean(spelling.closest(entry.section, sections))
            yield file.notice(f"{ignored} the section {entry.line}{advice}", entry.section)
        elif not entry.section:
            yield file.notice(
                f"{ignored} the lines before the first section, such as [{own_section}]"
            )
        elif entry.kind is unit_file.Kind.BAD_ASSIGNMENT:
            text = f'{ignored} a line without "=": end the line before it with a backslash'
            yield file.notice(text, entry.line)
        elif (
            entry.key
            and entry.section in sections
            and entry.key not in known.get(entry.section, ())
        ):
            text = f"{ignored} {_unknown_setting(entry, sections, known)}"
            yield file.notice(text, entry.key)


def _unknown_setting(
    entry: unit_file.UnitFileLine, sections: Collection[str], known: dict[str, set[str]]
) -> str:
    """Describe a setting that its section does not have, with advice."""
    if not re.fullmatch(r"\w+", entry.key):
        return "a stray line: end the line before it with a backslash"
    if homes := [section for section in sections if entry.key in known.get(section, ())]:
        return f"{entry.key}= in [{entry.section}]: it belongs in [{homes[0]}]"
    advice = did_you_mean(spelling.closest(entry.key, known.get(entry.section, ())))
    return f"the unknown setting {entry.key}={advice}"


def _dependencies(file: OwnFile, setup: ProvisionedMachine) -> Iterator[Notice]:
    for entry in file.entries:
        is_install = entry.section == "Install" and entry.key in enable.DEPENDENCIES
        is_dependency = entry.section == "Unit" and entry.key in (*_REQUIRED, *_OPTIONAL)
        if not (is_install or is_dependency):
            continue
        for name in entry.value.split():
            if entry.key in _REQUIRED and setup.units.is_masked(name):
                yield file.notice(
                    f"{file.unit} cannot start: it needs {name}, which is masked", name
                )
            if _is_absent(name, setup):
                yield from _absent_dependency(file, entry, name, setup.units)


def _absent_dependency(
    file: OwnFile, entry: unit_file.UnitFileLine, name: str, units: UnitFiles
) -> Iterator[Notice]:
    is_install = entry.section == "Install"
    suggestion = _suggestion(name, units)
    advice = did_you_mean(suggestion)
    if not is_valid_name(name):
        if not is_install:  # In [Install], such a name makes `enable` fail, which is reported.
            text = f"{file.unit}: systemd ignores {entry.key}={name}, which is no unit name"
            yield file.notice(text + advice, name)
    elif entry.key in _REQUIRED:
        text = f"{file.unit} cannot start: it needs {name}, which does not exist"
        yield file.notice(text + advice, name)
    elif suggestion or is_install:
        text = f"{file.unit}: {entry.key}={name} has no effect, as that unit does not exist"
        yield file.notice(text + advice, name)


def _activation(file: OwnFile, setup: ProvisionedMachine) -> Iterator[Notice]:
    """Yield the reasons why a unit with its own unit file does not run anything."""
    yield from _start_commands(file, setup.units)
    yield from _activated_unit(file, setup)
    yield from _never_started(file, setup)


def _start_commands(file: OwnFile, units: UnitFiles) -> Iterator[Notice]:
    name = file.unit
    kind = name.rpartition(".")[2]
    if kind == "service" and not any(
        units.values(name, section, key)
        for section, key in (
            ("Service", "ExecStart"),
            ("Service", "ExecStop"),
            ("Unit", "SuccessAction"),
        )
    ):
        yield file.notice(f"{name} cannot start: its unit file has no ExecStart=")
    starts = units.values(name, "Service", "ExecStart")
    if len(starts) > 1 and units.values(name, "Service", "Type")[-1:] != ["oneshot"]:
        yield file.notice(f"{name} cannot start: more than one ExecStart= requires Type=oneshot")


def _activated_unit(file: OwnFile, setup: ProvisionedMachine) -> Iterator[Notice]:
    name = file.unit
    units = setup.units
    stem, _, kind = name.rpartition(".")
    if kind not in ("timer", "path", "socket"):
        return
    section = kind.capitalize()
    named = units.values(name, section, "Service" if kind == "socket" else "Unit")
    accepts = units.values(name, section, "Accept")[-1:] in (["yes"], ["true"], ["1"], ["on"])
    default_target = f"{stem}@.service" if accepts else f"{stem}.service"
    target = named[-1] if named else default_target
    if _is_absent(target, setup):
        yield file.notice(f"{name} cannot start: it activates {target}, which does not exist")


def _never_started(file: OwnFile, setup: ProvisionedMachine) -> Iterator[Notice]:
    name = file.unit
    units = setup.units
    intent = setup.intent
    stem, _, kind = name.rpartition(".")
    has_install = any(entry.section == "Install" and entry.key for entry in file.entries)
    # The config starts or stops the unit, or a script or unit names it, as in `systemctl start x`.
    is_used = (
        name in (*intent.started, *intent.stopped)
        or name in setup.words
        or {"systemctl", stem} <= setup.words
    )
    if name in intent.enabled:
        # For a first-boot config, the parser reports this with Ignition's message.
        if not has_install and not is_used and not intent.first_boot_only:
            yield file.notice(f"{name} is enabled, but never starts: it has no [Install] section")
    elif has_install and not is_used and "@" not in name and not units.is_enabled(name):
        # A unit of one of these types starts the unit that has the same stem.
        triggers = {"timer", "path", "socket", "automount"} - {kind}
        if not any(units.path(f"{stem}.{other}") for other in triggers):
            yield file.notice(f"{name} is neither enabled nor started", level=Level.INFO)


def _static(setup: ProvisionedMachine) -> Iterator[Notice]:
    """Name the enabled units of the image that have no [Install] section."""
    units = setup.units
    for name in setup.intent.enabled:
        real = units.real_name(name)
        if not units.path(real).startswith("/usr/lib/") or name in setup.intent.started:
            continue
        keys = (*enable.DEPENDENCIES, "Alias", "Also")
        if not (units.is_enabled(real) or any(units.values(real, "Install", key) for key in keys)):
            stem = real.rpartition(".")[0]
            others = (f"{stem}.{kind}" for kind in ("timer", "socket", "path"))
            advice = did_you_mean(next((n for n in others if n != real and units.path(n)), ""))
            text = f"enabling {name} has no effect, as it has no [Install] section{advice}"
            yield Notice(text, (name,))


def _quadlet(path: str, text: str) -> Iterator[Notice]:
    if not quadlets.unit_name(path, text) or not text or not path.endswith(".container"):
        return
    container = unit_file.settings(text).get("Container", {})
    if not container.keys() & {"Image", "Rootfs"}:
        yield about_file(path, f"podman generates no unit from {path}: [Container] has no Image=")


def _quadlet_references(path: str, text: str, setup: ProvisionedMachine) -> Iterator[Notice]:
    """Name the other Quadlet files that one refers to, and that do not exist."""
    top, separator, _ = path.partition("/containers/systemd/")
    if not separator or path.rpartition(".")[2] not in quadlets.SUFFIXES:
        return
    directories = (
        top + separator.rstrip("/"),
        *quadlets.DIRECTORIES,
        "/usr/share/containers/systemd",
    )
    for entry in unit_file.entries(text):
        pattern = _QUADLET_REFERENCES.get(entry.key)
        if not pattern or not (found := re.search(pattern, entry.value)):
            continue
        name = found[1]
        places = (f"{d}/{depth}{name}" for d in directories for depth in ("", "*/", "*/*/"))
        is_own = any(other.endswith(f"/{name}") for other in setup.intent.paths)
        if not is_own and not any(map(setup.machine.glob, places)):
            reason = f"{entry.key}= names {name}, which does not exist"
            yield about_file(path, f"podman generates no unit from {path}: {reason}", name)


def _preset(path: str, text: str, setup: ProvisionedMachine) -> Iterator[Notice]:
    match = presets.PRESET.fullmatch(path)
    if not match or path == presets.FROM_IGNITION:
        return
    units = UnitFiles(setup.machine, match[1])
    for verb, pattern, _ in presets.rules(text):
        rule = f'"{verb} {pattern}" in {path} has no effect'
        if verb != "ignore" and not presets.is_applied(verb, pattern):
            yield about_file(path, f"{rule}: name each unit, after enable or disable", pattern)
        elif verb == "enable" and not units.path(pattern) and not re.search(r"[*?[]", pattern):
            advice = did_you_mean(_suggestion(pattern, units))
            yield about_file(path, f"{rule}, as that unit does not exist{advice}", pattern)
