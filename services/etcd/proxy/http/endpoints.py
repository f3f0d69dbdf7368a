"""The client URLs to which requests are forwarded, and which of them have failed recently."""

from __future__ import annotations

import logging
import time
from collections.abc import Callable, Sequence

log = logging.getLogger("strake.etcd.proxy")


class Endpoints:
    """An ordered list of URLs. A URL that fails is left out for `failure_wait` seconds."""

    def __init__(
        self,
        failure_wait: float,
        urls: Sequence[str] = (),
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self._failure_wait = failure_wait
        self._clock = clock
        self._retry_at = dict.fromkeys(urls, 0.0)
        """The time from which each URL may be used. URLs are tried in the order of this dict."""

    def for_another_protocol(self) -> Endpoints:
        """Return an empty list with the same settings, whose failures do not affect this one."""
        return Endpoints(self._failure_wait, (), self._clock)

    @property
    def urls(self) -> list[str]:
        """All URLs, including those that have failed."""
        return list(self._retry_at)

    def available(self) -> list[str]:
        """Return the URLs to try, in order."""
        now = self._clock()
        return [url for url, retry_at in self._retry_at.items() if retry_at <= now]

    def failed(self, url: str, reason: str) -> None:
        """Leave out a URL for a while. It then comes last, so that requests do not move back."""
        if url not in self._retry_at:
            return
        if url in self.available():
            log.warning(
                "marked endpoint unavailable", extra={"fields": {"endpoint": url, "error": reason}}
            )
        del self._retry_at[url]
        self._retry_at[url] = self._clock() + self._failure_wait

    def demote(self, url: str) -> None:
        """Try a URL last from now on, because its member seems to hang or to have no leader."""
        if url in self._retry_at:
            self._retry_at[url] = self._retry_at.pop(url)

    def update(self, urls: Sequence[str]) -> None:
        """Replace the URLs. Those that remain keep their order.

        If every URL has failed, all of them get another chance.
        """
        kept = {url: retry_at for url, retry_at in self._retry_at.items() if url in urls}
        self._retry_at = kept | {url: 0.0 for url in urls if url not in kept}
        if not self.available():
            self._retry_at = dict.fromkeys(self._retry_at, 0.0)
