"""Parser for the list of image formats, `os/image/formats/formats.toml`.

[[format]]
name = "azure"       the name of the format and of its build target
writer = "vhd"       a key of `step.WRITERS`
about = "…"          the platforms that the format is for
use = "…"            usage instructions
disk_mib = 16384     the minimum size of the virtual disk; STATE grows to fill it
align_mib = 1        the size of the virtual disk is rounded up to a multiple of this
files = { "disk.vhd.zst" = "@id@_@version@-azure.vhd.zst" }    output file = published name
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from pathlib import Path

from services.lib.text import textfile, toml
from services.lib.text.toml import StringFormat, Table
from tools.formats.errors import FormatError

MIB = 1 << 20
_NAME = StringFormat(r"[a-z][a-z0-9]*", "lowercase letters and digits")
_PLACEHOLDER = re.compile(r"@([a-z][a-z0-9_]*)@")


@dataclass(frozen=True, slots=True)
class Format:
    """An entry of formats.toml.

    `files` maps the step's output files to their published names. `disk_bytes` is the minimum disk
    size, or 0 if there is none.
    """

    name: str
    writer: str
    about: str
    use: str
    files: Mapping[str, str]
    disk_bytes: int = 0
    align_bytes: int = 1

    @property
    def main(self) -> str:
        """The name of the main output file, which is listed first."""
        return next(iter(self.files))

    def size(self, image_bytes: int) -> int:
        """Return the size of the virtual disk for an image of `image_bytes`."""
        return -(-max(image_bytes, self.disk_bytes) // self.align_bytes) * self.align_bytes


@dataclass(frozen=True, slots=True)
class TemplateValues:
    """Values for the `@name@` placeholders of a template."""

    values: Mapping[str, str] = field(default_factory=dict)

    def quoted(self, quote: Callable[[str], str]) -> TemplateValues:
        """Return a copy in which every value is escaped with `quote`."""
        return TemplateValues({name: quote(value) for name, value in self.values.items()})

    def render(self, template: str, where: str, /, **extra: str) -> str:
        """Replace every placeholder in `template`.

        `extra` supplies additional values. `where` identifies the template in error messages.

        Raises:
            FormatError: a placeholder has no value.
        """
        values = {**self.values, **extra}

        def value(match: re.Match[str]) -> str:
            if match[1] not in values:
                raise FormatError(f"{where}: unknown placeholder {match[0]}")
            return values[match[1]]

        return _PLACEHOLDER.sub(value, template)


def load(path: Path) -> tuple[Format, ...]:
    """Read and validate formats.toml. Raises FormatError."""
    return parse(textfile.read(path, FormatError), path.name)


def parse(text: str, where: str) -> tuple[Format, ...]:
    """Parse the content of formats.toml. `where` identifies the file in error messages.

    Raises:
        FormatError: the TOML is invalid, a key is missing, unknown or invalid, or a name is listed
            twice.
    """
    with toml.parse(text, where, FormatError) as top:
        formats = tuple(_row(row) for row in top.table_array("format", "name", required=True))
    for kind, names in (
        ("format", [each.name for each in formats]),
        ("published file", [name for each in formats for name in each.files.values()]),
    ):
        for name in names:
            if names.count(name) > 1:
                raise FormatError(f"{where}: {kind} {name} is listed twice")
    return formats


def find(formats: Iterable[Format], name: str) -> Format:
    """Return the format with the given name.

    Raises:
        FormatError: there is no such format.
    """
    for row in formats:
        if row.name == name:
            return row
    raise FormatError(
        f"no format {name}", "see os/image/formats/formats.toml for the available formats"
    )


def _row(row: Table) -> Format:
    files = row.table("files").mapping(values=toml.NON_EMPTY)
    if not files:
        row.fail("files is empty", 'expected { "output file" = "published name" }')
    return Format(
        row.string("name", _NAME),
        **row.fields("writer", "about", "use"),
        files=files,
        disk_bytes=row.integer("disk_mib", default=0) * MIB,
        align_bytes=row.integer("align_mib", minimum=1, default=0) * MIB or 1,
    )
