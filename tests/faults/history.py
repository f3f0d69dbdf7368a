"""The history of a test: every client operation with its start time, end time and outcome."""

import json
from collections.abc import Iterable
from dataclasses import asdict, dataclass
from enum import Enum
from math import inf
from pathlib import Path


class Kind(Enum):
    """The type of an operation on a single key."""

    READ = "read"
    WRITE = "write"
    SWAP = "swap"
    """Compare-and-swap: write `value` if the key's current value is `expected`."""


class Outcome(Enum):
    """The result of an operation, like Jepsen's `:ok`, `:fail` and `:info`."""

    OK = "ok"
    REFUSED = "refused"
    """The operation definitely had no effect. For a compare-and-swap, the comparison failed."""
    UNKNOWN = "unknown"
    """Indeterminate: the operation may have taken effect, or may still take effect later."""


@dataclass(frozen=True, slots=True)
class Operation:
    """One client operation. `start` and `end` are in seconds, on a clock shared by all clients.

    `value` is the value that was written or read. It is empty for a read of a missing key.
    """

    client: int
    key: str
    kind: Kind
    start: float
    end: float
    outcome: Outcome
    value: str = ""
    expected: str = ""
    revision: int = 0
    """The revision in the response header, or 0 if there was no response."""

    @property
    def deadline(self) -> float:
        """The latest time at which the operation can take effect. Infinite if indeterminate."""
        return self.end if self.outcome is not Outcome.UNKNOWN else inf


def save(path: Path, operations: Iterable[Operation]) -> None:
    """Write a history, one JSON object per line."""
    with path.open("w") as file:
        for operation in operations:
            row = asdict(operation) | {
                "kind": operation.kind.value,
                "outcome": operation.outcome.value,
            }
            file.write(json.dumps(row) + "\n")
