"""The key ranges that a user may read. etcd refuses a range unless all of it is permitted."""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from services.etcd.client import AuthError, Client, Get
from services.etcd.client.ops import ALL_FROM, prefix_end
from services.etcd.client.results import PermissionType


class Range(NamedTuple):
    """The keys from `start` up to but not including `end`. The end ALL_FROM is unbounded."""

    start: bytes
    end: bytes

    @classmethod
    def under(cls, prefix: bytes) -> Range:
        """Return the keys with a prefix. ALL_FROM is a zero byte, and so also the lowest key."""
        return cls(prefix or ALL_FROM, prefix_end(prefix))

    def ends_after(self, key: bytes) -> bool:
        return self.end == ALL_FROM or key < self.end


def intersect(wanted: Range, permitted: Iterable[Range]) -> list[Range]:
    """Return the permitted parts of a range, in order and without overlaps."""
    parts: list[Range] = []
    for start, end in sorted(permitted):
        part = Range(max(start, wanted.start), min(end, wanted.end, key=_end_order))
        if not part.ends_after(part.start):
            continue
        if parts and (parts[-1].ends_after(part.start) or parts[-1].end == part.start):
            parts[-1] = Range(parts[-1].start, max(parts[-1].end, part.end, key=_end_order))
        else:
            parts.append(part)
    return parts


def _end_order(end: bytes) -> tuple[bool, bytes]:
    return end == ALL_FROM, end


async def readable(etcd: Client, user: str, prefix: bytes) -> list[Range]:
    """Return the ranges below a prefix that the user may read. Raises AuthError if none."""
    wanted = Range.under(prefix)
    try:
        await etcd.kv.do(Get(wanted.start, wanted.end, count_only=True))
    except AuthError as error:
        if not user or "permission denied" not in error.message:
            raise
        permitted = await _permitted_to_read(etcd, user)
        if parts := intersect(wanted, permitted):
            return parts
        raise
    return [wanted]


async def _permitted_to_read(etcd: Client, user: str) -> list[Range]:
    return [
        Range(permission.key, permission.range_end or permission.key + b"\0")
        for role in await etcd.auth.roles_of(user)
        for permission in await etcd.auth.permissions(role)
        if permission.type is not PermissionType.WRITE
    ]
