"""Unpack a driver's sources, and pick the files of its package that accompany the modules."""

from __future__ import annotations

import os
import re
import shutil
from collections.abc import Iterator
from dataclasses import dataclass, replace
from pathlib import Path

from services.lib.proc import ProgramNotFound
from services.lib.text import textfile
from tools.debian.deb import Deb
from tools.debian.errors import DebError
from tools.debian.unpack import Unpacker
from tools.image.tree.nodes import Kind, Node, from_directory
from tools.module_settings import Driver, module_name
from tools.modules.errors import ModuleError

DKMS_CONF = "dkms.conf"

_MAKEFILES = ("Kbuild", "Makefile")
LEFTOVERS = ("*.ko", ".*.cmd", "*.mod", "*.mod.c", "modules.order", ".git", "*~", ".*.sw?")
"""What a build by hand or an editor leaves behind. Without its .cmd file, an object is remade."""
_NOTICE = re.compile(r"(?i)(copying|copyright|licen[cs]e|notice)([._-](?![ch]$).*)?")
"""The name of a licence file, such as COPYING or LICENSE.txt, but not a source like license.c."""
_SHIPPED = re.compile(r"(?:etc|usr/lib)/((?:modprobe\.d|udev|firmware)/.+)")
_LOAD_LIST = re.compile(r"(etc|usr/lib)/modules-load\.d/[^/]+\.conf")
_FOR_THE_BUILD = ("usr/src/", "usr/share/")


@dataclass(frozen=True, slots=True)
class Sources:
    """A driver's sources in scratch directories.

    Attributes:
        directories: each has a dkms.conf, or else a makefile. A package may have several.
        notice: the copyright notice and licence.
        package, version: the name and version of the package, if there is one.
        files: the package's udev rules, modprobe options and firmware, at their paths in the image.
        load: the modules that the package wants loaded at boot.
        left_out: the package's other files, except for sources and documentation.
    """

    directories: tuple[Path, ...]
    notice: str
    package: str = ""
    version: str = ""
    files: tuple[Node, ...] = ()
    load: tuple[str, ...] = ()
    left_out: tuple[str, ...] = ()


def from_source_directory(driver: Driver, source: Path, scratch: Path, epoch: int) -> Sources:
    """Copy a source directory to `scratch`. Raises ModuleError."""
    names = [name for name in (DKMS_CONF, *_MAKEFILES) if (source / name).is_file()]
    if not names:
        raise ModuleError(
            f"{driver.name}: {source} has no {DKMS_CONF}, Kbuild or Makefile",
            "put the sources there, or set package in its [[kernel_module]] table",
        )
    shutil.copytree(source, scratch, ignore=shutil.ignore_patterns(*LEFTOVERS))
    # A patch that dkms.conf names may expect the makefiles as they are.
    to_convert = [DKMS_CONF] if DKMS_CONF in names else names
    for name in to_convert:
        (scratch / name).write_bytes(_with_plain_line_ends(source / name))
    for path in (scratch, *scratch.rglob("*")):
        path.chmod(0o755 if path.stat().st_mode & 0o100 else 0o644)
        os.utime(path, (epoch, epoch))
    notices = (path for path in sorted(source.iterdir()) if _NOTICE.fullmatch(path.name))
    return Sources((scratch,), "\n".join(_text(path) for path in notices if path.is_file()))


def from_package(driver: Driver, path: Path, scratch: Path, epoch: int) -> Sources:
    """Unpack a DKMS package to `scratch`. Raises ModuleError and DebError."""
    deb = Deb(path)
    scratch.mkdir(parents=True)
    try:
        control = deb.control()
        Unpacker(scratch, epoch).add(deb, driver.package)
    except DebError as error:
        if not isinstance(error.__cause__, ProgramNotFound):
            raise
        raise ModuleError(
            f"{driver.name}: {driver.package} is compressed with zstd, which the build lacks",
            'add build_packages = ["zstd"] to its [[kernel_module]] table, and lock again',
        ) from error
    directories = tuple(sorted(each.parent for each in scratch.glob(f"usr/src/*/{DKMS_CONF}")))
    if not directories:
        raise ModuleError(
            f"{driver.name}: {driver.package} is not a DKMS package: "
            f"it has no /usr/src/*/{DKMS_CONF}",
            "the names of DKMS packages end in -dkms",
        )
    name = control["package"]
    files = []
    load: list[str] = []
    left_out = []
    for node in from_directory(scratch, name):
        if node.kind is Kind.DIRECTORY or node.path.startswith(_FOR_THE_BUILD):
            continue
        if shipped := _SHIPPED.fullmatch(node.path):
            files.append(replace(node, path=f"usr/lib/{shipped[1]}"))
        elif _LOAD_LIST.fullmatch(node.path):
            load += _listed_modules(_text(scratch / node.path))
        else:
            left_out.append(f"/{node.path}")
    notice = scratch / "usr/share/doc" / name / "copyright"
    return Sources(
        directories=directories,
        notice=_text(notice) if notice.is_file() else "",
        package=name,
        version=control["version"],
        files=tuple(files),
        load=tuple(load),
        left_out=tuple(left_out),
    )


def _listed_modules(text: str) -> Iterator[str]:
    for line in map(str.strip, text.splitlines()):
        if line and not line.startswith(("#", ";")):
            yield module_name(line)


def _with_plain_line_ends(path: Path) -> bytes:
    """Return a file without a BOM and CRLF, which neither bash nor make accepts.

    The file is not decoded, because its comments may be in any 8-bit encoding.
    """
    data = path.read_bytes()
    if b"\0" in data:
        # NUL bytes suggest UTF-16. This call is only for its error, which names the encoding.
        textfile.read(path, ModuleError)
    return data.removeprefix("\ufeff".encode()).replace(b"\r\n", b"\n")


def _text(path: Path) -> str:
    return textfile.normalize(path.read_bytes().decode("utf-8", "replace"))
