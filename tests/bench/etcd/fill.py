"""Bulk loading of keys, in transactions from several concurrent clients."""

import asyncio
from collections.abc import Iterator

from services.etcd.api import rpc_pb2
from services.etcd.client import methods
from tests.faults.stubs import Stub, channel

_PER_TXN = 100
_CLIENTS = 4
_TIMEOUT = 60.0


async def fill(
    endpoint: str,
    keys: int,
    value_size: int = 256,
    name: bytes = b"fill/%08d",
    clients: int = _CLIENTS,
) -> None:
    """Write `keys` keys called `name % index`, with values of `value_size` bytes.

    With one client, each key gets the same revision on every run.

    Raises:
        AioRpcError: a transaction failed.
    """
    async with channel(endpoint) as grpc_channel:
        stub = Stub(grpc_channel)
        starts = iter(range(0, keys, _PER_TXN))
        await asyncio.gather(*(_work(stub, starts, keys, value_size, name) for _ in range(clients)))


async def _work(stub: Stub, starts: Iterator[int], keys: int, value_size: int, name: bytes) -> None:
    for start in starts:
        request = rpc_pb2.TxnRequest()
        for index in range(start, min(start + _PER_TXN, keys)):
            put = request.success.add().request_put
            put.key = name % index
            put.value = b"%08d" % index + b"v" * (value_size - 8)
        await stub.call(methods.TXN, request, _TIMEOUT)
