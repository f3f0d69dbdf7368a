"""Parser for ELF headers, based on pyelftools.

Only the ELF header, the program headers and the dynamic table with its strings are read. Section
headers are ignored, as they are by ld.so.
"""

from __future__ import annotations

import functools
import os
import struct
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, BinaryIO

from elftools.common.exceptions import ELFError
from elftools.common.utils import struct_parse
from elftools.construct import ConstructError
from elftools.elf.structs import ELFStructs

from tools.elf.errors import ElfError
from tools.elf.model import ElfInfo, Kind, Relro, Stack

MAGIC = b"\x7fELF"

MAX_SEGMENTS = 512
MAX_DYNAMIC = 1 << 20
MAX_STRING = 4096

DT_NULL = 0
DT_NEEDED = 1
DT_STRTAB = 5
DT_SONAME = 14
DT_RPATH = 15
DT_TEXTREL = 22
DT_BIND_NOW = 24
DT_RUNPATH = 29
DT_FLAGS = 30
DT_FLAGS_1 = 0x6FFFFFFB
DF_TEXTREL = 0x4
DF_BIND_NOW = 0x8
DF_1_NOW = 0x1
DF_1_PIE = 0x08000000
PF_X = 1
EI_CLASS = 4
EI_DATA = 5
EI_NIDENT = 16

# pyelftools raises the first two. ValueError and OverflowError come from seeking to an out-of-range
# offset in a corrupt header. ValueError also covers UnicodeDecodeError.
_MALFORMED = (ELFError, ConstructError, struct.error, ValueError, OverflowError)
_HINT = "the file is corrupt or not for Linux: rebuild or drop the package that provides it"

Entries = Sequence[tuple[int, int]]
"""The dynamic table: (tag, value) in file order, without the final DT_NULL."""


@dataclass(frozen=True, slots=True)
class _Segment:
    kind: str
    offset: int
    address: int
    size: int
    flags: int


def read_elf(stream: BinaryIO, name: str) -> ElfInfo:
    """Parse the ELF file in a seekable stream. `name` identifies the file in error messages.

    Raises:
        ElfError: the file is not ELF, or is truncated or inconsistent.
    """
    try:
        return _parse(stream)
    except ElfError as error:
        raise ElfError(f"{name}: {error.message}", _HINT) from error
    except _MALFORMED as error:
        raise ElfError(f"{name}: malformed ELF headers ({type(error).__name__})", _HINT) from error


def _parse(stream: BinaryIO) -> ElfInfo:
    structs = _structs(stream)
    header: Mapping[str, Any] = struct_parse(structs.Elf_Ehdr, stream, stream_pos=0)
    segments = tuple(_segments(stream, structs, header))
    entries = tuple(_dynamic(stream, structs, segments))
    string_table = _file_offset(segments, _value(entries, DT_STRTAB))
    interpreter = _interpreter(stream, segments)
    tags = {tag for tag, _ in entries}
    flags = _value(entries, DT_FLAGS)
    flags_1 = _value(entries, DT_FLAGS_1)
    is_program = bool(interpreter or flags_1 & DF_1_PIE)
    bind_now = DT_BIND_NOW in tags or bool(flags & DF_BIND_NOW) or bool(flags_1 & DF_1_NOW)
    sonames = _strings(stream, string_table, entries, DT_SONAME)
    return ElfInfo(
        kind=_kind(str(header["e_type"]), position_independent_program=is_program),
        machine=str(header["e_machine"]),
        bits=structs.elfclass,
        interpreter=interpreter,
        soname=sonames[0] if sonames else "",
        needed=_strings(stream, string_table, entries, DT_NEEDED),
        rpath=_split(_strings(stream, string_table, entries, DT_RPATH)),
        runpath=_split(_strings(stream, string_table, entries, DT_RUNPATH)),
        textrel=DT_TEXTREL in tags or bool(flags & DF_TEXTREL),
        relro=_relro(segments, bind_now),
        stack=_stack(segments),
    )


def _structs(stream: BinaryIO) -> ELFStructs:
    """Return the struct layouts for the class and byte order in the file's e_ident."""
    stream.seek(0)
    ident = stream.read(EI_NIDENT)
    if len(ident) < EI_NIDENT or not ident.startswith(MAGIC):
        raise ElfError("not an ELF file")
    bits = {1: 32, 2: 64}.get(ident[EI_CLASS])
    little_endian = {1: True, 2: False}.get(ident[EI_DATA])
    if bits is None or little_endian is None:
        raise ElfError(f"unknown ELF class {ident[EI_CLASS]} or byte order {ident[EI_DATA]}")
    return _layouts(little_endian, bits)


