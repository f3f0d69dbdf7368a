"""Decodes user data and detects its format.

Everything that coreos-cloudinit accepted is accepted. Input that it rejected but that is
unambiguous (another character encoding, base64, a missing or misspelled header line) is accepted
with a warning. Anything else is `Kind.UNKNOWN`, with one error that describes the input and how to
fix it. Line numbers are preserved.
"""

from __future__ import annotations

import json
import re
import sys
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, replace
from enum import StrEnum
from functools import lru_cache
from itertools import islice

from services.config import encodings, spaces
from services.config.desired import Finding, Frequency, Level
from services.config.limits import MAX_VALUES, Budget, LimitError

UNRECOGNISED = 'must be "#cloud-config" or begin with "#!"'
"""coreos-cloudinit's message for a bad header line. Other programs match on it."""


class Kind(StrEnum):
    """The format of user data."""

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
    """Decoded user data and its format. A multipart message has its parts in `parts`, in order."""

    kind: Kind
    text: str = ""
    findings: tuple[Finding, ...] = ()
    parts: tuple[UserData, ...] = ()
    name: str = ""
    """The name of a MIME part."""
    frequency: Frequency = Frequency.BOOT
    """How often a script runs, according to its MIME type."""


@lru_cache(maxsize=2)  # a boot asks several times about its user data and its vendor data
def decode(data: bytes) -> UserData:
    """Decode raw user data and detect its format."""
    notes: list[Finding] = []
    budget = Budget()
    try:
        data = encodings.unwrap(data, notes, budget)
        if _MIME.match(data):
            # The whole message gets a budget of its own, because each part is counted in `budget`.
            Budget().spend_text(data)
            return UserData(Kind.MULTIPART, findings=tuple(notes), parts=(*_parts(data, budget),))
        budget.spend_text(data)
        text = encodings.to_text(data, notes)
        del data  # it can be large, and detecting the format may copy the text
        return _detect_format(text, notes)
    except (encodings.DecodeError, LimitError) as error:
        return _refused(str(error), error.line)


class _LinePattern:
    """A pattern for the start of a line.

    Searching for a line break first is many times faster than `^` on a text with long lines.
    """

    def __init__(self, pattern: str) -> None:
        self._first = re.compile(pattern)
        self._later = re.compile(f"\n(?:{pattern})")

    def matches(self, text: str, end: int = sys.maxsize) -> Iterator[re.Match[str]]:
        if match := self._first.match(text, 0, end):
            yield match
        yield from self._later.finditer(text, 0, end)

    def search(self, text: str, end: int = sys.maxsize) -> re.Match[str] | None:
        return next(self.matches(text, end), None)


_HEADER = _LinePattern(r"[ \t]*+#{1,80}+[ \t]*+(?i:cloud[-_ ]?config)(?![-\w])")
_KEY = _LinePattern(r"""["']?([A-Za-z][\w-]{0,80}+)["']?[ \t]*+:(?=\s|$)""")
_CONTENT = _LinePattern(r"[ \t]*+(?!---[ \t]*+(?:\n|$))[^#\s]")
"""A line that is not blank, a comment or YAML's `---`."""
_FENCE = _LinePattern(r"((?:```|~~~)[\w -]{0,20})(?=\n|$)")
_TEMPLATE = re.compile(r"\{[{%#]")
_FIRST_LINE = re.compile(r"\s*+(.{0,200})")
_IGNITION = re.compile(r'"ignition(?:Version)?"\s*:')
_CLOUD_CONFIG = frozenset(
    "coreos hostname manage_etc_hosts ssh_authorized_keys users write_files"
    " bootcmd chpasswd packages package_update runcmd ssh_pwauth timezone".split()
)
"""The top-level keys that identify a cloud-config without a header line."""
_CONTAINER_LINUX = frozenset(
    "docker etcd flannel ignition locksmith networkd passwd storage systemd update".split()
)
"""The top-level keys of a Container Linux Config, the predecessor of Butane."""
_UNSUPPORTED_FORMATS = {
    "#include": "cloud-init's #include is not supported: pass the included config itself",
    "#cloud-config-archive": "cloud-init archives are not supported: pass a single #cloud-config",
    "#cloud-config-jsonp": "cloud-init JSON patches are not supported: pass the patched config",
    "#cloud-boothook": "cloud-init boot hooks are not supported: begin with #!/bin/sh",
    "#part-handler": "cloud-init part handlers are not supported",
    "## template:": "cloud-init templates are not supported: render the template first",
    "<": "this is a web page or XML, possibly an error page from a server",
}


