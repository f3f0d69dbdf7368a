"""Parse and print numbers of bytes.

New output should use `format_size`. The other styles are those of released commands, and of the
programs that they imitate.
"""

from __future__ import annotations

import re

_SIZE = r"(?ai)(\d{1,20}(?:\.\d+)?)\s*([KMGTP]?)i?B?"
_UNITS = "BKMGTP"
_SI_UNITS = ("B", "kB", "MB", "GB", "TB", "PB", "EB")


def parse_size(text: str) -> int:
    """Return the bytes of a size such as `512M`, `512Mi` or `1.5 GiB`. Raises ValueError.

    As in Docker and systemd, every unit is a power of 1024.
    """
    match = re.fullmatch(_SIZE, text)
    if match is None:
        raise ValueError("expected a size such as 512M or 2G")
    return int(float(match[1]) * 1024 ** _UNITS.index(match[2].upper() or "B"))


def format_size(size: int) -> str:
    """Format a size with an SI unit, as etcdctl does: `20 kB`, `1.5 MB`."""
    if size < 10:
        return f"{size} B"
    power = min((len(str(size)) - 1) // 3, len(_SI_UNITS) - 1)
    value = int(size / 1000**power * 10 + 0.5) / 10  # Round half up, to one decimal.
    decimals = 1 if value < 10 else 0
    return f"{value:.{decimals}f} {_SI_UNITS[power]}"


def megabytes(size: float, spec: str = ",.0f") -> str:
    """Format a size as `1,234 MB`. `spec` is the format specification of the number."""
    return f"{size / 1e6:{spec}} MB"


def megabytes_of(part: int, whole: int, whole_spec: str = ".1f") -> str:
    """Format a part of a size as `1.5 of 20.0 MB`."""
    return f"{part / 1e6:.1f} of {megabytes(whole, whole_spec)}"


def mebibytes(size: int) -> str:
    """Format a size as `64 MiB`, rounded down."""
    return f"{size >> 20} MiB"


def nearest_mebibytes(size: int) -> str:
    """Format a size as `1,024 MiB`, rounded to the nearest."""
    return f"{size / (1 << 20):,.0f} MiB"


def exact_size(size: int) -> str:
    """Format a size without rounding, so that `parse_size` returns it: `1536M`, `1000B`."""
    power = max(power for power in range(5) if size % 1024**power == 0)
    return f"{size // 1024**power}{_UNITS[power]}"


def lsblk_size(size: int) -> str:
    """Format a size as lsblk does: `512M`, `931.5G`."""
    power = min(4, max(0, size.bit_length() - 1) // 10)
    return f"{size / 1024**power:.1f}".removesuffix(".0") + _UNITS[power]


def three_digit_size(size: float) -> str:
    """Format a size for a narrow column: `512M`, `1.25G`."""
    for unit in ("", "K", "M", "G"):
        if size < 999.5:
            return f"{size:.3g}{unit}"
        size /= 1024
    return f"{size:.3g}T"


def rkt_size(size: float) -> str:
    """Format a size as rkt does: `1.5MiB`, `20GiB`."""
    for unit in ("B", "KiB", "MiB", "GiB"):
        if size < 1024 or unit == "GiB":
            break
        size /= 1024
    return f"{size:.1f}{unit}" if size < 10 and unit != "B" else f"{size:.0f}{unit}"