@functools.lru_cache
def _layouts(little_endian: bool, bits: int) -> ELFStructs:
    structs = ELFStructs(little_endian=little_endian, elfclass=bits)
    structs.create_basic_structs()
    structs.create_advanced_structs()
    return structs


def _segments(
    stream: BinaryIO, structs: ELFStructs, header: Mapping[str, Any]
) -> Iterator[_Segment]:
    count = header["e_phnum"]
    entry_size = header["e_phentsize"]
    start = header["e_phoff"]
    if count > MAX_SEGMENTS:
        raise ElfError(f"too many program headers: {count}, the limit is {MAX_SEGMENTS}")
    if count and entry_size < structs.Elf_Phdr.sizeof():
        raise ElfError(f"program headers of {entry_size} bytes are too short")
    for index in range(count):
        raw = struct_parse(structs.Elf_Phdr, stream, stream_pos=start + index * entry_size)
        yield _Segment(
            str(raw["p_type"]),
            raw["p_offset"],
            raw["p_vaddr"],
            raw["p_filesz"],
            raw["p_flags"],
        )


def _dynamic(
    stream: BinaryIO, structs: ELFStructs, segments: Sequence[_Segment]
) -> Iterator[tuple[int, int]]:
    segment = _find_segment(segments, "PT_DYNAMIC")
    if segment is None:
        return
    if segment.size > MAX_DYNAMIC:
        raise ElfError(f"dynamic table has {segment.size} bytes, the limit is {MAX_DYNAMIC}")
    byte_order = "<" if structs.little_endian else ">"
    entry = struct.Struct(byte_order + ("II" if structs.elfclass == 32 else "QQ"))
    data = _read(stream, segment.offset, segment.size)
    whole_entries = data[: len(data) - len(data) % entry.size]
    for tag, value in entry.iter_unpack(whole_entries):
        if tag == DT_NULL:
            return
        yield tag, value


def _strings(
    stream: BinaryIO, table_offset: int | None, entries: Entries, wanted_tag: int
) -> tuple[str, ...]:
    """Return the strings of all entries with a tag. Their values are offsets into the table."""
    offsets = tuple(value for tag, value in entries if tag == wanted_tag)
    if not offsets:
        return ()
    if table_offset is None:
        raise ElfError("the dynamic string table is not in a loadable segment")
    return tuple(_string(stream, table_offset + offset) for offset in offsets)


def _string(stream: BinaryIO, offset: int) -> str:
    stream.seek(offset)
    text, terminator, _ = stream.read(MAX_STRING).partition(b"\0")
    if not terminator:
        raise ElfError(f"unterminated string at offset {offset}")
    return text.decode("utf-8")


def _interpreter(stream: BinaryIO, segments: Sequence[_Segment]) -> str:
    segment = _find_segment(segments, "PT_INTERP")
    if segment is None:
        return ""
    if segment.size > MAX_STRING:
        raise ElfError(f"interpreter path is too long: {segment.size} bytes")
    return _read(stream, segment.offset, segment.size).rstrip(b"\0").decode("utf-8")


def _read(stream: BinaryIO, offset: int, size: int) -> bytes:
    stream.seek(offset)
    data = stream.read(size)
    if len(data) != size:
        raise ElfError(f"truncated: expected {size} bytes at offset {offset}, got {len(data)}")
    return data


def _find_segment(segments: Sequence[_Segment], kind: str) -> _Segment | None:
    return next((segment for segment in segments if segment.kind == kind), None)


def _file_offset(segments: Sequence[_Segment], address: int) -> int | None:
    for segment in segments:
        delta = address - segment.address
        if segment.kind == "PT_LOAD" and 0 <= delta < segment.size:
            return segment.offset + delta
    return None


def _value(entries: Entries, wanted_tag: int) -> int:
    return next((value for tag, value in entries if tag == wanted_tag), 0)


def _split(paths: Sequence[str]) -> tuple[str, ...]:
    return tuple(part for path in paths for part in path.split(os.pathsep) if part)


def _kind(e_type: str, position_independent_program: bool) -> Kind:
    if e_type == "ET_DYN":
        return Kind.PIE if position_independent_program else Kind.LIBRARY
    return {"ET_EXEC": Kind.PROGRAM, "ET_REL": Kind.OBJECT}.get(e_type, Kind.OTHER)


def _relro(segments: Sequence[_Segment], bind_now: bool) -> Relro:
    if _find_segment(segments, "PT_GNU_RELRO") is None:
        return Relro.NONE
    return Relro.FULL if bind_now else Relro.PARTIAL


def _stack(segments: Sequence[_Segment]) -> Stack:
    segment = _find_segment(segments, "PT_GNU_STACK")
    if segment is None:
        return Stack.UNMARKED
    return Stack.EXECUTABLE if segment.flags & PF_X else Stack.NX
