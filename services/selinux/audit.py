"""Parses and groups the messages of SELinux's access vector cache (AVC) in the kernel log."""

from __future__ import annotations

import re
from collections.abc import Iterable
from dataclasses import dataclass, field

_DENIED = re.compile(r"\bavc: +denied +\{ ([^}]*) \} for +(.*)")
"""Such as `avc: denied { read } for comm="cat" name="x" scontext=… tcontext=… tclass=file`."""
_FIELD = re.compile(r'(\w+)=("[^"]*"|\S*)')
_HEX = re.compile(r"(?:[0-9A-F]{2})+")
_SUPPRESSED = re.compile(r"kauditd_printk_skb: (\d+) callbacks suppressed")


@dataclass(frozen=True, slots=True)
class Denial:
    """Something that the policy denied.

    Attributes:
        name: the target's path or, more often, only its last component. It is empty if the target
            is not a file.
        source, target: the labels of the process and of what it tried to access.
        kind: SELinux's class of the target, such as `file` or `process`.
        device, inode: where the target is, if it is a file.
    """

    command: str
    permissions: tuple[str, ...]
    name: str
    source: str
    target: str
    kind: str
    device: str = field(default="", compare=False)
    inode: int = field(default=0, compare=False)


@dataclass(frozen=True, slots=True)
class Group:
    """Equal denials. The times are in seconds since the epoch."""

    denial: Denial
    count: int
    first: float
    last: float


def parse(message: str) -> Denial | None:
    """Return the denial that a log message reports, if it does."""
    match = _DENIED.search(message)
    if not match:
        return None
    fields = dict(_FIELD.findall(match[2]))
    if not {"scontext", "tcontext", "tclass"} <= fields.keys():
        return None
    return Denial(
        command=_text(fields.get("comm", "")),
        permissions=tuple(match[1].split()),
        name=_text(fields.get("path") or fields.get("name", "")),
        source=fields["scontext"],
        target=fields["tcontext"],
        kind=fields["tclass"],
        device=_text(fields.get("dev", "")),
        inode=int(fields["ino"]) if fields.get("ino", "").isdecimal() else 0,
    )


def group(messages: Iterable[tuple[float, str]]) -> list[Group]:
    """Group the denials among (time, message) pairs. The most recent group comes last."""
    groups: dict[Denial, Group] = {}
    for time, message in messages:
        if denial := parse(message):
            old = groups.pop(denial, Group(denial, 0, time, time))
            groups[denial] = Group(denial, old.count + 1, old.first, time)
    return list(groups.values())


def suppressed(messages: Iterable[tuple[float, str]]) -> int:
    """Return the number of messages that the kernel's rate limit has dropped."""
    return sum(int(match[1]) for _, text in messages if (match := _SUPPRESSED.search(text)))


def type_of(label: str) -> str:
    """Return the type in a label of the form user:role:type:level."""
    fields = label.split(":")
    return fields[2] if len(fields) > 2 else ""


def level_of(label: str) -> str:
    """Return the level in a label, such as `s0:c1,c2`."""
    fields = label.split(":", 3)
    return fields[3] if len(fields) > 3 else ""


def _text(value: str) -> str:
    """Decode a string. The kernel quotes it, or uses hex if it has spaces or odd characters."""
    if _HEX.fullmatch(value):
        return bytes.fromhex(value).decode(errors="replace")
    return value.strip('"')
