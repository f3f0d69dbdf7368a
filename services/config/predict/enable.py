"""A model of `systemctl enable` and `systemctl disable`, which follow the [Install] section."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence

from services.config.machine import Node
from services.config.predict.simulation import Simulation
from services.config.predict.unit_files import UnitFiles, is_valid_name, template_of
from services.lib.systemd import unit_file

DEPENDENCIES = {"WantedBy": "wants", "RequiredBy": "requires", "UpheldBy": "upholds"}
_SPECIFIER = re.compile("%(.)")
_LINK = Node("link", 0o777)


def run(argv: Sequence[str], machine: Simulation) -> Iterator[tuple[str, str]]:
    """Apply a systemctl command, and yield each unit for which it would fail, with the reason.

    `start` and `restart` change nothing. They are only checked, and only without --no-block.
    """
    verb, *names = [word for word in argv[1:] if not word.startswith("--")] or [""]
    units = UnitFiles(machine, "user" if "--global" in argv else "system")
    in_etc, in_run = units.directories[:2]
    directory = in_run if "--runtime" in argv else in_etc
    for name in names:
        try:
            if verb == "enable":
                _enable(name, units, directory, set())
            elif verb == "disable":
                _disable(units.real_name(name), units, directory)
            elif verb in ("start", "restart") and "--no-block" not in argv:
                _check_startable(name, units)
        except (OSError, ValueError) as error:
            reason = error.strerror if isinstance(error, OSError) else error
            yield name, f"cannot {verb} {name}: {reason}"


def install_values(name: str, key: str, units: UnitFiles) -> list[str]:
    """Return the words of a setting in [Install], with specifiers expanded.

    A specifier whose value is unknown here, such as %H, becomes "x".
    """
    stem = name.rpartition(".")[0]
    prefix, _, instance = stem.partition("@")
    known = {"n": name, "N": stem, "p": prefix, "j": prefix.rpartition("-")[2], "i": instance}
    words = (word for value in units.values(name, "Install", key) for word in value.split())
    return [_SPECIFIER.sub(lambda m: known.get(m[1], "x"), word.strip("\"'")) for word in words]


def _check_startable(name: str, units: UnitFiles) -> None:
    if units.is_masked(name):
        raise ValueError("it is masked or empty")
    if "@." in name:
        raise ValueError("it is a template: name an instance, such as " + name.replace("@", "@1"))


def _enable(name: str, units: UnitFiles, directory: str, seen: set[str]) -> None:
    machine = units.machine
    if not is_valid_name(name):
        raise ValueError("it is not a valid unit name")
    real = units.real_name(name)
    if real in seen or not units.path(name):  # an extension can provide the unit
        return
    seen.add(real)
    path = _checked_path(name, real, units)
    # A template, such as getty@.service, is enabled as its default instance.
    if "@." in real and (default := install_values(real, "DefaultInstance", units)):
        real = real.replace("@.", f"@{default[-1]}.")
    for link in _links(real, units):
        existing = machine.node(f"{directory}/{link}")
        is_alias = "/" not in link
        if existing and is_alias and units.real_name(link) != real:
            raise ValueError(f"its alias {link} is the name of another unit")
        if not existing:
            machine.make_directories(f"{directory}/{link}".rpartition("/")[0])
            machine.put(f"{directory}/{link}", _LINK, path.encode())
    for other in install_values(real, "Also", units):
        if not is_valid_name(other):
            raise ValueError(f"Also={other} is not a valid unit name")
        if not units.is_masked(other):
            _enable(other, units, directory, seen)


def _checked_path(name: str, real: str, units: UnitFiles) -> str:
    """Return the file of the unit `real`. Raises ValueError if `name` cannot be enabled."""
    machine = units.machine
    if units.is_masked(name):
        raise ValueError("it is masked or empty")
    # A unit can be enabled by an alias only if that alias comes with the image.
    if real != name and not units.path(name).startswith("/usr/"):
        raise ValueError(f"it is an alias: enable {real}")
    path = units.path(real)
    if machine.is_missing(path):
        raise ValueError(f"{path} links to a file that does not exist")
    for entry in unit_file.entries(machine.text(path)):
        if entry.kind is unit_file.Kind.BAD_SECTION:
            raise ValueError(f'the section header "{entry.line}" lacks its "]"')
    return path


def _links(name: str, units: UnitFiles) -> Iterator[str]:
    """Yield the symlinks that enable a unit, relative to the unit directory."""
    yield from _aliases(name, units)
    for key, kind in DEPENDENCIES.items():
        for target in install_values(name, key, units):
            if not is_valid_name(target):
                raise ValueError(f"{key}={target} is not a unit name, such as multi-user.target")
            if "@." in name and "@" not in target:
                raise ValueError("it is a template without a DefaultInstance")
            yield f"{target}.{kind}/{name}"


def _aliases(name: str, units: UnitFiles) -> Iterator[str]:
    suffix = name.rpartition(".")[2]
    if suffix in ("mount", "automount", "swap", "slice"):  # these ignore Alias=
        return
    for alias in install_values(name, "Alias", units):
        if not (is_valid_name(alias) and alias.endswith(f".{suffix}")):
            raise ValueError(f"Alias={alias} must be a unit name that ends in .{suffix}")
        if template_of(alias) != template_of(name):
            yield alias


def _disable(name: str, units: UnitFiles, directory: str) -> None:
    for kind in DEPENDENCIES.values():
        for path in units.machine.glob(f"{directory}/*.{kind}"):
            if units.machine.node(f"{path}/{name}"):
                units.machine.put(f"{path}/{name}", None)
