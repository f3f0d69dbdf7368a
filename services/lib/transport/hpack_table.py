"""The HPACK static table (RFC 7541, appendix A) and dynamic table (section 2.3.2)."""

from __future__ import annotations

from typing import Final

Field = tuple[bytes, bytes]

_NAMES = b"""
accept-language accept-ranges accept access-control-allow-origin age allow authorization
cache-control content-disposition content-encoding content-language content-length
content-location content-range content-type cookie date etag expect expires from host if-match
if-modified-since if-none-match if-range if-unmodified-since last-modified link location
max-forwards proxy-authenticate proxy-authorization range referer refresh retry-after server
set-cookie strict-transport-security transfer-encoding user-agent vary via www-authenticate
""".split()
"""The names of static entries 17 to 61, whose values are empty."""

STATIC: Final[tuple[Field, ...]] = (
    (b":authority", b""),
    (b":method", b"GET"),
    (b":method", b"POST"),
    (b":path", b"/"),
    (b":path", b"/index.html"),
    (b":scheme", b"http"),
    (b":scheme", b"https"),
    (b":status", b"200"),
    (b":status", b"204"),
    (b":status", b"206"),
    (b":status", b"304"),
    (b":status", b"400"),
    (b":status", b"404"),
    (b":status", b"500"),
    (b"accept-charset", b""),
    (b"accept-encoding", b"gzip, deflate"),
    *((name, b"") for name in _NAMES),
)

STATIC_SIZE: Final = len(STATIC)
STATIC_FIELD: Final = {field: index for index, field in enumerate(STATIC, 1)}
STATIC_NAME: Final = {name: index for index, (name, _) in reversed(list(enumerate(STATIC, 1)))}

ENTRY_OVERHEAD: Final = 32
DEFAULT_SIZE: Final = 4096


class DynamicTable:
    """The dynamic table. Its newest entry has index 62, and each entry has 32 bytes of overhead."""

    __slots__ = ("entries", "limit", "size")

    def __init__(self, limit: int = DEFAULT_SIZE) -> None:
        self.entries: list[Field] = []
        """The entries, oldest first. HPACK index i is `entries[STATIC_SIZE - i]`."""
        self.limit = limit
        self.size = 0

    def add(self, field: Field) -> None:
        """Insert a field. A field that is larger than the table empties it (4.4)."""
        self.size += len(field[0]) + len(field[1]) + ENTRY_OVERHEAD
        self.entries.append(field)
        if self.size > self.limit:
            self._evict()

    def resize(self, limit: int) -> None:
        """Set the maximum size, and evict the oldest entries until the rest fit."""
        self.limit = limit
        if self.size > limit:
            self._evict()

    def find(self, field: Field) -> int:
        """Return the HPACK index of `field`, or 0 if it is not in the table."""
        for index, entry in enumerate(reversed(self.entries), STATIC_SIZE + 1):
            if entry == field:
                return index
        return 0

    def _evict(self) -> None:
        drop = 0
        for name, value in self.entries:
            self.size -= len(name) + len(value) + ENTRY_OVERHEAD
            drop += 1
            if self.size <= self.limit:
                break
        del self.entries[:drop]