def _detect_format(text: str, notes: list[Finding], expected: Kind | None = None) -> UserData:
    """Detect the format of decoded text. `expected` is the format that its MIME type declares."""
    if not text or text.isspace():
        return UserData(Kind.EMPTY)
    text = _unindented(_with_plain_spaces(text, notes), notes)
    first = _first_line(text)
    if first.startswith("#!"):
        return UserData(Kind.SCRIPT, text.lstrip(), tuple(notes))
    if fence := _FENCE.search(text):
        reason = f"found the Markdown code fence {fence[1]}: remove the fences and any text outside"
        return _refused(reason, text.count("\n", 0, fence.end()) + 1)
    if reason := _unsupported_format(first, text):
        return _refused(reason)
    kind = _config_kind(text, notes, expected)
    if kind is Kind.EMPTY:
        text = ""
    # `variant` is Butane's key. It outweighs a `#cloud-config` header or a MIME type.
    if kind is Kind.CLOUD_CONFIG and "variant" in _keys(text):
        kind = Kind.BUTANE
    if kind is Kind.UNKNOWN:
        return _refused(f"{UNRECOGNISED}: the format was not recognized")
    return UserData(kind, text, tuple(notes))


def _config_kind(text: str, notes: list[Finding], expected: Kind | None) -> Kind:
    """Return the format that a config's header line, its MIME type or else its keys indicate."""
    content = _CONTENT.search(text)
    if header := _HEADER.search(text, content.start() if content else len(text)):
        first = _first_line(text)
        if first != "#cloud-config" or not text.startswith(first):
            line = text.count("\n", 0, header.end()) + 1
            notes.append(encodings.warning(f"{UNRECOGNISED}: line {line} is used as the header"))
        return Kind.CLOUD_CONFIG
    if not content:
        return Kind.EMPTY
    if expected:
        return expected
    kind = _kind(text)
    if kind is Kind.CLOUD_CONFIG:
        notes.append(encodings.warning(f"{UNRECOGNISED}: the first line is missing"))
    return kind


def _first_line(text: str) -> str:
    """Return the start of the first line that is not blank."""
    match = _FIRST_LINE.match(text)
    return match[1].rstrip() if match else ""


def _with_plain_spaces(text: str, notes: list[Finding]) -> str:
    """Replace Unicode spaces in a config's syntax. A script is never changed."""
    if not spaces.has_odd_spaces(text):
        return text
    first = _first_line(text)
    if first.startswith("#!"):
        line = spaces.odd_indentation(text)
    else:
        repair = spaces.repair_json if first.startswith("{") else spaces.repair_yaml
        text, line = repair(text)
    if line:
        reason = "contains non-ASCII whitespace: replace it with plain spaces"
        notes.append(encodings.warning(reason, line))
    return text


def _refused(text: str, line: int = 1) -> UserData:
    return UserData(Kind.UNKNOWN, findings=(Finding(Level.ERROR, line, text),))


def _unsupported_format(first: str, text: str) -> str:
    """Return an error message if the first line indicates an unsupported format, or else ""."""
    # A template without any Jinja syntax needs no rendering, so it is accepted.
    if first.startswith("## template:") and not _TEMPLATE.search(text):
        return ""
    return next(
        (reason for start, reason in _UNSUPPORTED_FORMATS.items() if first.startswith(start)), ""
    )


