"""What the parts of a running server share."""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field

from services.lib.metrics import Histogram, buckets
from services.update_server.model.advisories import Advisories
from services.update_server.model.files import ServedFiles
from services.update_server.store.database import Database


@dataclass(slots=True)
class Statistics:
    """This process's counters, for its metrics.

    Attributes:
        checks: update checks by result, which is `granted` or a reason's code.
        events: the events that machines sent, by kind.
        refused: the requests that were refused, by HTTP status.
        seconds: the time from a request's arrival to its response.
    """

    checks: Counter[str] = field(default_factory=Counter)
    events: Counter[str] = field(default_factory=Counter)
    refused: Counter[int] = field(default_factory=Counter)
    seconds: Histogram = field(default_factory=lambda: Histogram(buckets(0.001, 14)))


@dataclass(frozen=True, slots=True)
class Server:
    """The database, the clock, the counters, and the repository's files and advisories."""

    db: Database
    clock: Callable[[], float] = time.time
    statistics: Statistics = field(default_factory=Statistics)
    files: ServedFiles = field(default_factory=ServedFiles)
    advisories: Advisories = field(default_factory=Advisories)
