"""Type-checks cloud-config values against the schema, with coreos-cloudinit's messages.

A `-` in a key is read as `_`. Duplicate keys are merged: lists are concatenated, and otherwise the
last value wins. A value of the wrong type is converted, with a warning, if its meaning is
unambiguous, for example "true" for true, or a single SSH key for a list. Unknown keys and
values that cannot be converted become unclear fields, from which a section decides to skip the
entry.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass, field

from services.config import spelling
from services.config.cloudconfig.hints import hint, intended
from services.config.cloudconfig.keys import Key
from services.config.desired import Finding, Level
from services.config.limits import Budget
from services.lib.text import yamltext
from services.lib.text.yamltext import Node, Scalar, Sequence

_TRUE = frozenset("y yes true on".split())
_FALSE = frozenset("n no false off".split())
_MAX_DIGITS = 40
_QUOTED_NUMBERS = ("inactive", "uid")
"""cloud-init's schema has these as strings."""
_NUMBER = re.compile(r"[-+]?(0x[0-9a-f]+|0b[01]+|[0-9]+)", re.IGNORECASE)
_FLOAT = re.compile(r"[-+]?(\.[0-9]+|[0-9]+(\.[0-9]*)?)(e[-+]?[0-9]+)?", re.IGNORECASE)


@dataclass(slots=True)
class Report:
    """The findings collected while parsing a cloud-config."""

    findings: list[Finding] = field(default_factory=list)
    """Findings that coreos-cloudinit also reports."""
    remarks: list[Finding] = field(default_factory=list)
    """Additional advice and machine-specific findings, which `-validate` omits."""
    validate_only: list[Finding] = field(default_factory=list)
    """Findings that only `-validate` reports, such as keys without a value."""
    budget: Budget = field(default_factory=Budget)

    def error(self, line: int, text: str) -> None:
        self.findings.append(Finding(Level.ERROR, line, text))

    def warning(self, line: int, text: str) -> None:
        self.findings.append(Finding(Level.WARNING, line, text))

    def info(self, line: int, text: str) -> None:
        self.findings.append(Finding(Level.INFO, line, text))

    def remark(self, line: int, text: str, level: Level = Level.WARNING) -> None:
        self.remarks.append(Finding(level, line, text))

    def skip(self, line: int, what: str, reason: str = "") -> None:
        """Report that an entry is not applied."""
        self.remark(line, _with_detail(f"{what} is skipped", reason), Level.ERROR)


@dataclass(frozen=True, slots=True)
class DroppedKey:
    """A key that was dropped. `intended` is the known key that it is or resembles, or ""."""

    reason: str
    intended: str


@dataclass(frozen=True, slots=True)
class Nodes:
    """The unconverted values of an `any` key, one for each time that the key occurs."""

    items: tuple[Node, ...]


@dataclass(slots=True)
class Record:
    """A parsed mapping. It holds only the known keys whose values have the right type."""

    line: int
    values: dict[str, Value] = field(default_factory=dict)
    lines: dict[str, int] = field(default_factory=dict)
    """The line of every known key that occurs, even without a valid value."""
    unclear_fields: dict[str, DroppedKey] = field(default_factory=dict)
    """The keys that are unknown, or whose value was dropped in whole or in part."""
    unknown: dict[str, Scalar] = field(default_factory=dict)
    """The unrecognized keys that have a scalar value."""
    duplicates: set[str] = field(default_factory=set)

    def scalar(self, key: str) -> Scalar | None:
        value = self.values.get(key)
        return value if isinstance(value, Scalar) else None

    def text(self, key: str) -> str:
        value = self.scalar(key)
        return value.text if value else ""

    def flag(self, key: str) -> bool:
        return self.values.get(key) is True

    def number(self, key: str) -> int | None:
        value = self.values.get(key)
        return value if isinstance(value, int) else None

    def nodes(self, key: str) -> tuple[Node, ...]:
        value = self.values.get(key)
        return value.items if isinstance(value, Nodes) else ()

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


Value = Scalar | bool | int | float | tuple[Scalar | Record, ...] | Record | Nodes


