"""Committed entries on their way into the state machine."""

from __future__ import annotations

import logging
import time
from collections.abc import Callable, Sequence

from services.etcd.api.errors import EtcdError, Refusal
from services.etcd.api.results import Result
from services.etcd.api.state_machine import StateMachine
from services.etcd.raft.confchange import ConfChange, ConfChangeV2
from services.etcd.raft.errors import InvariantError
from services.etcd.raft.model import Entry
from services.etcd.server import members

log = logging.getLogger("strake.etcd.apply")


class MachineApplier:
    """Applies to `machine`; `changed(request_id, refusal)` is told of membership changes."""

    def __init__(
        self,
        machine: StateMachine,
        now: Callable[[], float],
        changed: Callable[[int, Refusal | None], None],
        slow: float,
    ) -> None:
        self._machine, self._now, self._changed = machine, now, changed
        self._slow = slow
        self.observe: Callable[[float], None] = lambda seconds: None
        """Told how long a batch took."""
        self.slow_applies = 0

    def apply(self, entries: Sequence[Entry]) -> Sequence[Result]:
        """Raises InvariantError when an entry is missing in between."""
        if entries[0].index != self._machine.index + 1:
            raise InvariantError(
                f"entry {entries[0].index} is to be applied after entry {self._machine.index}"
            )
        started = time.perf_counter()
        now, apply = self._now(), self._machine.apply
        results = [apply(index, term, data, now) for term, index, _, data in entries]
        took = time.perf_counter() - started
        self.observe(took)
        if took > self._slow:
            self._warn(entries, took)
        return results

    def refusal(self, change: ConfChange | ConfChangeV2) -> Refusal | None:
        if isinstance(change, ConfChange):
            try:
                members.check(self._machine.cluster, change)
            except EtcdError as error:
                return error.refusal
        return None

    def change(
        self, entry: Entry, change: ConfChange | ConfChangeV2, refusal: Refusal | None
    ) -> None:
        self._machine.skip(entry.index, entry.term)
        if not isinstance(change, ConfChange):
            return
        kind = change.type.name.lower()
        if refusal is None:
            members.apply(self._machine.cluster, change)
            log.info("membership: %s member %x", kind, change.node)
        else:
            log.warning("membership: cannot %s member %x: %s", kind, change.node, refusal.text)
        self._changed(change.id, refusal)

    def _warn(self, entries: Sequence[Entry], took: float) -> None:
        self.slow_applies += 1
        largest = max(entries, key=lambda entry: len(entry.data))
        fields = {
            "took": f"{took:.3f}s",
            "expected": f"{self._slow:.3f}s",
            "entries": len(entries),
            "largest-bytes": len(largest.data),
            "hint": "large ranges in transactions, or a processor that others keep busy",
        }
        log.warning("applying took too long", extra={"fields": fields})
