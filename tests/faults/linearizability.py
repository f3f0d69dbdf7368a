"""A linearizability checker for histories of reads, writes and compare-and-swap operations.

A history is linearizable if each operation can be assigned an instant between its start and its
end, such that the resulting order is valid for a register.

Each key is checked separately, because linearizability is a local property (Herlihy and Wing,
1990). The search is the algorithm of Wing and Gong (1993) with Lowe's memoization (2017). A search
state is the set of linearized operations and the register's value.
"""

from collections import defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from math import inf

from tests.faults.history import Kind, Operation, Outcome

_MAX_STATES = 5_000_000


@dataclass(frozen=True, slots=True)
class Violation:
    """A key whose history is not linearizable, or is too complex to check.

    `operations` are the operations around the furthest point that the search reached.
    """

    key: str
    message: str
    operations: tuple[Operation, ...] = ()


def check(history: Iterable[Operation]) -> list[Violation]:
    """Check a history, and return a violation for each key that is not linearizable."""
    by_key: dict[str, list[Operation]] = defaultdict(list)
    for operation in history:
        by_key[operation.key].append(operation)
    found = (check_key(key, operations) for key, operations in sorted(by_key.items()))
    return [violation for violation in found if violation is not None]


def check_key(key: str, operations: Sequence[Operation]) -> Violation | None:
    """Check the history of one key, and return the violation if there is one."""
    relevant = _relevant(operations)
    if not relevant:
        return None
    return _Search(key, relevant).run()


def _relevant(operations: Sequence[Operation]) -> list[Operation]:
    """Return the operations that constrain the order, sorted by start time.

    Failed reads and failed writes are dropped. So are indeterminate writes whose value was never
    observed, since they can be linearized last. Those are kept if the history has a failed
    compare-and-swap, which they might explain.
    """
    refusals = any(o.kind is Kind.SWAP and o.outcome is Outcome.REFUSED for o in operations)
    seen = {o.value for o in operations if o.kind is Kind.READ and o.outcome is Outcome.OK}
    seen |= {o.expected for o in operations if o.kind is Kind.SWAP}
    kept: list[Operation] = []
    for o in operations:
        if o.kind is Kind.READ and o.outcome is not Outcome.OK:
            continue
        if o.kind is Kind.WRITE and o.outcome is Outcome.REFUSED:
            continue
        if o.outcome is Outcome.UNKNOWN and o.value not in seen and not refusals:
            continue
        kept.append(o)
    return sorted(kept, key=lambda o: (o.start, o.deadline))


def step(operation: Operation, value: str) -> str | None:
    """Apply `operation` to a register with `value`. Return the new value, or None if illegal."""
    if operation.kind is Kind.READ:
        return value if operation.value == value else None
    if operation.kind is Kind.WRITE:
        return operation.value
    if operation.outcome is Outcome.REFUSED:
        return value if value != operation.expected else None
    return operation.value if value == operation.expected else None


class _Search:
    """A depth-first search over the choice of the next operation to linearize.

    The set of linearized operations is stored as `prefix`, the length of the fully linearized
    prefix, and `beyond`, the indexes after it. `beyond` stays small, because no more operations are
    concurrent than there are clients.
    """

    def __init__(self, key: str, operations: list[Operation]) -> None:
        self._key = key
        self._operations = operations
        self._best = 0

    def run(self) -> Violation | None:
        start: tuple[int, frozenset[int], str] = (0, frozenset(), "")
        stack = [start]
        seen = {start}
        while stack:
            prefix, beyond, value = stack.pop()
            if self._finished(prefix, beyond):
                return None
            for at in self._candidates(prefix, beyond):
                after = step(self._operations[at], value)
                if after is None:
                    continue
                state = (*self._advance(prefix, beyond | {at}), after)
                if state not in seen:
                    seen.add(state)
                    stack.append(state)
            if len(seen) > _MAX_STATES:
                return Violation(self._key, "too many search states to check")
        return self._violation()

    def _candidates(self, prefix: int, beyond: frozenset[int]) -> list[int]:
        """Return the operations that can be next: no remaining operation ends before they start."""
        found: list[int] = []
        earliest_end = inf
        for at in range(prefix, len(self._operations)):
            if at in beyond:
                continue
            operation = self._operations[at]
            if operation.start > earliest_end:
                break
            earliest_end = min(earliest_end, operation.deadline)
            found.append(at)
        return [at for at in found if self._operations[at].start <= earliest_end]

    def _advance(self, prefix: int, beyond: frozenset[int]) -> tuple[int, frozenset[int]]:
        while prefix in beyond:
            beyond -= {prefix}
            prefix += 1
        self._best = max(self._best, prefix)
        return prefix, beyond

    def _finished(self, prefix: int, beyond: frozenset[int]) -> bool:
        """Return whether all remaining operations are indeterminate, and so can be left out."""
        return all(
            self._operations[at].outcome is Outcome.UNKNOWN
            for at in range(prefix, len(self._operations))
            if at not in beyond
        )

    def _violation(self) -> Violation:
        low = max(0, self._best - 8)
        around = tuple(self._operations[low : self._best + 8])
        bad = self._operations[min(self._best, len(self._operations) - 1)]
        message = f"{bad.kind.value} of {bad.value!r} by client {bad.client} is not linearizable"
        return Violation(self._key, message, around)
