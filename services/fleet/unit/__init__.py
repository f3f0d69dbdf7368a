"""Parsing and validation of systemd unit files with an `[X-Fleet]` scheduling section.

    options = parse(text)        # parse as fleet 1.0 does; UnitError has the line number
    dump(options)                # the normalized unit file, whose SHA-1 is the unit hash
    unit("web@1.service", text)  # a validated Unit, ready for the registry

The parts, from top to bottom:

    discovery      the `[X-Fleet]` settings for service discovery: ports with their names, and the
                   health check
    fleet_section  interpretation of the `[X-Fleet]` section: constraints, resource requests and
                   failure policy
    volumes        whether a unit writes to a volume on its machine
    variables      a container's environment variables, which are kept out of its unit file
    timers         the job that a timer starts, and whether it makes up for a missed run
    service        what a unit's own systemd settings say about how it runs: as a job, or with
                   containers
    dns_names      the DNS labels of units, by the rules for host names in RFC 1123
    metadata       what a pair of machine metadata may look like, wherever somebody types one
    names          systemd unit names: validation, templates and instances, and specifier expansion
    quantities     parsers for `[X-Fleet]` values: CPU amounts, port lists and booleans
    text           the unit file parser and serializer, byte-compatible with fleet 1.0 so that unit
                   hashes match
    errors         the error raised for invalid units
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import suppress
from functools import lru_cache

from services.fleet.model import CutOff, JobState, Option, Requirements, Unit
from services.fleet.unit import discovery, fleet_section, service
from services.fleet.unit.errors import UnitError as UnitError
from services.fleet.unit.fleet_section import OptionError
from services.fleet.unit.names import Name as Name
from services.fleet.unit.names import check_name as check_name
from services.fleet.unit.names import from_argument as from_argument
from services.fleet.unit.text import dump as dump
from services.fleet.unit.text import parse as parse
from services.fleet.unit.text import scan

_INSTALL = {"WantedBy": ".wants", "RequiredBy": ".requires", "UpheldBy": ".upholds", "Alias": ""}
"""For each key of `[Install]`, the suffix of the directory of its links. An alias has none."""
_MAX_CACHED_CHARS = 1 << 14
"""Unit files with more characters than this bypass the parse cache."""


def requirements(name: str, options: Sequence[Option]) -> Requirements:
    """Return the scheduling requirements in `options`. Raises UnitError."""
    return fleet_section.requirements(check_name(name), options)


def stored_requirements(name: str, options: Sequence[Option]) -> Requirements:
    """Return the requirements of a unit that is already in the registry.

    Older releases stored `RunOnce=` and `Data=` without checking them. So if the options are
    invalid, they are read again without those, and such a unit stays usable.
    """
    try:
        return requirements(name, options)
    except OptionError:
        return requirements(name, fleet_section.without_unchecked(options))


def lint(options: Sequence[Option]) -> Iterator[str]:
    """Yield a warning for each setting that has no effect, or that defeats another."""
    yield from fleet_section.lint(options)
    with suppress(UnitError):
        # An exclusive unit must never run twice, so it is not kept running on a machine that is cut
        # off from the cluster. The unit's name does not matter for that.
        exclusive = requirements("any@.service", options).cut_off is not CutOff.KEEP
        if exclusive and service.sets_restart_policy(options):
            yield (
                "with --restart, Docker Engine starts the container after a reboot even if the unit"
                " runs elsewhere: use Restart= instead"
            )


def wants(unit: Unit) -> tuple[str, ...]:
    """Return the unit names in `Wants=`. These units may run on other machines."""
    return fleet_section.dependencies(check_name(unit.name), parse(unit.contents), "Wants")


def links(name: str, text: str) -> tuple[str, ...]:
    """Return the symlinks that `systemctl enable` would create for the `[Install]` section.

    The paths are relative to the unit directory. Dependencies with invalid names are skipped.

    For example, `WantedBy=multi-user.target` in web.service gives
    `multi-user.target.wants/web.service`, and `Alias=www.service` gives `www.service`.
    """
    parts = check_name(name)
    options = parse(text)
    paths: list[str] = []
    for key, suffix in _INSTALL.items():
        for other in fleet_section.dependencies(parts, options, key, "Install"):
            with suppress(UnitError):
                paths.append(f"{check_name(other).full}{suffix}/{name}" if suffix else other)
    return tuple(paths)


def unit(
    name: str, text: str, desired: JobState = JobState.INACTIVE, *, source: bool = False
) -> Unit:
    """Parse and validate a unit file. Raises UnitError if the name or the contents are invalid.

    Set `source` if `text` is a file as its author wrote it, and not a normalized one. Comments and
    long lines are then read as systemd reads them.
    """
    parts = check_name(name)
    if len(text) <= _MAX_CACHED_CHARS:
        lines, normalized = _parse_cached(text, source)
    else:
        lines, normalized = _parse_cached.__wrapped__(text, source)
    options = tuple(option for _, option in lines)
    if not options:
        raise UnitError("the unit has no options", "add a section with NAME=VALUE lines")
    if parts.is_template and desired is not JobState.INACTIVE:
        raise UnitError(
            f'cannot activate template "{name}"',
            f"start an instance, such as {parts.prefix}@1.{parts.type}",
        )
    try:
        parsed = fleet_section.requirements(parts, options)
        discovery.read(parts, options)  # This only validates the settings.
    except OptionError as error:
        error.line = next((line for line, option in lines if option is error.option), 0)
        raise
    return Unit(name, normalized, desired, parsed)


@lru_cache(1024)
def _parse_cached(text: str, source: bool) -> tuple[tuple[tuple[int, Option], ...], str]:
    """Return the options with their line numbers, and the normalized unit file.

    The result is cached because thousands of instances can share one unit file.
    """
    lines = tuple(scan(text, source))
    return lines, dump(option for _, option in lines)
