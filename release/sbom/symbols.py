"""List the exported symbols of shared libraries, so that the ABI of releases can be compared."""

from __future__ import annotations

import io
import tarfile
from collections.abc import Iterator

from elftools.common.exceptions import ELFError
from elftools.common.utils import struct_parse
from elftools.elf.dynamic import DynamicSegment
from elftools.elf.elffile import ELFFile

_ELF = b"\x7fELF"
_LIBRARY = ".so"
_EXPORTED = ("STB_GLOBAL", "STB_WEAK")


def symbols_of(archive: tarfile.TarFile) -> dict[str, list[str]]:
    """Return the exported dynamic symbols of every shared library in a tar archive, by path."""
    symbols = {}
    for member in archive:
        name = member.name.removeprefix("./")
        stream = archive.extractfile(member) if member.isreg() else None
        if stream is not None and _LIBRARY in name.rpartition("/")[2]:
            data = stream.read()
            if data.startswith(_ELF):
                symbols[name] = exported_symbols(data)
    return symbols


def exported_symbols(data: bytes) -> list[str]:
    """Return the sorted names of an ELF file's exported symbols. A corrupt file has none."""
    try:
        elf = ELFFile(io.BytesIO(data))
        segments = (
            segment for segment in elf.iter_segments() if isinstance(segment, DynamicSegment)
        )
        return sorted({name for segment in segments for name in _exported(segment, data) if name})
    except (ELFError, ValueError, KeyError, AttributeError):
        return []


def _exported(segment: DynamicSegment, data: bytes) -> Iterator[str]:
    # `iter_symbols` searches the dynamic tags again for every symbol, which takes far longer.
    _, symbols_offset = segment.get_table_offset("DT_SYMTAB")
    _, strings_offset = segment.get_table_offset("DT_STRTAB")
    if symbols_offset is None or strings_offset is None:
        return
    layout = segment.elffile.structs.Elf_Sym
    stream = io.BytesIO(data)
    stream.seek(symbols_offset)
    for _ in range(segment.num_symbols()):
        symbol = struct_parse(layout, stream)
        if symbol["st_shndx"] != "SHN_UNDEF" and symbol["st_info"]["bind"] in _EXPORTED:
            start = strings_offset + symbol["st_name"]
            yield data[start : data.index(b"\0", start)].decode("utf-8", "replace")
