"""Removes secrets from text: those that the machine stores, and whatever looks like one."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from contextlib import suppress
from pathlib import Path

from services.lib.machine import mounts
from services.lib.text import redaction
from services.lib.text.redaction import HIDDEN

_WORDS = r"(?:pass(?:word|wd|phrase)?|pwd|secret|token|credentials?|(?:api|access|private)[_-]?key)"
_VALUE = r"""(?:"(?:[^"\\\n]|\\.)*"|'[^'\n]*'|\S+)"""
_PATTERNS = (
    r"(?s)()-----BEGIN [A-Z ]*PRIVATE KEY-----.*?(?:-----END [A-Z ]*-----|\Z)",
    r"(discovery[^\s]{0,200}/)[0-9a-f]{32}",
    r"(?i)(\b(?:bearer|basic) )[\w.~+/=-]{8,}",
    rf"(?i)({_WORDS}(?:[_-]\w{{1,40}})?(?:=|\"?: ))(?!null\b|true\b|false\b){_VALUE}",
    rf"(?i)(--[\w-]{{0,40}}(?:{_WORDS}|creds|user)[ =]){_VALUE}",
    rf"((?<!\S)(?:-e|--env|-E|--setenv)[ =][\w.]+=){_VALUE}",
    r"()\$(?:1|2[abxy]|5|6|7|y|gy)\$[\w./$=]{16,}",
    r"()\b(?:[cbdefghijklnrtuv]{8}-){7}[cbdefghijklnrtuv]{8}\b",
    r"()\beyJ[\w-]{8,}\.[\w-]{8,}\.[\w-]*",
)
"""The first group of each stays. The last ones are password hashes, recovery keys and JWTs."""
_STORED = ("state/recovery-key", "etc/luks/*", "etc/cryptsetup-keys.d/*", "etc/credstore/*")
_MIN_LENGTH, _MAX_BYTES = 6, 4096


def stored(root: Path) -> Iterator[str]:
    """Yield the keys and credentials that the machine keeps as text."""
    paths = [path for pattern in _STORED for path in root.glob(pattern)]
    with suppress(OSError, UnicodeError):
        lines = mounts.table((root / "etc/crypttab").read_text())
        paths += [root / words[2][1:] for words in lines if words[2:] and words[2].startswith("/")]
    for path in paths:
        with suppress(OSError, UnicodeError):
            if path.is_file() and path.stat().st_size <= _MAX_BYTES:
                yield path.read_text().strip()


def redact(text: str, known: Iterable[str] = ()) -> str:
    """Return a text with `HIDDEN` in place of each secret."""
    for secret in known:
        if len(secret) >= _MIN_LENGTH:
            text = text.replace(secret, HIDDEN)
    text = redaction.redact(text)
    for pattern in _PATTERNS:
        text = re.sub(pattern, _hide, text)
    return text


def _hide(match: re.Match[str]) -> str:
    is_quoted = match[0][len(match[1]) :].startswith('"')
    return match[1] + (f'"{HIDDEN}"' if is_quoted else HIDDEN)
