"""Removes secrets from text: those that the machine stores, and whatever looks like one."""

from __future__ import annotations

import errno
import os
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
    # Private keys.
    r"(?s)()-----BEGIN [A-Z ]*PRIVATE KEY-----.*?(?:-----END [A-Z ]*-----|\Z)",
    # Data URLs.
    r"(\bdata:)[\w/+;=.-]{0,100},[^\s\"']+",
    # systemd's credentials.
    r"(\bsystemd\.(?:set[_-]credential(?:[_-]binary)?|setenv)=)[^\s\"]+",
    # Variables with telling names, such as API_KEY=….
    r"(\b[A-Z_\d]{0,60}(?:KEY|PASS|SECRET|TOKEN|WEBHOOK)[A-Z_\d]{0,60}=)(?:[^\"\\\n]|\\.)+",
    # User names that sshd rejects.
    r"(\b[Ii]nvalid user ).*?(?= (?:from )?\S+ port \d)",
    # Discovery tokens.
    r"(discovery[^\s]{0,200}/)[0-9a-f]{32}",
    # HTTP credentials.
    r"(?i)(\b(?:bearer|basic) )[\w.~+/=-]{8,}",
    # Settings with telling names, such as `password: …`.
    rf"(?i)({_WORDS}(?:[_-]\w{{1,40}})?(?:=|\"?: ))(?!null\b|true\b|false\b){_VALUE}",
    # Flags with telling names, such as `--token …`.
    rf"(?i)(--[\w-]{{0,40}}(?:{_WORDS}|creds|user)[ =]){_VALUE}",
    # Variables on a command line, such as `-e NAME=…`.
    rf"((?<!\S)(?:-e|--env|-E|--setenv)[ =][\w.]+=){_VALUE}",
    # Password hashes.
    r"()\$(?:1|2[abxy]|5|6|7|y|gy)\$[\w./$=]{16,}",
    # Recovery keys.
    r"()\b(?:[cbdefghijklnrtuv]{8}-){7}[cbdefghijklnrtuv]{8}\b",
    # JWTs.
    r"()\beyJ[\w-]{8,}\.[\w-]{8,}\.[\w-]*",
)
"""The patterns of secrets. Each begins with a group for the text that stays, which may be empty."""
_COMMAND_LINE = r"(?i)(command line(?::| parameters) \"?|/proc/cmdline <==\n)(.*)"
"""Matches the kernel's command line in a log or in the output of `tail`, after its label."""
_ARGUMENT = r"""([\w.-]+)=(?:"[^"]*"|\S)+|"[^"]*\""""
_PLAIN_ARGUMENTS = (
    r"console|dm[-_]mod\.\w+|init|lockdown|loglevel|lsm|mitigations|panic|root\w*"
    r"|strake\.(?:flavor|version)|systemd\.(?:log_level|mask|show_status|unit)"
)
"""The kernel arguments whose values stay, besides switches and small numbers."""
_LOCATION = r"((?:\S+: )?/[^\s:]+:\d+):? "
"""The place in a file with which a message may begin, such as `/etc/fstab:3: `."""
_OWN_WORDS = (
    r"Failed with result '[a-z-]+'\."
    r"|[\w ]+ exited, code=\w+,? status=[\w/]+"
    r"|DHCPv6 address [\w:/]+ [\w (),]+"
)
"""Messages of systemd that look as if they quoted something, and do not."""
_STORED = ("state/recovery-key", "etc/luks/*", "etc/cryptsetup-keys.d/*", "etc/credstore/*")
_MIN_LENGTH = 6
"""A stored secret that is shorter is not searched for."""
_MAX_BYTES = 4096


def stored(root: Path) -> Iterator[str]:
    """Yield the keys and credentials that the machine keeps as text."""
    paths = [path for pattern in _STORED for path in root.glob(pattern)]
    with suppress(OSError, UnicodeError):
        # A line of crypttab is `NAME DEVICE [KEY_FILE [OPTIONS]]`.
        lines = mounts.table((root / "etc/crypttab").read_text())
        key_files = [words[2] for words in lines if len(words) > 2]
        paths += [root / file.removeprefix("/") for file in key_files if file.startswith("/")]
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
    text = re.sub(_COMMAND_LINE, _hide_arguments, text)
    for pattern in _PATTERNS:
        text = re.sub(pattern, _hide, text)
    return text


def without_quotations(message: str) -> str:
    """Cut a message of systemd where it may begin to quote a setting or a command.

    No pattern recognizes every secret in a malformed line. The unit or the place in a file stays,
    and so does the description of an error number at the end.
    """
    if location := re.match(_LOCATION, message):
        return f"{location[1]}: {HIDDEN}"
    subject = re.match(r"\S+: ", message)
    start = subject.end() if subject else 0
    # A quotation may begin at a quote other than an apostrophe, at `=`, at a new line or at `: `.
    quotation = re.search(r"""(?<!\w)'|["`=\n]|: """, message[start:])
    if not quotation or re.fullmatch(_OWN_WORDS, message[start:]):
        return message
    kept = message[: start + quotation.start()]
    head, _, ending = message.rpartition(": ")
    ends_with_error_text = ending in map(os.strerror, errno.errorcode)
    if not ends_with_error_text:
        return f"{kept.rstrip()} {HIDDEN}"
    # If the colon before the error's text was all that looked like a quotation, nothing is hidden.
    return message if head == kept else f"{kept.rstrip()} {HIDDEN}: {ending}"


def _hide_arguments(line: re.Match[str]) -> str:
    def hide(argument: re.Match[str]) -> str:
        if re.fullmatch(rf"(?:{_PLAIN_ARGUMENTS})=.*|[\w.-]+=(?:-?\d\d?|on|off)", argument[0]):
            return argument[0]
        name = argument[1]
        return f"{name}={HIDDEN}" if name else HIDDEN

    label: str = line[1]
    arguments = line[2]
    return label + re.sub(_ARGUMENT, hide, arguments)


def _hide(match: re.Match[str]) -> str:
    kept: str = match[1]
    secret = match[0].removeprefix(kept)
    return kept + (f'"{HIDDEN}"' if secret.startswith('"') else HIDDEN)
