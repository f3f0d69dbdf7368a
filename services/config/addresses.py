"""Substitution of `$private_ipv4` and the other address variables, before a config is parsed.

The rules are those of coreos-cloudinit. `\\$private_ipv4` becomes a literal `$private_ipv4`. An
unknown address becomes the empty string. If a variable directly follows itself, the second
occurrence is not replaced.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from pathlib import Path

from services.config.desired import EnvFile, Finding, Level

NAMES = ("public_ipv4", "private_ipv4", "public_ipv6", "private_ipv6")

ENVIRONMENT = "/etc/environment"
_SAVED_ADDRESS = re.compile(r"^COREOS_(P\w+_IPV[46])=([0-9A-Fa-f.:]+)$", re.MULTILINE)

UNSUBSTITUTED = {name: f"${name}" for name in NAMES}
"""Maps each variable to itself, for checking a config that is meant for another machine."""


def substitute(text: str, addresses: Mapping[str, str], findings: list[Finding]) -> str:
    """Replace the address variables in `text`. Line numbers are preserved."""
    if "$p" not in text:
        return text
    for name in NAMES:
        # The pattern includes the character before the variable, which must not be a backslash.
        pattern = re.compile(rf"([^\\]|^)\${name}")
        address = addresses.get(name, "")
        if not address and (match := pattern.search(text)):
            reason = f"${name} is unknown on this machine: it is replaced by an empty string"
            findings.append(Finding(Level.WARNING, _line(text, match), reason))
        text = pattern.sub(rf"\g<1>{address}", text)
        # What still matches followed another occurrence, unless the variable maps to itself.
        if address != f"${name}" and (match := pattern.search(text)):
            reason = f"${name} is not replaced: it directly adjoins another variable"
            findings.append(Finding(Level.WARNING, _line(text, match), reason))
        text = text.replace(f"\\${name}", f"${name}")
    return text


def _line(text: str, match: re.Match[str]) -> int:
    return text.count("\n", 0, match.end()) + 1


def load_saved(root: Path = Path("/")) -> dict[str, str]:
    """Return the addresses that were saved in /etc/environment."""
    path = root / ENVIRONMENT.removeprefix("/")
    text = path.read_text(errors="replace") if path.exists() else ""
    return {name.lower(): address for name, address in _SAVED_ADDRESS.findall(text)}


def environment(addresses: Mapping[str, str]) -> EnvFile | None:
    """Return the `COREOS_*` address variables for /etc/environment, or None if there are none."""
    known = {name: addresses.get(name, "") for name in NAMES}
    values = tuple(
        (f"COREOS_{name.upper()}", address)
        for name, address in known.items()
        if address not in ("", UNSUBSTITUTED[name])
    )
    return EnvFile(ENVIRONMENT, values) if values else None
