"""Check for updates as the agent does, and print the cost, including Python's startup.

python -m tests.bench.updates.check_probe URL ROOT.json CACHE RUNNING_VERSION
"""

from __future__ import annotations

import json
import sys
import time
from collections.abc import Iterator
from pathlib import Path

from services.lib import trust
from services.lib.release.version import parse_version
from services.update.agent import installer, service  # noqa: F401  # a check has to load them
from services.update.install.choice import ReleaseCriteria, choose
from services.update.machine.boot import utc_now


class _CountingFetcher(trust.HttpFetcher):
    fetched = 0

    def _fetch(self, url: str) -> Iterator[bytes]:
        for chunk in super()._fetch(url):
            self.fetched += len(chunk)
            yield chunk


def main(url: str, root: str, cache: str, version: str) -> None:
    """Print the downloaded bytes and the CPU seconds as JSON."""
    fetcher = _CountingFetcher()
    running = parse_version(version)
    source = trust.Source.at(url, fetcher)
    with trust.session(Path(cache), Path(root).read_bytes(), source, utc_now()) as session:
        offer = choose(session.channel("alpha", running), ReleaseCriteria(running)).offer
        if offer is not None:
            session.differences("alpha", offer.version)
    print(json.dumps([fetcher.fetched, time.process_time()]))


if __name__ == "__main__":
    main(*sys.argv[1:])
