"""Make podman's build cache notice the value of a build argument.

podman ignores the value in instructions other than `RUN`. With `ENV VERSION=$VERSION`, a new
version would give the old image, whether it is passed to the build or is the default in `ARG`.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from hashlib import sha256
from pathlib import Path

from services.containers.build import source

_HEREDOC = re.compile(rb"""(?<!\S)\d*<<-?["']?([A-Za-z_][\w.-]*)""")
_ESCAPE = re.compile(rb"(?i)(?:#.*=.*\n)*?#\s*escape\s*=\s*(\S)")
_BOM = b"\xef\xbb\xbf"


def keyed_copy(containerfile: Path, context: Path, arguments: Mapping[str, str], to: Path) -> Path:
    """Return the file to build. If it needs labels, it is a copy in the new directory `to`."""
    text = containerfile.read_bytes()
    if (keyed := with_labels(text, arguments)) == text:
        return containerfile
    to.mkdir()
    for suffix in (".containerignore", ".dockerignore"):
        if ignored := source.find(context, f"{containerfile}{suffix}"):
            (to / f"{containerfile.name}{suffix}").write_bytes(ignored.read_bytes())
    (to / containerfile.name).write_bytes(keyed)
    return to / containerfile.name


def with_labels(containerfile: bytes, arguments: Mapping[str, str]) -> bytes:
    """Add a label after each `ARG` of a stage, which changes with the argument's value."""
    parts: list[bytes] = []
    before_stages: list[object] = []
    is_in_stage = False
    for instruction in _instructions(containerfile):
        parts.append(instruction)
        verb, *words = instruction.removeprefix(_BOM).decode(errors="replace").split() or [""]
        is_in_stage |= verb.upper() == "FROM"
        if verb.upper() != "ARG":
            continue
        values = [(word, arguments.get(word.partition("=")[0])) for word in words]
        if not is_in_stage:
            before_stages += values
        elif instruction.endswith(b"\n"):
            key = sha256(repr((before_stages, values)).encode()).hexdigest()[:16]
            parts.append(f"LABEL gear.arguments={key}\n".encode())
    return b"".join(parts)


def _instructions(text: bytes) -> Iterator[bytes]:
    """Split a file, keeping continued lines and here-documents with their instruction."""
    directive = _ESCAPE.match(text.removeprefix(_BOM))
    escape = directive[1] if directive else b"\\"
    lines = iter(text.splitlines(keepends=True))
    for line in lines:
        if _is_skipped(line):
            yield line
            continue
        parts = [line]
        while (parts[-1].rstrip().endswith(escape) or _is_skipped(parts[-1])) and (
            more := next(lines, b"")
        ):
            parts.append(more)
        for end in _HEREDOC.findall(b"".join(parts)):
            for more in lines:
                parts.append(more)
                if more.strip() == end:
                    break
        yield b"".join(parts)


def _is_skipped(line: bytes) -> bool:
    return line.removeprefix(_BOM).strip()[:1] in (b"", b"#")
