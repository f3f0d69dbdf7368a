"""The `[X-Fleet]` settings for service discovery: ports with their names, and the health check."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from services.fleet.model import Option
from services.fleet.unit import quantities
from services.fleet.unit.fleet_section import OptionError, is_fleet_option, values
from services.fleet.unit.names import Name
from services.fleet.unit.text import joined
from services.lib.cli.durations import parse_duration

INTERVAL_S = 5.0
_MIN_INTERVAL_S = 0.5
_PORT = re.compile(r"(?:([a-z0-9](?:[a-z0-9-]{0,60}[a-z0-9])?):)?([0-9]{1,5})(?:/(tcp|udp))?")
_PORT_NAMES = "expected NAME:PORT or NAME:PORT/udp, such as http:80, with letters, digits and -"


class Port(NamedTuple):
    """A port. Its text is like `http:80/tcp`, or `80/tcp` if it has no name."""

    number: int
    protocol: str = "tcp"
    name: str = ""

    def __str__(self) -> str:
        return f"{self.name}:{self.number}/{self.protocol}".removeprefix(":")


@dataclass(frozen=True, slots=True)
class Discovery:
    """The settings of one unit."""

    reserved: tuple[Port, ...] = ()
    """`Ports=`."""
    named: tuple[Port, ...] = ()
    """`PortNames=`."""
    check: str = ""
    """`HealthCheck=`: a shell command."""
    interval: float = INTERVAL_S
    """`HealthCheckInterval=`, in seconds."""


def port(text: str) -> Port:
    """Parse the text of a port, whose protocol defaults to TCP. Raises ValueError."""
    match = _PORT.fullmatch(text.lower())
    if match is None:
        raise ValueError(_PORT_NAMES)
    name, number, protocol = match.groups()
    if not 0 < int(number) <= quantities.LAST_PORT:
        raise ValueError(_PORT_NAMES)
    return Port(int(number), protocol or "tcp", name or "")


def interval(text: str) -> float:
    """Parse the interval of a health check into seconds. Raises ValueError."""
    try:
        seconds = parse_duration(text, bare_seconds=True)
    except ValueError:
        seconds = 0.0
    if seconds < _MIN_INTERVAL_S:
        raise ValueError("expected a duration such as 5s or 1m, and at least 500ms")
    return seconds


def read(name: Name, options: Sequence[Option]) -> Discovery:
    """Return a unit's settings. Raises OptionError."""
    reserved: list[Port] = []
    named: list[Port] = []
    check = ""
    seconds = INTERVAL_S
    for option in filter(is_fleet_option, options):
        if name.is_template and "%" in option.value:
            continue  # Specifiers can only be expanded for an instance.
        value = name.expand(joined(option.value))
        try:
            match option.name.lower():
                case "ports":
                    reserved += _reserved(_words(value))
                case "portnames":
                    named += map(_named, _words(value))
                case "healthcheck":
                    check = value
                case "healthcheckinterval":
                    seconds = interval(value) if value else INTERVAL_S
        except ValueError as error:
            raise OptionError(option, str(error)) from error
    return Discovery(tuple(reserved), tuple(named), check, seconds)


def _words(value: str) -> list[str]:
    return " ".join(values(value)).replace(",", " ").split()


def _reserved(words: Sequence[str]) -> Iterator[Port]:
    for word in words:
        protocol = word.partition("/")[2].lower() or "tcp"
        yield from (Port(number, protocol) for number in sorted(quantities.ports(word)))


def _named(word: str) -> Port:
    parsed = port(word)
    if not parsed.name:
        raise ValueError(_PORT_NAMES)
    return parsed