def _unindented(text: str, notes: list[Finding]) -> str:
    """Remove indentation that all lines share, as left by embedding the config in a template."""
    match = re.match(r"\n*+([ \t]{1,200})", text)
    if not match:
        return text
    indent = match[1]
    has_line_without_it = re.search(rf"^(?!{indent})[^\S\n]*+\S", text, re.MULTILINE)
    if has_line_without_it:
        return text
    notes.append(encodings.warning("every line is indented: start in the first column"))
    return text.removeprefix(indent).replace(f"\n{indent}", "\n")


def _kind(text: str) -> Kind:
    """Infer the format of a config without a header line from its top-level keys."""
    keys = _keys(text)
    if "variant" in keys:
        return Kind.BUTANE
    if _first_line(text).startswith(("{", "//", "/*")) and _IGNITION.search(text):
        return Kind.IGNITION  # even if malformed: the parser reports the position
    if keys & _CLOUD_CONFIG:
        return Kind.CLOUD_CONFIG
    if keys & _CONTAINER_LINUX:
        return Kind.BUTANE if "version" in keys else Kind.CONTAINER_LINUX_CONFIG
    return Kind.UNKNOWN


def _keys(text: str) -> set[str]:
    """Return the top-level keys of a YAML or JSON document."""
    keys = {match[1] for match in islice(_KEY.matches(text), MAX_VALUES)}
    if _first_line(text).startswith("{") and text.count(",") <= MAX_VALUES:
        with suppress(ValueError, RecursionError):
            keys = set(json.loads(text))
    return {key.replace("-", "_") for key in keys}


_MIME = re.compile(rb"\s*+(?:mime-version|content-type: *+multipart/)", re.IGNORECASE)
_FREQUENCIES = {
    "text/x-shellscript-per-instance": Frequency.INSTANCE,
    "text/x-shellscript-per-once": Frequency.MACHINE,
}
_UNSUPPORTED_TYPES = {
    "text/cloud-config-archive": _UNSUPPORTED_FORMATS["#cloud-config-archive"],
    "text/cloud-config-jsonp": _UNSUPPORTED_FORMATS["#cloud-config-jsonp"],
    "text/part-handler": _UNSUPPORTED_FORMATS["#part-handler"],
    "text/upstart-job": "Upstart jobs are not supported: use a systemd unit",
    "text/x-include-once-url": _UNSUPPORTED_FORMATS["#include"],
    "text/x-include-url": _UNSUPPORTED_FORMATS["#include"],
}
"""The payload of such a part may look like a script or a config, but it means something else."""


def _parts(data: bytes, budget: Budget) -> Iterator[UserData]:
    """Decode the parts of a MIME multipart message. Raises LimitError."""
    from services.config import mime  # imported lazily: it is large, and multipart data is rare

    for number, part in enumerate(mime.parts(data), 1):
        name = part.filename or f"part {number}"
        if problem := part.problem or _UNSUPPORTED_TYPES.get(part.content_type):
            user_data = _refused(problem)
        else:
            reason = "the closing MIME boundary is missing, so the part may be truncated"
            notes = [encodings.warning(reason)] if part.unterminated else []
            user_data = _part(part.payload, part.content_type, notes, budget)
        findings = tuple(
            replace(finding, text=f"{finding.text} ({name})") for finding in user_data.findings
        )
        frequency = _FREQUENCIES.get(part.content_type, Frequency.BOOT)
        yield replace(user_data, name=name, findings=findings, frequency=frequency)


def _part(payload: bytes, content_type: str, notes: list[Finding], budget: Budget) -> UserData:
    try:
        payload = encodings.unwrap(payload, notes, budget)
        budget.spend_text(payload)
        text = encodings.to_text(payload, notes)
    except encodings.DecodeError as error:
        return _refused(str(error), error.line)
    if content_type == "text/jinja2" and _TEMPLATE.search(text):
        return _refused(_UNSUPPORTED_FORMATS["## template:"])
    is_config = content_type == "text/cloud-config"
    return _detect_format(text, notes, Kind.CLOUD_CONFIG if is_config else None)