def read(node: Node, keys: Mapping[str, Key], report: Report) -> Record:
    """Parse a config, or one of its entries, against the schema `keys`. Raises LimitError."""
    if isinstance(node, yamltext.Mapping):
        return _record(node, keys, report)
    if not (isinstance(node, Scalar) and node.null):
        report.warning(node.line, 'incorrect type for "" (want struct): it has no keys')
    return Record(node.line)


def boolean(node: Node) -> bool | None:
    """Return the value of a YAML 1.1 boolean, or None if the node is not one."""
    text = node.text.strip().lower() if isinstance(node, Scalar) else ""
    if text in _TRUE:
        return True
    return False if text in _FALSE else None


def _with_detail(message: str, detail: str) -> str:
    return f"{message}: {detail}" if detail else message


def _record(node: yamltext.Mapping, keys: Mapping[str, Key], report: Report) -> Record:
    record = Record(node.line)
    for entry in node.entries:
        name = entry.key.replace("-", "_")
        if name in keys:
            _add_known(record, name, entry, keys[name], report)
        else:
            _add_unknown(record, name, entry, keys, report)
    return record


def _add_unknown(
    record: Record, name: str, entry: yamltext.Entry, keys: Mapping[str, Key], report: Report
) -> None:
    report.budget.unknown_keys.spend(line=entry.line)
    record.unclear_fields[name] = DroppedKey(f'"{name}" is not understood', intended(name, keys))
    advice = hint(name, keys)
    if isinstance(entry.value, Scalar):
        record.unknown[name] = entry.value
    else:
        advice = _with_detail("everything under it is ignored", advice)
    report.warning(entry.line, _with_detail(f'unrecognized key "{name}"', advice))


def _add_known(record: Record, name: str, entry: yamltext.Entry, key: Key, report: Report) -> None:
    record.lines.setdefault(name, entry.line)
    if key.deprecated:
        text = f'deprecated key "{name}" ({key.deprecated})'
        target = report.validate_only if key.supported else report.findings
        target.append(Finding(Level.WARNING, entry.line, text))
    if isinstance(entry.value, Scalar) and entry.value.null:
        if key.type not in ("any", "strings"):
            text = f'incorrect type for "{name}" (want {key.type})'
            report.validate_only.append(Finding(Level.WARNING, entry.line, text))
        return
    value = _value(entry.value, name, entry.line, key, report)
    if value is None or _lost_items(entry.value, value):
        record.unclear_fields[name] = DroppedKey(f'the value of "{name}" is not valid', name)
    if value is None:
        return
    if name in record.values:
        report.budget.unknown_keys.spend(line=entry.line)
        record.duplicates.add(name)
        value = _merged(record.values[name], value)
        report.remark(entry.line, f'duplicate key "{name}"')
    record.values[name] = value


def _lost_items(node: Node, value: Value) -> bool:
    """Return whether the conversion of a list dropped an item that has a value."""
    if not (isinstance(node, Sequence) and isinstance(value, tuple)):
        return False
    null_count = sum(1 for item in node.items if isinstance(item, Scalar) and item.null)
    return len(value) < len(node.items) - null_count


def _merged(old: Value, new: Value) -> Value:
    if isinstance(old, tuple) and isinstance(new, tuple):
        return (*old, *new)
    if isinstance(old, Nodes) and isinstance(new, Nodes):
        return Nodes((*old.items, *new.items))
    if isinstance(old, Record) and isinstance(new, Record):
        old.unclear_fields |= new.unclear_fields
        old.unknown |= new.unknown
        for name, value in new.values.items():
            old.values[name] = _merged(old.values[name], value) if name in old.values else value
            old.lines.setdefault(name, new.lines[name])
        return old
    return new


def _value(node: Node, name: str, line: int, key: Key, report: Report) -> Value | None:
    """Convert a node to the type of its key. Return None if that is not possible."""
    if isinstance(node, Scalar) and node.tag:
        report.warning(
            line, f'the value of "{name}" has the YAML tag {node.tag}, which was not resolved'
        )
        return None
    if key.type == "any":
        return Nodes((node,))
    if key.type == "strings":
        items = node if isinstance(node, Sequence) else Sequence(line, (node,))
        return _list(items, name, line, Key("[]string"), report)
    if key.type.startswith("[]"):
        return _list(node, name, line, key, report)
    if key.type == "struct" and isinstance(node, yamltext.Mapping):
        return _record(node, key.keys, report)
    return _single_value(node, name, line, key, report)


