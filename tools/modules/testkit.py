"""Kernel modules that consist of their .modinfo section, and a brand that has drivers."""

from __future__ import annotations

import shutil
import struct
from pathlib import Path

from tools.brand import Brand, load_brand

RELEASE = "6.12.0-amd64"
_ROOT = Path(__file__).resolve().parents[2]


def module(name: str, *fields: str, kernel: str = RELEASE) -> bytes:
    """Return an ELF file whose .modinfo has the fields, such as `depends=ext4`."""
    info = "".join(f"{each}\0" for each in (*fields, f"name={name}", f"vermagic={kernel} SMP "))
    names = b"\0.modinfo\0.shstrtab\0"
    header = 64
    body = info.encode() + names
    sections = (
        bytes(header),
        struct.pack("<IIQQQQIIQQ", 1, 1, 0, 0, header, len(info), 0, 0, 1, 0),
        struct.pack("<IIQQQQIIQQ", 10, 3, 0, 0, header + len(info), len(names), 0, 0, 1, 0),
    )
    layout = struct.pack("<HHIQQQI6H", 1, 62, 1, 0, 0, header + len(body), 0, 64, 0, 0, 64, 3, 2)
    return b"\x7fELF\2\1\1".ljust(16, b"\0") + layout + body + b"".join(sections)


def brand_with(directory: Path, tables: str) -> Brand:
    """Copy the default brand to `directory` if that is missing, and add TOML to its brand.toml."""
    if not directory.exists():
        shutil.copytree(_ROOT / "os/brands/strake", directory, copy_function=shutil.copyfile)
    with (directory / "brand.toml").open("a") as file:
        file.write(f"\n{tables}")
    return load_brand(directory)
