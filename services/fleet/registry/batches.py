"""Batching of reads and writes into few etcd transactions.

Each transaction costs etcd a disk write or a quorum round trip, regardless of its size. If a guard
fails in a batch, each change of that batch is retried separately.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection, Coroutine, Iterator, Mapping, Sequence
from itertools import chain
from typing import Any

from services.fleet.registry.store import Change, Item
from services.lib.runtime.tasks import until_first_error

MAX_TXN_OPS = 120
"""The limit for comparisons, and for operations, per transaction. etcd's default limit is 128."""
MAX_TXN_BYTES = 1 << 20
"""The size limit for a batch of several changes. etcd accepts requests of up to 1.5 MB."""
MAX_IN_FLIGHT = 4
"""The maximum number of concurrent transactions."""

Transact = Callable[[Sequence[Change]], Awaitable[bool]]
"""Applies changes atomically. It returns False, and applies none, if a guard fails."""

Get = Callable[[Sequence[str]], Coroutine[Any, Any, Sequence[Item]]]
"""Reads keys in one transaction and returns those that exist."""


async def get(keys: Collection[str], read: Get) -> Mapping[str, Item]:
    """Read any number of keys, in as few transactions as possible."""
    unique = list(dict.fromkeys(keys))
    found: dict[str, Item] = {}
    parts = [unique[start : start + MAX_TXN_OPS] for start in range(0, len(unique), MAX_TXN_OPS)]
    for start in range(0, len(parts), MAX_IN_FLIGHT):
        results = await until_first_error(*map(read, parts[start : start + MAX_IN_FLIGHT]))
        found.update({item.key: item for item in chain.from_iterable(results)})
    return found


async def commit(changes: Sequence[Change], transact: Transact) -> Sequence[bool]:
    """Apply changes and return whether each succeeded. Changes to the same key stay in order."""

    async def commit_group(group: Sequence[Change]) -> list[bool]:
        if await transact(group):
            return [True] * len(group)
        if len(group) == 1:
            return [False]
        return [await transact([change]) for change in group]

    succeeded: list[bool] = []
    for independent in _runs(changes):
        pending = list(groups(independent))
        for start in range(0, len(pending), MAX_IN_FLIGHT):
            concurrent = pending[start : start + MAX_IN_FLIGHT]
            for results in await until_first_error(*map(commit_group, concurrent)):
                succeeded += results
    return succeeded


def _runs(changes: Sequence[Change]) -> Iterator[list[Change]]:
    """Split changes into consecutive runs that write no key twice, so each can be reordered."""
    run: list[Change] = []
    touched: set[str] = set()
    for change in changes:
        keys = {key for key, _ in change.puts}
        keys.update(change.deletes)
        if not touched.isdisjoint(keys):
            yield run
            run = []
            touched = set()
        run.append(change)
        touched |= keys
    if run:
        yield run


def groups(changes: Sequence[Change]) -> Iterator[list[Change]]:
    """Split changes into groups that each fit into one transaction."""
    group: list[Change] = []
    guards = 0
    operations = 0
    total_bytes = 0
    for change in changes:
        new_operations = len(change.puts) + len(change.deletes)
        new_bytes = sum(len(value) for _, value in change.puts)
        too_many_ops = max(guards + len(change.guards), operations + new_operations) > MAX_TXN_OPS
        if group and (too_many_ops or total_bytes + new_bytes > MAX_TXN_BYTES):
            yield group
            group = []
            guards = 0
            operations = 0
            total_bytes = 0
        group.append(change)
        guards += len(change.guards)
        operations += new_operations
        total_bytes += new_bytes
    if group:
        yield group
