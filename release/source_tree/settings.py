"""Rewrite hand-edited configuration files without changing their encoding details."""

import codecs
from pathlib import Path

from services.lib import files


def rewrite(path: Path, text: str) -> None:
    """Atomically replace the text of a file, preserving its byte-order mark and line endings."""
    before = path.read_bytes()
    newline = next((newline for newline in (b"\r\n", b"\r") if newline in before), b"\n")
    bom = codecs.BOM_UTF8 if before.startswith(codecs.BOM_UTF8) else b""
    files.write(path, bom + text.encode().replace(b"\n", newline))
