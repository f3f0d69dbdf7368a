"""All workloads and watchers of one test, and the checks of what they have seen."""

import asyncio
import json
from collections.abc import Coroutine, Iterable, Iterator, Sequence
from dataclasses import asdict
from pathlib import Path
from random import Random

from tests.faults import history, leases, linearizability, transactions, watchers
from tests.faults.history import Kind, Outcome
from tests.faults.indeterminate import resolve
from tests.faults.processes import LocalCluster
from tests.faults.stubs import Stub
from tests.faults.v2_stub import V2Stub
from tests.faults.workload import PREFIX, Recorder, Worker

_KEYS = 4
_PAUSE = 0.01
_TRANSACTION_CLIENTS = 3
_LEASE_CLIENTS = 6
_SHOWN = 5

Work = Coroutine[None, None, None]


class Clients:
    """The clients. They use v2 only with our server, because upstream keeps it in another store."""

    def __init__(self, cluster: LocalCluster, stubs: Sequence[Stub]) -> None:
        self._cluster = cluster
        self._stubs = stubs
        self._registers = Recorder()
        self._transactions: list[transactions.RangeTxn] = []
        self._leases: list[leases.HeldLease] = []
        self._log = watchers.WatchLog()
        self._v2_log = None if cluster.program.is_upstream else watchers.WatchLog()

    def workloads(self, count: int, seed: int, stop: asyncio.Event) -> Iterator[Work]:
        """Yield the clients, which run until `stop` is set. `count` of them use the registers."""
        for client in range(count):
            worker = Worker(client, self._stubs, self._v2_stubs(), _KEYS, self._registers, seed)
            yield worker.run(stop, _PAUSE)
        for client in range(_TRANSACTION_CLIENTS):
            random = Random(f"{seed} transactions {client}")
            yield transactions.run(client, self._stubs, random, self._transactions, stop)
        for client in range(_LEASE_CLIENTS):
            random = Random(f"{seed} leases {client}")
            yield leases.LeaseClient(self._stubs, random, self._leases).run(stop)

    def watchers(self) -> Iterator[Work]:
        """Yield the watchers, which run until they are cancelled."""
        yield watchers.watch(self._stubs, self._log)
        if self._v2_log:
            yield watchers.watch_v2(self._v2_stubs(), PREFIX, self._v2_log)

    def _v2_stubs(self) -> list[V2Stub]:
        endpoints = self._cluster.endpoints if self._v2_log else []
        return [V2Stub(endpoint, self._cluster.certificate) for endpoint in endpoints]

    def watched(self) -> int:
        """Return the revision that all watchers have reached."""
        return min(self._log.last, (self._v2_log or self._log).last)

    def renewed_at(self) -> float:
        """Return when the last acknowledged renewal was sent."""
        return max((lease.renewed_at for lease in self._leases), default=0.0)

    def leases_have_ended(self) -> bool:
        return all(lease.key in self._log.deleted_at for lease in self._leases)

    def counts(self) -> dict[str, int]:
        """Return how often each kind of operation took effect. None may be zero."""
        return {
            "register operations": len(self._registers.history),
            "register writes": self._registers.writes,
            "transactions": sum(request.succeeded for request in self._transactions),
            "ranges": sum(not request.writes for request in self._transactions),
            "lease renewals": sum(lease.renewals for lease in self._leases),
            "lock holders": sum(lease.lock_revision > 0 for lease in self._leases),
            "watched revisions": len(self._log.changes),
            "progress notifications": self._log.notifications,
        }

    @property
    def indeterminate(self) -> int:
        """The number of writes without a response."""
        unanswered = sum(not request.revision for request in self._transactions)
        return self._registers.indeterminate + unanswered

    def save(self, directory: Path) -> None:
        history.save(directory / "history.jsonl", self._registers.history)
        others = {
            "transactions": [asdict(request) for request in self._transactions],
            "leases": [asdict(lease) for lease in self._leases],
            "watch": asdict(self._log),
        }
        (directory / "workloads.json").write_text(json.dumps(others))

    def violations(self, end: int) -> Iterator[str]:
        """Check everything. `end` is the revision of the write that has ended the test."""
        yield from _first(self._log.problems)
        events = self._log.single_events(PREFIX, end)
        if self._v2_log:
            yield from _first(self._v2_log.problems)
            if self._v2_log.single_events(PREFIX, end) != events:
                yield "the v2 watcher and the v3 watcher received different events"
        yield from _first(
            f"the acknowledged write at revision {write.revision} did not reach the watcher"
            for write in self._registers.history
            if write.kind is not Kind.READ and write.outcome is Outcome.OK
            if events.get(write.revision) != (write.key, write.value)
        )
        resolved, unexplained = resolve(self._registers.history, events)
        yield from _first(f"no request explains revision {at}" for at in unexplained)
        for violation in linearizability.check(resolved):
            yield f"key {violation.key}: {violation.message}"
        yield from _first(transactions.check(self._transactions, self._log.changes))
        yield from _first(leases.check(self._leases, self._log.deleted_at))


def _first(violations: Iterable[str]) -> list[str]:
    found = list(violations)
    if len(found) > _SHOWN:
        return [*found[:_SHOWN], f"and {len(found) - _SHOWN} more"]
    return found
