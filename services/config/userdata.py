"""User data as people and clouds hand it over: from bytes to a kind of text.

What coreos-cloudinit took is taken. What it refused although it can mean one thing only (another
encoding, base64, a first line that is missing or written otherwise) is taken with a warning that
names it. All else is `Kind.UNKNOWN`, with one error that says what it is and what to do. Lines keep
their numbers.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, replace
from enum import StrEnum

from services.config import packing
from services.config.desired import Finding, Level

UNRECOGNISED = 'must be "#cloud-config" or begin with "#!"'
"""What coreos-cloudinit says of a first line; programs look for it."""


class Kind(StrEnum):
    """What a text is written in."""

    CLOUD_CONFIG = "cloud-config"
    SCRIPT = "script"
    IGNITION = "ignition"
    BUTANE = "butane"
    CONTAINER_LINUX_CONFIG = "container-linux-config"
    EMPTY = "empty"
    MULTIPART = "multipart"
    UNKNOWN = "unknown"


@dataclass(frozen=True, slots=True)
class UserData:
    """A text and what it is; of a multipart one, `parts` in their order."""

    kind: Kind
    text: str = ""
    findings: tuple[Finding, ...] = ()
    parts: tuple[UserData, ...] = ()
    name: str = ""
    """What a part is called."""


def decode(data: bytes) -> UserData:
    """What somebody's user data is."""
    notes: list[Finding] = []
    try:
        data = packing.unpack(data, notes)
    except packing.PackingError as error:
        return _refused(str(error))
    if _MIME.match(data):
        return UserData(Kind.MULTIPART, findings=tuple(notes), parts=tuple(_parts(data)))
    return _read(data, notes)


def _read(data: bytes, notes: list[Finding], expected: Kind | None = None) -> UserData:
    """One text; `expected` is what somebody says who packed it."""
    try:
        return _recognised(packing.text(data, notes), notes, expected)
    except packing.PackingError as error:
        return _refused(str(error), error.line)


_HEADER = re.compile(r"#+\s*cloud[-_ ]?config(?![-\w])", re.IGNORECASE)
_KEY = re.compile(r"""^["']?([A-Za-z][\w-]*)["']?[ \t]*:(?=\s|$)""", re.MULTILINE)
_IGNITION = re.compile(r'"ignition(?:Version)?"\s*:')
_CLOUD_CONFIG = frozenset(
    "coreos hostname manage_etc_hosts ssh_authorized_keys users write_files"
    " bootcmd chpasswd packages package_update runcmd ssh_pwauth timezone".split()
)
_CONTAINER_LINUX = frozenset(
    "docker etcd flannel ignition locksmith networkd passwd storage systemd update".split()
)
_FOREIGN = {
    "#include": "a list of addresses for cloud-init: hand over what is there",
    "#cloud-config-archive": "an archive for cloud-init: hand over one #cloud-config",
    "#cloud-config-jsonp": "a patch for cloud-init: hand over the result",
    "#cloud-boothook": "a boot hook for cloud-init: begin with #!/bin/sh",
    "#part-handler": "a program for cloud-init, which is not here",
    "## template:": "a template for cloud-init: fill it in before",
    "<": "a web page or XML, maybe the error message of a server",
}


def _recognised(text: str, notes: list[Finding], expected: Kind | None = None) -> UserData:
    """A text with its kind."""
    if not text.strip():
        return UserData(Kind.EMPTY)
    text = _unindented(text, notes)
    first = text.lstrip().partition("\n")[0].rstrip()
    if first.startswith("#!"):
        kind, text = Kind.SCRIPT, text.lstrip()
    elif reason := _foreign_format(first, text):
        return _refused(reason)
    elif header := _header(text):
        kind = Kind.CLOUD_CONFIG
        if text.partition("\n")[0].rstrip() != "#cloud-config":
            notes.append(packing.warning(f"{UNRECOGNISED}: line {header} is taken for it"))
    elif not re.search(r"^\s*[^#\s]", text, re.MULTILINE):
        kind, text = Kind.EMPTY, ""
    elif (kind := expected or _kind(text)) is Kind.CLOUD_CONFIG and not expected:
        notes.append(packing.warning(f"{UNRECOGNISED}: the first line is missing"))
    if kind is Kind.CLOUD_CONFIG and "variant" in _keys(text):
        kind = Kind.BUTANE
    if kind is Kind.UNKNOWN:
        return _refused(f"{UNRECOGNISED}: nothing in it says what else it is")
    return UserData(kind, text, tuple(notes))


