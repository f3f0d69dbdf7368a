"""The syntax of fleet.conf and of its values. `settings` says what they mean to fleetd."""

from __future__ import annotations

import json
import math
import re
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from urllib.parse import urlsplit

from services.fleet.unit.dns_names import parse_domain
from services.fleet.unit.metadata import merged_pairs
from services.lib.cli.durations import parse_duration
from services.lib.cli.values import boolean

PATH = Path("/etc/fleet/fleet.conf")
_MIN_TTL_S = 2.0


def lines(text: str) -> Iterator[tuple[int, str, str | None]]:
    """Yield the number, name and value of each line. The value is None if the line has no `=`."""
    for number, line in enumerate(text.splitlines(), 1):
        name, equals, value = map(str.strip, line.partition("="))
        if name and not name.startswith(("#", ";", "[")):
            yield number, name, value if equals else None


def unquoted(value: str) -> str:
    """Return a value without the quotes around it."""
    if len(value) > 1 and value[0] == value[-1] and value[0] in "\"'":
        return value[1:-1]
    return value


def variables(text: str, environment: Mapping[str, str] | None = None) -> dict[str, str]:
    """Return the settings of a fleet.conf as `FLEET_*`, overridden by fleetd's environment.

    Nothing is validated, and lines that are not settings are skipped.
    """
    settings = {
        f"FLEET_{name.upper()}": value for _, name, value in lines(text) if value is not None
    }
    for variable, override in (environment or {}).items():
        if variable.startswith("FLEET_") and override:
            settings[variable] = override
    return {name: unquoted(value) for name, value in settings.items()}


def check_variable(name: str, value: str) -> None:
    """Raise ValueError with the reason if fleetd rejects this value of a `FLEET_*` variable."""
    parser = PARSERS.get(name.removeprefix("FLEET_").lower(), str)
    parser(unquoted(value))


def doubts(name: str, value: str) -> Iterator[str]:
    """Yield what is probably a mistake in a value that fleetd accepts for the setting `name`."""
    if name == "metadata":
        yield from _metadata_doubts(unquoted(value))
    elif PARSERS.get(name) is _servers and re.search(r"://[^,]*://", value):
        yield "two URLs are read as one: separate them with commas"


def _metadata_doubts(pairs: str) -> Iterator[str]:
    first_values: dict[str, str] = {}
    for pair in filter(str.strip, pairs.split(",")):
        key, _, text = map(str.strip, pair.partition("="))
        if not text:
            yield f"{key} has no value, so the machine does not have this key"
        elif first_values.setdefault(key, text) != text:
            yield f"{key} has two values, and only the last one counts"
        elif warning := merged_pairs(key, text):
            yield warning


def _list(text: str) -> tuple[str, ...]:
    """Parse `a,b` or `["a", "b"]`."""
    words = json.loads(text) if text.startswith("[") else text.split(",")
    if not all(isinstance(word, str) for word in words):
        raise ValueError("expected a list of strings")
    return tuple(word.strip() for word in words if word.strip())


def _servers(text: str) -> tuple[str, ...]:
    servers = _list(text)
    for server in servers:
        url = urlsplit(server)
        if url.scheme not in ("http", "https") or not url.hostname:
            raise ValueError(f"{server} is not an etcd URL: expected http://HOST:2379")
    return servers


def _pairs(text: str) -> dict[str, str]:
    pairs = {}
    for pair in filter(None, map(str.strip, text.split(","))):
        key, equals, value = pair.partition("=")
        if not (key and equals):
            raise ValueError(f"{pair} is not KEY=VALUE")
        pairs[key.strip()] = value.strip()
    return pairs


def _seconds(text: str) -> float:
    return parse_duration(text, bare_seconds=True, maximum=math.inf)


def _ttl(text: str) -> float:
    seconds = _seconds(text)
    if not _MIN_TTL_S <= seconds < math.inf:
        raise ValueError(f"the minimum is {_MIN_TTL_S:g}s")
    return seconds


def _prefix(text: str) -> str:
    return f"/{text.strip('/')}/"


PARSERS: Mapping[str, Callable[[str], object]] = {
    "etcd_servers": _servers,
    "etcd_request_timeout": _seconds,
    "etcd_key_prefix": _prefix,
    "take_over_from": _servers,
    "metadata": _pairs,
    "agent_ttl": _ttl,
    "disable_engine": boolean,
    "dns_domain": parse_domain,
    "disable_dns": boolean,
    "etcd_discover_members": boolean,
    "verbosity": int,
}
"""The parser for each setting that is not a plain string."""
