"""The checks of the target cluster, which change no key and run before the first write."""

from __future__ import annotations

from collections.abc import Sequence

from services.etcd.api import reflection_pb2
from services.etcd.client import Client, Compare, Delete, ServerError, Txn
from services.etcd.client.methods import Method
from services.etcd.client.retry import Effect
from services.etcd.v2.migrate.errors import MigrationError
from services.etcd.v2.migrate.keys import Item
from services.etcd.v2.migrate.source import listed

_REFLECTION = Method(
    "/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo",
    reflection_pb2.ServerReflectionRequest,
    reflection_pb2.ServerReflectionResponse,
    Effect.REPEATABLE,
)
_FRAMING_BYTES = 64
"""More than the tags and lengths of an item's transaction take."""
_SURELY_FITS = 1 << 10
"""A request of this size needs no probe. It is also the margin in the limit that we suggest."""
_MAX_PROBES = 10
"""The most items that are probed, and so the most that an error names."""


async def check_shared_store(etcd: Client) -> None:
    """Refuse upstream etcd, which can report the same version but serves no reflection."""
    try:
        await etcd.call(_REFLECTION, reflection_pb2.ServerReflectionRequest(list_services="*"))
    except ServerError as error:
        if error.status.name != "UNIMPLEMENTED":
            raise
        raise MigrationError(
            "nothing was imported, because the target is upstream etcd or a gRPC proxy; "
            "upstream keeps the v2 and v3 APIs apart, so its v2 clients would not see the keys",
            "set --endpoints to the members of the new cluster",
        ) from None


async def check_sizes(etcd: Client, items: Sequence[Item]) -> None:
    """Refuse items that exceed the members' limit for a request, which no API reports.

    Probe with requests of the items' sizes, largest first, until one is accepted.
    """
    too_large = []
    for item in sorted(items, key=_request_size, reverse=True)[:_MAX_PROBES]:
        if _request_size(item) <= _SURELY_FITS or await _fits(etcd, item):
            break
        too_large.append(item)
    if too_large:
        raise MigrationError(
            "nothing was imported, because the request is too large for "
            f"{listed(item.path for item in too_large)}",
            "raise --max-request-bytes on the members to at least "
            f"{_request_size(too_large[0]) + _SURELY_FITS}",
        )


def _request_size(item: Item) -> int:
    """Estimate the size of the transaction with which `keys.write` stores an item.

    Besides its puts, it has comparisons of the item's first key and of its expiring parent.
    """
    puts = item.puts()
    identifying_key, _ = puts[0]
    compared_keys = len(identifying_key) + len(item.expiring_parent)
    return sum(len(key) + len(value) for key, value in puts) + compared_keys + _FRAMING_BYTES


async def _fits(etcd: Client, item: Item) -> bool:
    """Send a write of the item's size, whose condition is never true."""
    size = max(0, _request_size(item) - 3 * len(item.path))  # the probe has the path three times
    never = Compare.version(item.path).less(0)
    padding = Compare.value(item.path).equals(bytes(size))
    try:
        await etcd.kv.do(Txn().when(never).when(padding).then(Delete(item.path)), repeatable=True)
    except ServerError as error:
        if "large" not in error.message:
            raise
        return False
    return True
