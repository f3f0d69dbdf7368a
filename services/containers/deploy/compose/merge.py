"""Join two Compose files, as the specification's chapter "Merge and override" says.

Lists are only appended here. The code that reads them later keeps the last element for each name or
target.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace

from services.containers.deploy.compose.document import OVERRIDE, RESET, Value
from services.lib.text import yamltext

_REPLACED = ("command", "entrypoint", "healthcheck.test")
"""The keys of a service whose later value replaces the earlier one, even if both are lists."""
_ASSIGNMENTS = ("environment", "labels", "sysctls", "build.args", "extra_hosts")
"""The keys that take a mapping or a list of `NAME=VALUE`. Both sides are merged as lists."""
_LISTS = ("dns", "dns_opt", "dns_search", "env_file", "tmpfs")
"""The keys whose single value counts as a list of one."""
_NAMED = ("depends_on", "networks", "build")
"""The keys with a short form, which is expanded to a mapping before it is merged."""
_MAX_DEPTH = 10
"""No key that gear reads is deeper."""


def merged(base: Value, override: Value, keys: Sequence[str] = ()) -> Value:
    """Return a value with a later file's changes. `keys` leads to it from the top level."""
    # For services.web.build.args, this is "build.args".
    field = ".".join(keys[2:]) if keys and keys[0] == "services" else ""
    if override.node.tag in (RESET, OVERRIDE) or field in _REPLACED or len(keys) > _MAX_DEPTH:
        return override
    if override.is_null:
        return base
    if field in _ASSIGNMENTS:
        return _list(
            override, [*_kept_assignments(base, override), *_assignments(override, override)]
        )
    if field in _LISTS or (base.is_list and override.is_list):
        return _list(override, [*base.items(), *override.items()])
    if field in _NAMED:
        base = _long_form(base, field)
        override = _long_form(override, field)
    if not (base.is_mapping and override.is_mapping):
        if base.is_list:
            override.refuse("it must be a list, as in the earlier file")
        return override
    return _merged_mappings(base, override, keys)


def _merged_mappings(base: Value, override: Value, keys: Sequence[str]) -> Value:
    entries = base.entries()
    for key, value in override.entries_and_resets().items():
        entries[key] = merged(entries[key], value, (*keys, key)) if key in entries else value
    return _mapping(base, entries)


def with_entries(original: Value, entries: Mapping[str, Value]) -> Value:
    """Return a mapping that has the place and the tag of another."""
    return _mapping(original, entries, original.node.tag)


def _kept_assignments(base: Value, override: Value) -> list[Value]:
    """Return the assignments of an earlier file that a later one does not reset."""
    earlier = _assignments(base, override)
    if not override.is_mapping:
        return earlier
    reset_names = override.entries_and_resets().keys() - override.entries().keys()
    return [item for item in earlier if item.written.partition("=")[0] not in reset_names]


def _assignments(value: Value, override: Value) -> list[Value]:
    """Return a mapping as a list of `NAME=VALUE`.

    A name without a value becomes a bare `NAME`, which counts as written in the file of `override`.
    """
    if not value.is_mapping:
        return value.items()
    found = []
    for key, entry in value.assigned().items():
        name = key.replace("$", "$$")  # Variables are replaced in list items, but not in keys.
        if entry.is_list or entry.is_mapping:
            entry.refuse("it must be a single value")
        elif entry.is_null:
            found.append(_text(override, name))
        else:
            found.append(_text(entry, f"{name}={entry.written}"))
    return found


def _long_form(value: Value, field: str) -> Value:
    """Turn a short form into a mapping, such as `build: app` into `build: {context: app}`."""
    if value.is_mapping or value.is_null:
        return value
    if field == "build":
        return _mapping(value, {"context": value})
    defaults = {"condition": "service_started", "required": "true"} if field == "depends_on" else {}
    options = {key: _text(value, text) for key, text in defaults.items()}
    return _mapping(value, {item.text(): _mapping(item, options) for item in value.items()})


def _text(place: Value, text: str) -> Value:
    """Return a new scalar with the file and line of `place`, as `_list` and `_mapping` do too."""
    return replace(place, node=yamltext.Scalar(place.line, text, plain=False, source=place.file))


def _list(place: Value, items: Sequence[Value]) -> Value:
    nodes = tuple(item.node for item in items)
    return replace(place, node=yamltext.Sequence(place.line, nodes, source=place.file))


def _mapping(place: Value, values: Mapping[str, Value], tag: str = "") -> Value:
    entries = tuple(yamltext.Entry(value.line, key, value.node) for key, value in values.items())
    return replace(place, node=yamltext.Mapping(place.line, entries, tag=tag, source=place.file))
