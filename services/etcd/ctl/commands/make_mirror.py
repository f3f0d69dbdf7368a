"""The `make-mirror` command, which continuously replicates keys to another cluster."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Iterable, Iterator
from dataclasses import replace
from itertools import groupby
from pathlib import Path

from services.etcd.client.client import Client
from services.etcd.client.config import ClientConfig, Tls
from services.etcd.client.ops import Delete, Get, Put, Txn, key_range
from services.etcd.client.results import Event, EventType, KeyValue
from services.etcd.ctl.command_context import CommandContext
from services.etcd.ctl.commands.arguments import arg_bytes
from services.etcd.ctl.errors import bad_args
from services.etcd.ctl.settings import credentials_of
from services.lib.runtime import tasks

PAGE_SIZE = 1000
REPORT_EVERY_S = 30.0


class Replica:
    """A one-way replica of the keys under a prefix, optionally rewriting the prefix."""

    def __init__(
        self, source: Client, destination: Client, prefix: bytes, dest_prefix: bytes
    ) -> None:
        self._source = source
        self._destination = destination
        self._prefix = prefix
        self._dest_prefix = dest_prefix
        self.total = 0
        """Keys written and deleted so far."""

    async def copy(self) -> int:
        """Copy the existing keys, and return their revision."""
        # The key is arbitrary: the read only serves to learn the current revision.
        probe = await self._source.kv.do(Get(b"\0", limit=1, count_only=True))
        revision = probe.header.revision
        async for kv in self._all(revision):
            await self._destination.kv.put(self._renamed(kv.key), kv.value)
            self.total += 1
        return revision

    async def follow(self, revision: int, max_txn_ops: int) -> None:
        """Replicate every change from `revision` on. Runs until an error occurs.

        Each revision becomes one transaction, or several if it has more than `max_txn_ops` changes.
        A `max_txn_ops` of 0 means no limit.
        """
        async with self._source.watch(self._prefix, prefix=True, start_revision=revision) as watch:
            async for batch in watch:
                for events in by_revision(batch.events):
                    ops_per_txn = max_txn_ops or len(events)
                    for start in range(0, len(events), ops_per_txn):
                        ops = self._ops(events[start : start + ops_per_txn])
                        await self._destination.kv.do(Txn().then(*ops))

    async def _all(self, revision: int) -> AsyncIterator[KeyValue]:
        """Yield all keys under the prefix at `revision`, fetched in pages."""
        start, end = key_range(self._prefix, b"", prefix=True, from_key=False)
        while True:
            page = await self._source.kv.do(Get(start, end, limit=PAGE_SIZE, revision=revision))
            for kv in page.kvs:
                yield kv
            if not page.more:
                return
            start = page.kvs[-1].key + b"\0"  # The smallest key after the last one.

    def _ops(self, events: Iterable[Event]) -> Iterator[Put | Delete]:
        for event in events:
            self.total += 1
            key = self._renamed(event.kv.key)
            yield Delete(key) if event.type is EventType.DELETE else Put(key, event.kv.value)

    def _renamed(self, key: bytes) -> bytes:
        return self._dest_prefix + key.removeprefix(self._prefix)


def by_revision(events: Iterable[Event]) -> Iterator[list[Event]]:
    """Group consecutive events that have the same revision."""
    for _, group in groupby(events, key=lambda event: event.kv.mod_revision):
        yield list(group)


async def make_mirror(ctx: CommandContext) -> None:
    """Replicate keys until an error or a signal stops the command."""
    invocation = ctx.invocation
    ctx.arguments(1, "make-mirror takes one destination argument")
    prefix = arg_bytes(invocation.get_string("prefix"))
    dest_prefix = arg_bytes(invocation.get_string("dest-prefix"))
    if invocation.get_bool("no-dest-prefix") and dest_prefix:
        raise bad_args(
            "`--dest-prefix` and `--no-dest-prefix` cannot be set at the same time, choose one"
        )
    if not invocation.get_bool("no-dest-prefix"):
        dest_prefix = dest_prefix or prefix
    destination = _destination(ctx)
    async with ctx.client_without_timeout() as source, ctx.client(destination) as target:
        replica = Replica(source, target, prefix, dest_prefix)
        async with tasks.running(_report(ctx, replica)):
            revision = invocation.get_int("rev")
            if revision <= 1:  # 0 means no --rev, and revision 1 is the empty store.
                revision = await replica.copy() + 1
            await replica.follow(revision, invocation.get_int("max-txn-ops"))


async def _report(ctx: CommandContext, replica: Replica) -> None:
    while True:
        await asyncio.sleep(REPORT_EVERY_S)
        ctx.println(str(replica.total))


def _destination(ctx: CommandContext) -> ClientConfig:
    invocation = ctx.invocation
    names = ("dest-cacert", "dest-cert", "dest-key")
    ca, certificate, key = (
        Path(text) if text else None for text in map(invocation.get_string, names)
    )
    use_tls = ca or certificate or key or not invocation.get_bool("dest-insecure-transport")
    config = ctx.config((invocation.args[0],))
    return replace(
        config,
        tls=Tls(ca, certificate, key) if use_tls else None,
        credentials=credentials_of(
            invocation.get_string("dest-user"),
            invocation.get_string("dest-password"),
            "Destination Password: ",
        ),
        timeout=None,
    )
