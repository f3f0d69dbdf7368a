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
"""The directive `# escape=CHARACTER`, which may follow other directives at the top of the file."""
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
    global_values: list[object] = []
    is_in_stage = False
    for instruction in _instructions(containerfile):
        parts.append(instruction)
        verb, *words = instruction.removeprefix(_BOM).decode(errors="replace").split() or [""]
        if verb.upper() == "FROM":
            is_in_stage = True
        if verb.upper() != "ARG":
            continue
        values = [(word, arguments.get(word.partition("=")[0])) for word in words]
        if not is_in_stage:  # Before the first FROM, no label is allowed, so later ones include it.
            global_values += values
        elif instruction.endswith(b"\n"):  # Otherwise the file ends here, and nothing uses it.
            key = sha256(repr((global_values, values)).encode()).hexdigest()[:16]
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
        parts = _continued(line, lines, escape)
        for delimiter in _HEREDOC.findall(b"".join(parts)):
            parts += _through(delimiter, lines)
        yield b"".join(parts)


def _continued(first: bytes, lines: Iterator[bytes], escape: bytes) -> list[bytes]:
    """Return an instruction's first line, and take those that continue it from `lines`."""
    parts = [first]
    while parts[-1].rstrip().endswith(escape) or _is_skipped(parts[-1]):
        next_line = next(lines, b"")
        if not next_line:
            break
        parts.append(next_line)
    return parts


def _through(delimiter: bytes, lines: Iterator[bytes]) -> Iterator[bytes]:
    """Take the lines of a here-document from `lines`, including its delimiter."""
    for line in lines:
        yield line
        if line.strip() == delimiter:
            return


def _is_skipped(line: bytes) -> bool:
    text = line.removeprefix(_BOM).strip()
    return not text or text.startswith(b"#")
