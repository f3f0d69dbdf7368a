"""What a platform says of the machine that runs on it."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace

from services.config.errors import ConfigError
from services.config.ssh_keys import is_public_key

TYPE_CHECKING = False
if TYPE_CHECKING:
    from services.config.desired import File  # a machine that got a key alone needs none of it

LIMIT = 4 << 20
"""No platform gives more bytes at once: clouds have 16 to 256 KiB of user data and 1 MiB of
metadata, drives 3 MiB.
"""
_LONGEST_NAME = 64
"""As Linux has it."""
_NAME = re.compile(r"[A-Za-z0-9]([A-Za-z0-9.-]*[A-Za-z0-9])?")


class SourceError(ConfigError):
    """A platform does not give what it should."""


@dataclass(frozen=True, slots=True)
class Metadata:
    """All that is known. Several of them join by `then`."""

    platform: str = ""
    user_data: bytes | None = None
    """As the owner gave it: its kind and encoding are still to be found out."""
    vendor_data: bytes | None = None
    """What whoever made the machine wants. It is applied first, and the user's goes over it."""
    hostname: str = ""
    keys: tuple[str, ...] = ()
    """SSH keys for `core`."""
    addresses: Mapping[str, str] = field(default_factory=dict)
    """`private_ipv4`, `public_ipv4`, `private_ipv6`, `public_ipv6`."""
    files: tuple[File, ...] = ()
    """The platform's network settings, where it has no DHCP. They hold for one boot."""
    first_boot_only: bool = False
    """The user data is there at the first start only: whoever applies it has to keep it."""
    complete: bool = True
    """Whether the platform was asked for all of it, and answered."""
    notes: tuple[str, ...] = ()
    """Lines for the machine's owner: what could not be had or understood."""

    def then(self, other: Metadata | None) -> Metadata:
        """This and another. What only one of them can say is said by the first that knows it."""
        if other is None:
            return self
        mine = self.user_data is not None
        return replace(
            self,
            platform=self.platform or other.platform,
            user_data=self.user_data if mine else other.user_data,
            first_boot_only=self.first_boot_only if mine else other.first_boot_only,
            vendor_data=other.vendor_data if self.vendor_data is None else self.vendor_data,
            hostname=self.hostname or other.hostname,
            keys=tuple(dict.fromkeys((*self.keys, *other.keys))),
            addresses={**other.addresses, **self.addresses},
            files=self.files or other.files,
            complete=self.complete and other.complete,
            notes=tuple(dict.fromkeys((*self.notes, *other.notes))),
        )


def valid_keys(lines: Iterable[str]) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """SSH keys as authorized_keys has them, and a note for each line that is none."""
    keys, notes = [], []
    for line in lines:
        key = line.strip()
        if is_public_key(key):
            keys.append(key)
        elif key and not key.startswith("#"):
            notes.append(f"no SSH key: {key[:40]}")
    return tuple(dict.fromkeys(keys)), tuple(notes)


def host_name(text: str) -> str:
    """A name that Linux takes: the first of several, shortened at a dot; "" if there is none."""
    name = (text.split() or [""])[0].strip(".")
    if len(name) > _LONGEST_NAME:
        name = name.partition(".")[0][:_LONGEST_NAME].rstrip("-")
    return name if _NAME.fullmatch(name) else ""


def known(**addresses: str | None) -> dict[str, str]:
    """Those addresses that are there."""
    stripped = {name: (address or "").strip() for name, address in addresses.items()}
    return {name: address for name, address in stripped.items() if address}
