"""The instance metadata that datasources return, and helpers that validate it."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace

from services.config.desired import File
from services.config.errors import ConfigError
from services.config.ssh_keys import is_public_key

LIMIT = 4 << 20
"""The maximum size of one response or file.

Clouds allow 16 to 256 KiB of user data and 1 MiB of metadata, and config drives allow 3 MiB.
"""
_MAX_HOSTNAME = 64
"""Linux's HOST_NAME_MAX."""
_NAME = re.compile(r"[A-Za-z0-9]([A-Za-z0-9.-]*[A-Za-z0-9])?")


class SourceError(ConfigError):
    """A datasource failed or returned invalid data."""


@dataclass(frozen=True, slots=True)
class Metadata:
    """The data from one or more datasources. Use `merge` to combine them."""

    platform: str = ""
    user_data: bytes | None = None
    """The raw user data, before decoding and format detection."""
    vendor_data: bytes | None = None
    """The vendor's config. It is applied first, so the user data overrides it."""
    hostname: str = ""
    instance_id: str = ""
    """The platform's ID of this instance. A clone of the disk gets another one."""
    keys: tuple[str, ...] = ()
    """SSH keys for `core`."""
    addresses: Mapping[str, str] = field(default_factory=dict)
    """`private_ipv4`, `public_ipv4`, `private_ipv6`, `public_ipv6`."""
    files: tuple[File, ...] = ()
    """Settings of the network and of the time service. They last until the next reboot."""
    local_routes: Mapping[str, str] = field(default_factory=dict)
    """The networks whose packets the platform delivers to the machine, each with the reason."""
    first_boot_only: bool = False
    """The platform provides the user data only on the first boot, so the caller must save it."""
    complete: bool = True
    """Whether every datasource was read successfully."""
    notes: tuple[str, ...] = ()
    """Messages for the user about data that could not be fetched or parsed."""

    def merge(self, other: Metadata | None) -> Metadata:
        """Merge with `other`.

        Keys and notes are combined; for other fields, `self` has priority. A file of `other` is
        dropped if `self` has any in its directory, so all network files come from one datasource.
        """
        if other is None:
            return self
        has_user_data = self.user_data is not None
        taken = {_directory(file) for file in self.files}
        return replace(
            self,
            platform=self.platform or other.platform,
            user_data=self.user_data if has_user_data else other.user_data,
            first_boot_only=self.first_boot_only if has_user_data else other.first_boot_only,
            vendor_data=other.vendor_data if self.vendor_data is None else self.vendor_data,
            instance_id=self.instance_id or other.instance_id,
            hostname=self.hostname or other.hostname,
            keys=tuple(dict.fromkeys((*self.keys, *other.keys))),
            addresses={**other.addresses, **self.addresses},
            files=(*self.files, *(file for file in other.files if _directory(file) not in taken)),
            local_routes={**other.local_routes, **self.local_routes},
            complete=self.complete and other.complete,
            notes=tuple(dict.fromkeys((*self.notes, *other.notes))),
        )


def _directory(file: File) -> str:
    return file.path.rpartition("/")[0]


def valid_keys(lines: Iterable[str]) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """Return the valid SSH keys without duplicates, and a warning for each invalid line."""
    keys = []
    notes = []
    for line in lines:
        key = line.strip()
        if is_public_key(key):
            keys.append(key)
        elif key and not key.startswith("#"):
            notes.append(f"not an SSH key: {key[:40]}")
    return tuple(dict.fromkeys(keys)), tuple(notes)


def valid_hostname(text: str) -> str:
    """Return the first name in `text` as a valid hostname, or "".

    A name that is too long is truncated at its first dot.
    """
    name = (text.split() or [""])[0].strip(".")
    if len(name) > _MAX_HOSTNAME:
        name = name.partition(".")[0][:_MAX_HOSTNAME].rstrip("-")
    return name if _NAME.fullmatch(name) else ""


def nonempty_addresses(**addresses: str | None) -> dict[str, str]:
    """Return the addresses that are not empty, with whitespace stripped."""
    stripped = {name: (address or "").strip() for name, address in addresses.items()}
    return {name: address for name, address in stripped.items() if address}
