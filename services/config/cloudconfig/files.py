"""`write_files`: files with their content, owner and mode."""

from __future__ import annotations

import binascii
from collections.abc import Iterator, Sequence
from posixpath import normpath

from services.config import packing, writable_paths
from services.config.cloudconfig.values import Record, Report
from services.config.desired import File

_PLAIN = frozenset(("", "text/plain", "plain", "utf-8", "utf8"))
_BASE64 = frozenset(("b64", "base64"))
_GZIP = frozenset(("gz", "gzip"))


class ContentError(Exception):
    """Some content is not what its encoding says: nothing of the text is to be trusted."""


def read(records: Sequence[Record], report: Report) -> Iterator[File]:
    """The files that can be written.

    Raises:
        ContentError: when all are read, if one could not be decoded.
    """
    damaged = False
    for record in records:
        encoding = record.text("encoding")
        try:
            content = _decoded(record, encoding, report)
        except (ValueError, packing.PackingError):
            text = f'content cannot be decoded as "{encoding}"'
            report.error(record.line_of("content"), text)
            damaged = True
            continue
        path, mode = _path(record, report), _mode(record.text("permissions"))
        if path and mode is not None:
            user, parted, group = record.text("owner").strip().partition(":")
            yield File(path, content, mode, user, group or (user if parted else ""))
    if damaged:
        raise ContentError


def _decoded(record: Record, encoding: str, report: Report) -> bytes:
    """The content as it will be in the file. Raises ValueError, or PackingError."""
    scalar = record.scalar("content")
    data = scalar.content if scalar else b""
    kinds = encoding.lower().split("+")
    if encoding.lower() in _PLAIN:
        kinds = []
    if encoding and (encoding != encoding.lower() or not kinds):
        meant = "+".join(kinds) or "it stands"
        report.warning(record.line_of("encoding"), f"invalid value {encoding}: read as {meant}")
    if kinds and kinds[-1] in _BASE64:
        data = binascii.a2b_base64(b"".join(data.split()), strict_mode=True)
        kinds.pop()
    if kinds and kinds[-1] in _GZIP:
        if not data.startswith(b"\x1f\x8b"):
            raise ValueError("no gzip")
        data = packing.gunzip(data)
        kinds.pop()
    if kinds:
        cure = "want base64, gzip or gzip+base64"
        report.error(record.line_of("encoding"), f"invalid value {encoding}: {cure}")
        raise ValueError("no encoding")
    return data


def _mode(permissions: str) -> int | None:
    """What a new file may be used for; None for no permissions at all, which are told already."""
    try:
        mode = int(permissions or "644", 8)
    except ValueError:
        return None
    return mode if 0 <= mode <= 0o7777 else None


def _path(record: Record, report: Report) -> str:
    """A cleaned path where a file can be; "" without one."""
    line = record.line_of("path")
    written = record.text("path").strip()
    if not written:
        report.remark(line, "a file without a path is skipped")
        return ""
    path = "/" + normpath("/" + written).lstrip("/")
    if cure := writable_paths.obstacle(path):
        report.error(line, f"file cannot be written to a read-only filesystem: {path}: {cure}")
        return ""
    if reason := writable_paths.idle(path):
        report.remark(line, f"{path} has no effect: {reason}")
    return path
