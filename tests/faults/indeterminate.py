"""Decides the outcome of indeterminate writes from the events that a watcher received.

Every deletion leaves the same state, so reads cannot show which indeterminate deletions took
effect. The checker would have to try all subsets of them. Deciding an outcome only removes possible
orders, so it cannot hide a violation.
"""

from bisect import bisect_left
from collections.abc import Mapping, Sequence
from dataclasses import replace
from itertools import accumulate

from tests.faults.history import Kind, Operation, Outcome


def resolve(
    history: Sequence[Operation], events: Mapping[int, tuple[str, str]]
) -> tuple[list[Operation], list[int]]:
    """Return a history without indeterminate writes, and the revisions that no request explains.

    `events` has the key and the value of each revision. The value of a deletion is empty.
    """
    known = sorted((o for o in history if o.outcome is not Outcome.UNKNOWN), key=_revision)
    unknown = [o for o in history if o.outcome is Outcome.UNKNOWN]
    acknowledged = {
        o.revision for o in known if o.kind is not Kind.READ and o.outcome is Outcome.OK
    }
    # A write took effect before any response with its revision or a later one arrived.
    last_end = max((o.end for o in history), default=0.0)
    deadlines = list(accumulate((o.end for o in reversed(known)), min, initial=last_end))[::-1]

    resolved: list[Operation] = []
    unexplained: list[int] = []
    values: dict[str, str] = {}
    for revision, (key, value) in sorted(events.items()):
        previous = values.get(key, "")
        values[key] = value
        if revision in acknowledged:
            continue
        end = deadlines[bisect_left(known, revision, key=_revision)]
        candidates = [
            o
            for o in unknown
            if (o.key, o.value) == (key, value)
            and o.start <= end
            and (o.kind is Kind.WRITE or o.expected == previous)
        ]
        if not candidates:
            unexplained.append(revision)
            continue
        # A compare-and-delete fits only this event, while a plain deletion may fit a later one.
        cause = max(candidates, key=lambda o: (o.kind is Kind.SWAP, o.start))
        unknown.remove(cause)
        resolved.append(replace(cause, end=end, outcome=Outcome.OK, revision=revision))
    return known + resolved, unexplained


def _revision(operation: Operation) -> int:
    return operation.revision
