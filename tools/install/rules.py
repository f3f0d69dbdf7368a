"""The parser of `install.toml`, which adjusts how dpkg installs a brand's packages.

dpkg runs in the *scratch root*, a temporary copy of the base. What it changes there is the *layer*,
which goes into the image. Each of these tables maps a name or a pattern to the reason for the
entry:

    [tools]          packages for the installation, shipped only if a brand's package needs them
    [emulator]       the package that runs another architecture's programs
    [assumed]        packages of the base that scripts use without depending on them
    [skip]           programs that do nothing during the installation
    [restore]        files that the base drops from its packages, and that the layer brings back
    [needs_port_53]  DNS servers; if one is installed, systemd-resolved does not listen on port 53
    [leave_out]      files that never go into the layer

`[reads]` maps a file of a brand's overlay to the package whose script reads it.

`[[first_boot]]` lists the files of a package that each machine makes for itself. It has the keys
`name` (the package), `files` and `before`. Its command is the script first-boot/NAME.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path

from services.lib.text import textfile, toml
from tools.image.errors import DataError
from tools.package_settings import FirstBoot

DIRECTORY = Path("os/packages/install")
FILE = "install.toml"
SCRIPTS = "usr/lib/strake/first-boot"
"""Where an image has the scripts of the directory first-boot."""


@dataclass(frozen=True, slots=True)
class InstallRules:
    """The contents of the file, without the reasons."""

    tools: tuple[str, ...] = ()
    emulator: tuple[str, ...] = ()
    assumed: tuple[str, ...] = ()
    skip: tuple[str, ...] = ()
    restore: tuple[str, ...] = ()
    needs_port_53: tuple[str, ...] = ()
    leave_out: tuple[str, ...] = ()
    first_boot: tuple[FirstBoot, ...] = ()
    reads: Mapping[str, str] = field(default_factory=dict)


def load(directory: Path) -> InstallRules:
    """Read the file in a directory. Raises DataError."""
    with toml.parse(textfile.read(directory / FILE, DataError), FILE, DataError) as top:

        def names(key: str) -> tuple[str, ...]:
            return tuple(top.table(key).mapping())

        return InstallRules(
            tools=names("tools"),
            emulator=names("emulator"),
            assumed=names("assumed"),
            skip=names("skip"),
            restore=names("restore"),
            needs_port_53=names("needs_port_53"),
            leave_out=names("leave_out"),
            reads=top.table("reads").mapping(),
            first_boot=tuple(
                FirstBoot(
                    name=row.string("name"),
                    files=row.strings("files"),
                    command=f"/{SCRIPTS}/{row.string('name')}",
                    before=row.strings("before", default=()),
                )
                for row in top.table_array("first_boot", "name")
            ),
        )
