"""Answers of services as values; what is missing or of another kind is empty, never an error."""

from __future__ import annotations

import binascii


def text(answer: bytes | None) -> str:
    """An answer as text."""
    return (answer or b"").decode("utf-8", "replace").strip()


def document(answer: bytes | None, notes: list[str]) -> object:
    """An answer that is JSON; a note says when it is not."""
    if not answer or not answer.strip():
        return None
    import json  # not every platform has some

    try:
        found: object = json.loads(answer)
    except ValueError as error:
        notes.append(f"an answer of the platform is no JSON: {error}")
        return None
    return found


def at(value: object, *path: str | int) -> object:
    """What lies in a document at a path of names and numbers."""
    for step in path:
        if isinstance(value, dict):
            value = value.get(step)
        elif isinstance(value, list) and isinstance(step, int) and step < len(value):
            value = value[step]
        else:
            return None
    return value


def word(value: object, *path: str | int) -> str:
    """The text or number there."""
    found = at(value, *path)
    return str(found).strip() if isinstance(found, str | int) else ""


def words(value: object, *path: str | int) -> list[str]:
    """The texts of a list, of the values of a mapping, or the lines of one text."""
    found = at(value, *path)
    if isinstance(found, str):
        return found.splitlines()
    return [item for item in items(found) if isinstance(item, str)]


def items(value: object, *path: str | int) -> list[object]:
    """The members of a list, or the values of a mapping."""
    found = at(value, *path)
    if isinstance(found, dict):
        return list(found.values())
    return found if isinstance(found, list) else []


def is_on(value: object, *path: str | int) -> bool:
    """Whether somebody wrote yes, in one of the words for it."""
    return word(value, *path).lower() in ("true", "yes", "on", "1", "t", "y")


def from_base64(data: str | bytes, notes: list[str]) -> bytes:
    """What base64 stands for; as it is, with a note, when it is none."""
    raw = data.encode() if isinstance(data, str) else data
    try:
        return binascii.a2b_base64(b"".join(raw.split()))
    except binascii.Error as error:
        notes.append(f"user data that should be base64 is not: {error}")
        return raw


def yaml(answer: bytes | None, notes: list[str], name: str) -> object:
    """An answer that is YAML, with all values as text; a note says when it is not."""
    if not answer or not answer.strip():
        return None
    from services.config import yamltext  # only drives and VMware have YAML

    try:
        return _plain(yamltext.parse(text(answer)).root)
    except yamltext.YamlError as error:
        notes.append(f"{name} is no YAML: line {error.line}: {error.message}")
        return None


def _plain(node: object) -> object:
    from services.config import yamltext

    if isinstance(node, yamltext.Mapping):
        return {entry.key: _plain(entry.value) for entry in node.entries}
    if isinstance(node, yamltext.Sequence):
        return [_plain(item) for item in node.items]
    return node.text if isinstance(node, yamltext.Scalar) and not node.null else None
