"""Values of a cloud-config by their types, with what coreos-cloudinit says of each.

A `-` in any key is a `_`. A key that stands twice is merged: lists grow, else the last value holds.
A value of another type is taken where it can mean one thing only, as "true" for true, or one key
for a list of them; the message says so. Unknown keys are never taken.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass, field

from services.config import spelling, yamltext
from services.config.cloudconfig.hints import hint
from services.config.cloudconfig.keys import Key
from services.config.desired import Finding, Level
from services.config.yamltext import Node, Scalar, Sequence

_TRUE = frozenset("y yes true on".split())
_FALSE = frozenset("n no false off".split())
_NUMBER = re.compile(r"[-+]?(0x[0-9a-f]+|0b[01]+|[0-9]+)", re.IGNORECASE)
_FLOAT = re.compile(r"[-+]?(\.[0-9]+|[0-9]+(\.[0-9]*)?)(e[-+]?[0-9]+)?", re.IGNORECASE)


@dataclass(slots=True)
class Report:
    """What is found on the way."""

    findings: list[Finding] = field(default_factory=list)
    """As coreos-cloudinit has them."""
    remarks: list[Finding] = field(default_factory=list)
    """What is only true of this machine, or only helpful."""
    omissions: list[Finding] = field(default_factory=list)
    """What only coreos-cloudinit minds, as keys without a value."""

    def error(self, line: int, text: str) -> None:
        self.findings.append(Finding(Level.ERROR, line, text))

    def warning(self, line: int, text: str) -> None:
        self.findings.append(Finding(Level.WARNING, line, text))

    def info(self, line: int, text: str) -> None:
        self.findings.append(Finding(Level.INFO, line, text))

    def remark(self, line: int, text: str, level: Level = Level.WARNING) -> None:
        self.remarks.append(Finding(level, line, text))


@dataclass(slots=True)
class Record:
    """The known keys of a mapping that have a value of their type; others are as if not there."""

    line: int
    values: dict[str, Value] = field(default_factory=dict)
    lines: dict[str, int] = field(default_factory=dict)

    def scalar(self, key: str) -> Scalar | None:
        value = self.values.get(key)
        return value if isinstance(value, Scalar) else None

    def text(self, key: str) -> str:
        value = self.scalar(key)
        return value.text if value else ""

    def flag(self, key: str) -> bool:
        return self.values.get(key) is True

    def record(self, key: str) -> Record:
        value = self.values.get(key)
        return value if isinstance(value, Record) else Record(self.line)

    def texts(self, key: str) -> tuple[Scalar, ...]:
        value = self.values.get(key)
        items = value if isinstance(value, tuple) else ()
        return tuple(item for item in items if isinstance(item, Scalar))

    def records(self, key: str) -> tuple[Record, ...]:
        value = self.values.get(key)
        items = value if isinstance(value, tuple) else ()
        return tuple(item for item in items if isinstance(item, Record))

    def line_of(self, key: str) -> int:
        return self.lines.get(key, self.line)


Value = Scalar | bool | int | float | tuple[Scalar | Record, ...] | Record


def read(node: Node, keys: Mapping[str, Key], report: Report) -> Record:
    """The known keys of a text."""
    if isinstance(node, yamltext.Mapping):
        return _record(node, keys, report)
    if not (isinstance(node, Scalar) and node.null):
        report.warning(node.line, 'incorrect type for "" (want struct): it has no keys')
    return Record(node.line)


def _record(node: yamltext.Mapping, keys: Mapping[str, Key], report: Report) -> Record:
    record = Record(node.line)
    for entry in node.entries:
        name = entry.key.replace("-", "_")
        if (key := keys.get(name)) is None:
            why = hint(name, keys)
            if not isinstance(entry.value, Scalar):
                why = "nothing below it has an effect" + (why and f": {why}")
            report.warning(entry.line, f'unrecognized key "{name}"' + (why and f": {why}"))
            continue
        if key.deprecated:
            text = f'deprecated key "{name}" ({key.deprecated})'
            minded = report.omissions if key.works else report.findings
            minded.append(Finding(Level.WARNING, entry.line, text))
        if isinstance(entry.value, Scalar) and entry.value.null:
            text = f'incorrect type for "{name}" (want {key.type})'
            report.omissions.append(Finding(Level.WARNING, entry.line, text))
            continue
        value = _value(entry.value, name, entry.line, key, report)
        if value is None:
            continue
        if name in record.values:
            value = _merged(record.values[name], value)
            report.remark(entry.line, f'"{name}" stands here for the second time')
        record.values[name] = value
        record.lines.setdefault(name, entry.line)
    return record


def _merged(old: Value, new: Value) -> Value:
    if isinstance(old, tuple) and isinstance(new, tuple):
        return (*old, *new)
    if isinstance(old, Record) and isinstance(new, Record):
        for name, value in new.values.items():
            old.values[name] = _merged(old.values[name], value) if name in old.values else value
            old.lines.setdefault(name, new.lines[name])
        return old
    return new


def _value(node: Node, name: str, line: int, key: Key, report: Report) -> Value | None:
    """The value as its key wants it; None without one, or with another."""
    if key.type.startswith("[]"):
        return _list(node, name, line, key, report)
    if key.type == "struct" and isinstance(node, yamltext.Mapping):
        return _record(node, key.keys, report)
    value: Value | None = None
    meant = ""
    if isinstance(node, Scalar):
        value = _scalar(node, key.type)
        if value is not None and key.type != "string" and not node.plain:
            meant = f"read as {node.text}"
    elif key.variable and key.type == "string" and isinstance(node, Sequence):
        texts = [item.text for item in node.items if isinstance(item, Scalar)]
        value = Scalar(node.line, ",".join(texts)) if len(texts) == len(node.items) else None
        meant = "read as a list with commas"
    if value is None or meant:
        wanted = f'incorrect type for "{name}" (want {key.type})'
        report.warning(line, wanted + (f": {meant}" if value is not None else ""))
    if isinstance(value, Scalar) and key.valid:
        return _valid(value, line, key.valid, report)
    return value


def _list(node: Node, name: str, line: int, key: Key, report: Report) -> Value | None:
    kind = key.type.removeprefix("[]")
    if not isinstance(node, Sequence):
        single = isinstance(node, Scalar if kind == "string" else yamltext.Mapping)
        fits = single and (kind == "string" or _has_known(node, key))
        meant = ": read as a list of one" if fits else ""
        report.warning(line, f'incorrect type for "{name}" (want {key.type}){meant}')
        if not fits:
            return None
        node = Sequence(node.line, (node,))
    result: list[Scalar | Record] = []
    for number, item in enumerate(node.items):
        wrong = f'incorrect type for "{name}[{number}]" (want {kind})'
        if isinstance(item, Scalar) and item.null:
            report.omissions.append(Finding(Level.WARNING, item.line, wrong))
        elif kind == "string" and isinstance(item, Scalar):
            result.append(item)
        elif kind == "struct" and isinstance(item, yamltext.Mapping):
            result.append(_record(item, key.keys, report))
        else:
            report.warning(item.line, wrong)
    return tuple(result)


def _has_known(node: Node, key: Key) -> bool:
    entries = node.entries if isinstance(node, yamltext.Mapping) else ()
    return any(entry.key.replace("-", "_") in key.keys for entry in entries)


def _scalar(node: Scalar, kind: str) -> Value | None:
    """A value of a type, as YAML 1.1 writes it, with quotes or without."""
    text = node.text.strip()
    if kind == "string":
        return node
    if kind == "bool":
        known = text.lower() in _TRUE | _FALSE
        return text.lower() in _TRUE if known else None
    text = text.replace("_", "")
    if _NUMBER.fullmatch(text):
        digits = text.lstrip("+-")
        octal = len(digits) > 1 and digits.isdigit() and digits[0] == "0"
        try:
            number = int(digits, 8 if octal else 0)
        except ValueError:  # 089 is no octal number
            number = int(digits)
        return -number if text[0] == "-" else number
    if kind == "float64" and _FLOAT.fullmatch(text):
        return float(text)
    return None


def _valid(value: Scalar, line: int, pattern: str, report: Report) -> Scalar:
    """A value, as its key allows it where that is meant; an empty one is none."""
    if not value.text or re.fullmatch(pattern, value.text):
        return value
    for text in (value.text.strip().lower(), value.text.replace("0o", "0", 1)):
        if re.fullmatch(pattern, text):
            report.warning(line, f"invalid value {value.text}: read as {text}")
            return Scalar(value.line, text)
    cure = ""
    if "(" not in pattern and "[" not in pattern:
        known = pattern.split("|")
        near = spelling.closest(value.text, known)
        cure = f'did you mean "{near}"?' if near else f"want {', '.join(known[:-1])} or {known[-1]}"
    report.error(line, f"invalid value {value.text}" + (cure and f": {cure}"))
    return value