def _refused(text: str, line: int = 1) -> UserData:
    return UserData(Kind.UNKNOWN, findings=(Finding(Level.ERROR, line, text),))


def _foreign_format(first: str, text: str) -> str:
    """Why a text is not for this machine, by its first line."""
    if first.startswith("## template:") and not re.search(r"\{[{%#]", text):
        return ""
    return next((reason for start, reason in _FOREIGN.items() if first.startswith(start)), "")


def _unindented(text: str, notes: list[Finding]) -> str:
    """A text without the indentation that all of it has, as in a template of another program."""
    start = text.lstrip("\n")
    indent = start[: len(start) - len(start.lstrip(" \t"))]
    lines = text.split("\n")
    if not indent or any(line.strip() and not line.startswith(indent) for line in lines):
        return text
    notes.append(packing.warning("all of it is indented: begin at the first column"))
    return "\n".join(line.removeprefix(indent) for line in lines)


def _header(text: str) -> int:
    """The line that says `#cloud-config`, before all that is no comment; 0: there is none."""
    for number, line in enumerate(text.split("\n"), 1):
        if _HEADER.match(line.strip()):
            return number
        if line.strip() not in ("", "---") and not line.lstrip().startswith("#"):
            break
    return 0


def _kind(text: str) -> Kind:
    """What a text without a first line that says so is, by its keys."""
    keys = _keys(text)
    if "variant" in keys:
        return Kind.BUTANE
    if text.lstrip().startswith(("{", "//", "/*", "```")) and _IGNITION.search(text):
        return Kind.IGNITION  # also where it is damaged: its reader says where
    if keys & _CLOUD_CONFIG:
        return Kind.CLOUD_CONFIG
    if keys & _CONTAINER_LINUX:
        return Kind.BUTANE if "version" in keys else Kind.CONTAINER_LINUX_CONFIG
    return Kind.UNKNOWN


def _keys(text: str) -> set[str]:
    """The outermost keys of YAML, or of JSON."""
    keys = set(_KEY.findall(text))
    if text.lstrip().startswith("{"):
        import json

        with suppress(ValueError):
            keys = set(json.loads(text))
    return {key.replace("-", "_") for key in keys}


_MIME = re.compile(rb"\s*(?:mime-version|content-type: *multipart/\S+).*\n", re.IGNORECASE)


def _parts(data: bytes) -> Iterator[UserData]:
    """Several texts in one, as tools for cloud-init write them."""
    import email

    message = email.message_from_bytes(data.lstrip())
    for number, part in enumerate((p for p in message.walk() if not p.is_multipart()), 1):
        name = part.get_filename() or f"part {number}"
        is_config = part.get_content_type() == "text/cloud-config"
        payload = part.get_payload(decode=True)
        found = _part(
            payload if isinstance(payload, bytes) else b"", Kind.CLOUD_CONFIG if is_config else None
        )
        findings = tuple(replace(one, text=f"{one.text} ({name})") for one in found.findings)
        yield replace(found, name=name, findings=findings)


def _part(payload: bytes, expected: Kind | None) -> UserData:
    notes: list[Finding] = []
    try:
        return _read(packing.unpack(payload, notes), notes, expected)
    except packing.PackingError as error:
        return _refused(str(error))