def _single_value(node: Node, name: str, line: int, key: Key, report: Report) -> Value | None:
    """Convert a node for a key that takes one value, and warn if its type had to be guessed.

    For a key that becomes an environment variable, a list is joined with commas.
    """
    value: Value | None = None
    interpretation = ""
    if isinstance(node, Scalar):
        value = _scalar(node, key.type)
        is_wrongly_quoted = key.type != "string" and not node.plain and name not in _QUOTED_NUMBERS
        if value is not None and is_wrongly_quoted:
            interpretation = f"read as {node.text}"
    elif key.variable and key.type == "string" and isinstance(node, Sequence):
        texts = [item.text for item in node.items if isinstance(item, Scalar)]
        value = Scalar(node.line, ",".join(texts)) if len(texts) == len(node.items) else None
        interpretation = "read as a comma-separated list"
    if value is None or interpretation:
        message = f'incorrect type for "{name}" (want {key.type})'
        report.warning(line, message + (f": {interpretation}" if value is not None else ""))
    if isinstance(value, Scalar) and key.pattern:
        return _valid(value, line, key.pattern, report)
    return value


def _list(node: Node, name: str, line: int, key: Key, report: Report) -> Value | None:
    kind = key.type.removeprefix("[]")
    if not isinstance(node, Sequence):
        is_one_item = isinstance(node, Scalar) if kind == "string" else _has_known(node, key)
        interpretation = ": read as a single-item list" if is_one_item else ""
        report.warning(line, f'incorrect type for "{name}" (want {key.type}){interpretation}')
        if not is_one_item:
            return None
        node = Sequence(node.line, (node,))
    result: list[Scalar | Record] = []
    for index, item in enumerate(node.items):
        message = f'incorrect type for "{name}[{index}]" (want {kind})'
        if isinstance(item, Scalar) and item.null:
            report.validate_only.append(Finding(Level.WARNING, item.line, message))
        elif kind == "string" and isinstance(item, Scalar):
            result.append(item)
        elif kind == "struct" and isinstance(item, yamltext.Mapping):
            result.append(_record(item, key.keys, report))
        else:
            report.warning(item.line, message)
    return tuple(result)


def _has_known(node: Node, key: Key) -> bool:
    """Return whether a node is a mapping that has at least one of the nested keys of `key`."""
    entries = node.entries if isinstance(node, yamltext.Mapping) else ()
    return any(entry.key.replace("-", "_") in key.keys for entry in entries)


def _scalar(node: Scalar, kind: str) -> Value | None:
    """Convert a scalar to `kind` by the rules of YAML 1.1, ignoring quotes."""
    text = node.text.strip()
    if kind == "string":
        return node
    if kind == "bool":
        return boolean(node)
    if len(text) > _MAX_DIGITS:
        return None
    text = text.replace("_", "")
    if _NUMBER.fullmatch(text):
        digits = text.lstrip("+-")
        octal = len(digits) > 1 and digits.isdigit() and digits[0] == "0"
        try:
            number = int(digits, 8 if octal else 0)
        except ValueError:  # 089 is not valid octal
            number = int(digits)
        return -number if text[0] == "-" else number
    if kind == "float64" and _FLOAT.fullmatch(text):
        return float(text)
    return None


def _valid(value: Scalar, line: int, pattern: str, report: Report) -> Scalar:
    """Check a non-empty value against `pattern`, correcting case, whitespace or a `0o` prefix."""
    if not value.text or re.fullmatch(pattern, value.text):
        return value
    for text in (value.text.strip().lower(), value.text.replace("0o", "0", 1)):
        if re.fullmatch(pattern, text):
            report.warning(line, f"invalid value {value.text}: read as {text}")
            return Scalar(value.line, text)
    advice = ""
    is_list_of_words = "(" not in pattern and "[" not in pattern
    if is_list_of_words:
        known = pattern.split("|")
        suggestion = spelling.closest(value.text, known)
        advice = (
            f'did you mean "{suggestion}"?'
            if suggestion
            else f"want {', '.join(known[:-1])} or {known[-1]}"
        )
    report.error(line, _with_detail(f"invalid value {value.text}", advice))
    return value
