"""Applies committed raft entries to the state machine."""

from __future__ import annotations

import logging
import time
from collections.abc import Callable, Sequence

from services.etcd.api.errors import ErrorCode, EtcdError
from services.etcd.member import conf_changes
from services.etcd.raft.confchange import ConfChange, ConfChangeV2
from services.etcd.raft.errors import InvariantError
from services.etcd.raft.model import Entry
from services.etcd.state.results import Result
from services.etcd.state.state_machine import StateMachine

log = logging.getLogger("strake.etcd.apply")


class MachineApplier:
    """The `Applier` for a `StateMachine`.

    `on_conf_change(request_id, refusal)` is called after each applied or rejected membership
    change. A batch that takes longer than `slow_threshold` seconds logs a warning.

    Members propose only `ConfChange`. A `ConfChangeV2` just advances the applied index.
    """

    def __init__(
        self,
        machine: StateMachine,
        now: Callable[[], float],
        on_conf_change: Callable[[int, ErrorCode | None], None],
        slow_threshold: float,
    ) -> None:
        self._machine = machine
        self._now = now
        self._on_conf_change = on_conf_change
        self._slow_threshold = slow_threshold
        self.observe: Callable[[float], None] = lambda seconds: None
        """Called with the duration of each batch."""
        self.slow_applies = 0

    def apply(self, entries: Sequence[Entry]) -> Sequence[Result]:
        """Apply normal entries. Raises InvariantError if they do not follow the applied index."""
        if entries[0].index != self._machine.index + 1:
            raise InvariantError(
                f"cannot apply entry {entries[0].index} after entry {self._machine.index}"
            )
        started = time.perf_counter()
        now = self._now()
        apply = self._machine.apply
        results = [apply(index, term, data, now) for term, index, _, data in entries]
        took = time.perf_counter() - started
        self.observe(took)
        if took > self._slow_threshold:
            self._warn(entries, took)
        return results

    def refusal(self, change: ConfChange | ConfChangeV2) -> ErrorCode | None:
        if isinstance(change, ConfChange):
            try:
                conf_changes.check(self._machine.cluster, change)
            except EtcdError as error:
                return error.error_code
        return None

    def change(
        self, entry: Entry, change: ConfChange | ConfChangeV2, refusal: ErrorCode | None
    ) -> None:
        self._machine.skip(entry.index, entry.term)
        if not isinstance(change, ConfChange):
            return
        kind = change.type.name.lower()
        if refusal is None:
            conf_changes.apply(self._machine.cluster, change)
            log.info("membership: %s member %x", kind, change.node)
        else:
            log.warning("membership: cannot %s member %x: %s", kind, change.node, refusal.text)
        self._on_conf_change(change.id, refusal)

    def _warn(self, entries: Sequence[Entry], took: float) -> None:
        self.slow_applies += 1
        largest = max(entries, key=lambda entry: len(entry.data))
        fields = {
            "took": f"{took:.3f}s",
            "expected": f"{self._slow_threshold:.3f}s",
            "entries": len(entries),
            "largest-bytes": len(largest.data),
            "hint": "check for transactions with large ranges, and for CPU contention",
        }
        log.warning("applying entries took too long", extra={"fields": fields})
