"""Lenient accessors for metadata documents. A missing or mistyped value is returned as empty."""

from __future__ import annotations

import binascii
import json


def as_text(response: bytes | None) -> str:
    """Decode a response body as UTF-8 and strip it."""
    return (response or b"").decode("utf-8-sig", "replace").strip()


def parse_json(response: bytes | None, notes: list[str]) -> object:
    """Parse a response body as JSON. If it is invalid, add a warning and return None."""
    if not response or not response.strip():
        return None
    try:
        found: object = json.loads(response)
    except (ValueError, RecursionError) as error:
        notes.append(f"a metadata response is not valid JSON: {error}")
        return None
    return found


def lookup(value: object, *path: str | int) -> object:
    """Return the value at a path of keys and indexes, or None."""
    for step in path:
        if isinstance(value, dict):
            value = value.get(step)
        elif isinstance(value, list) and isinstance(step, int) and step < len(value):
            value = value[step]
        else:
            return None
    return value


def get_str(value: object, *path: str | int) -> str:
    """Return the string or integer at a path as a stripped string, or ""."""
    found = lookup(value, *path)
    return str(found).strip() if isinstance(found, str | int) else ""


def get_strings(value: object, *path: str | int) -> list[str]:
    """Return the strings of the list or mapping at a path, or the lines of the string there."""
    found = lookup(value, *path)
    if isinstance(found, str):
        return found.splitlines()
    return [item for item in get_list(found) if isinstance(item, str)]


def get_list(value: object, *path: str | int) -> list[object]:
    """Return the items of the list, or the values of the mapping, at a path."""
    found = lookup(value, *path)
    if isinstance(found, dict):
        return list(found.values())
    return found if isinstance(found, list) else []


def is_true(value: object, *path: str | int) -> bool:
    """Return whether the value at a path is "true", "yes", "on" or similar."""
    return get_str(value, *path).lower() in ("true", "yes", "on", "1", "t", "y")


def from_base64(data: str | bytes, notes: list[str]) -> bytes:
    """Decode base64. If the data is invalid, add a warning and return it unchanged."""
    raw = data.encode() if isinstance(data, str) else data
    try:
        return binascii.a2b_base64(b"".join(raw.split()))
    except binascii.Error as error:
        notes.append(f"the user data is not valid base64: {error}")
        return raw


def parse_yaml(response: bytes | None, notes: list[str], name: str) -> object:
    """Parse YAML, with all scalars as strings. If it is invalid, add a warning and return None."""
    if not response or not response.strip():
        return None
    # Imported lazily: PyYAML is large, and most platforms use no YAML.
    from services.lib.text import yamltext

    def plain(node: yamltext.Node) -> object:
        if isinstance(node, yamltext.Mapping):
            return {entry.key: plain(entry.value) for entry in node.entries}
        if isinstance(node, yamltext.Sequence):
            return [plain(item) for item in node.items]
        return None if node.null else node.text

    try:
        return plain(yamltext.parse(as_text(response)).root)
    except yamltext.YamlError as error:
        notes.append(f"{name} is not valid YAML: line {error.line}: {error.message}")
        return None
