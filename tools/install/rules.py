"""The parser of `install.toml`, which adjusts how dpkg installs a brand's packages.

Each of these tables maps a name or a pattern to the reason for the entry:

    [tools]          packages that the installation needs, such as debconf. They are shipped only if
                     one of the brand's packages needs them
    [emulator]       the package that runs another architecture's programs
    [assumed]        packages of the base, such as mawk, that maintainer scripts use without
                     depending on them. They are always in the scratch root
    [skip]           programs that are replaced by one that does nothing during the installation,
                     such as update-initramfs
    [restore]        files, such as usr/bin/iconv, that the image normally leaves out of the base's
                     packages. They go into the layer although dpkg has not changed them
    [needs_port_53]  DNS servers; if one is installed, systemd-resolved does not listen on port 53
    [leave_out]      files that never go into the layer

`[reads]` maps a file of a brand's overlay to the package whose script reads it, as in
`"etc/locale.gen" = "locales"`. Such a file is put into the scratch root before dpkg runs.

`[[first_boot]]` is for files that each machine must make for itself, such as a private key. `name`
is the package, and the image leaves out its `files`. On the machine, the script first-boot/NAME
makes them, ahead of the units in `before`.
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
