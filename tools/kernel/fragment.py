"""A parser for kernel config fragments. Each line sets one symbol and gives the reason.

    # Comment lines and blank lines are ignored.
    CONFIG_VETH=y  # container networking
    CONFIG_NR_CPUS=256  # the largest common machines have 192
    CONFIG_LSM="landlock,yama"  # the order of the security modules
    CONFIG_KEXEC=n  # could replace the verified kernel
    override CONFIG_USB_SUPPORT=y  # this brand runs on bare metal

Rules:
    1. A value is y, n, a decimal or hexadecimal number, or a string in double quotes.
       `m` is rejected, because this kernel has no loadable modules.
    2. The reason follows two spaces, `#` and a space, and has at least one letter.
    3. `override` replaces a setting from an earlier directory of fragments. Any other use
       of it is an error.
"""

from __future__ import annotations

import re
from dataclasses import dataclass
from pathlib import Path

from services.lib.text import textfile
from tools.kernel.errors import FragmentError

SUFFIX = ".config"

_LINE = re.compile(
    r"(?P<override>override )?CONFIG_(?P<symbol>[A-Za-z0-9_]+)="
    r"(?P<value>\"(?:[^\"\\]|\\.)*\"|[^\s\"]+)(?:  # (?P<reason>.*\S))?\s*"
)
_VALUE = re.compile(r"y|n|-?(?:0|[1-9][0-9]*)|0x[0-9a-fA-F]+|\".*\"")


@dataclass(frozen=True, slots=True)
class Setting:
    """A requested symbol value. `symbol` has no `CONFIG_` prefix, and `location` is file:line."""

    symbol: str
    value: str
    reason: str
    location: str
    override: bool = False

    def render(self) -> str:
        """Return the setting as a fragment line."""
        override = "override " if self.override else ""
        return f"{override}CONFIG_{self.symbol}={self.value}  # {self.reason}"


@dataclass(frozen=True, slots=True)
class Fragment:
    """A fragment file: its name and its settings in file order."""

    name: str
    settings: tuple[Setting, ...]


def parse(text: str, name: str) -> Fragment:
    """Parse a fragment.

    Raises:
        FragmentError: a line is malformed, has the value `m`, or has no reason.
    """
    lines = ((f"{name}:{number}", line) for number, line in enumerate(text.split("\n"), 1))
    settings = (_parse_line(line, location) for location, line in lines if _is_setting(line))
    return Fragment(name, tuple(settings))


def load_directory(directory: Path) -> tuple[Fragment, ...]:
    """Parse all fragments in a directory, sorted by file name.

    Raises:
        FragmentError: the directory has no fragments, or a fragment is malformed or not UTF-8.
    """
    paths = sorted(directory.glob(f"*{SUFFIX}"))
    if not paths:
        raise FragmentError(f"{directory} contains no fragments (*{SUFFIX})")
    return tuple(parse(textfile.read(path, FragmentError), path.name) for path in paths)


def _is_setting(line: str) -> bool:
    return bool(line.strip()) and not line.startswith("#")


def _parse_line(line: str, location: str) -> Setting:
    match = _LINE.fullmatch(line)
    if not match:
        raise FragmentError(
            f"{location}: invalid line: {line.strip()}",
            "write CONFIG_NAME=value, two spaces, # and the reason",
        )
    symbol = match["symbol"]
    value = match["value"]
    if value == "m":
        raise FragmentError(
            f"{location}: CONFIG_{symbol}=m requests a module",
            "use =y: this kernel has no loadable modules",
        )
    if not _VALUE.fullmatch(value):
        raise FragmentError(
            f"{location}: CONFIG_{symbol} has the value {value}",
            'a value is y, n, a number, or "text" in double quotes',
        )
    reason = match["reason"] or ""
    if not any(char.isalpha() for char in reason):
        raise FragmentError(
            f"{location}: CONFIG_{symbol} has no reason", "end the line with  # REASON"
        )
    return Setting(symbol, value, reason, location, override=match["override"] is not None)
