"""Fetches referenced resources with the proxies and CAs that the config specifies."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import replace
from typing import Any

from services.config.desired import Remote, Transport
from services.config.ignition.content import check, content_of
from services.config.ignition.report import Report
from services.config.limits import Budget, LimitError
from services.lib.errors import StrakeError

Fetch = Callable[[Remote], bytes]
"""Downloads and decompresses remote content. Raises StrakeError."""

_CERTIFICATE = "-----BEGIN CERTIFICATE-----"


class Fetcher:
    """A resource fetcher. `transport` accumulates the HTTP settings of the configs read so far."""

    def __init__(self, fetch: Fetch, budget: Budget) -> None:
        self._fetch = fetch
        self._budget = budget
        self.transport = Transport(retry_s=None)

    def content_of(self, reference: Mapping[str, Any]) -> bytes:
        """Return a verified config or CA bundle. Raises StrakeError, such as LimitError."""
        self._budget.references.spend()
        content = content_of(reference, self.transport)
        if isinstance(content, bytes):
            data = content
        else:
            data = self._fetch(replace(content, max_bytes=self._budget.text.remaining))
            check(data, content.digest)
        self._budget.spend_text(data)
        return data

    def set_transport(self, ignition: Mapping[str, Any], report: Report) -> None:
        """Use the proxy, TLS and timeout settings of an `ignition` section for later downloads."""
        proxy = ignition.get("proxy", {})
        http = proxy.get("httpProxy", "")
        proxies = {
            "http": http,
            "https": proxy.get("httpsProxy", http),
            "no": ",".join(proxy.get("noProxy", ())),
        }
        timeouts = ignition.get("timeouts", {})
        self.transport = replace(
            self.transport,
            proxies=tuple(item for item in proxies.items() if item[1]) or self.transport.proxies,
            timeout_s=timeouts.get("httpResponseHeaders", self.transport.timeout_s),
            total_s=timeouts.get("httpTotal", self.transport.total_s),
        )
        tls = ignition.get("security", {}).get("tls", {})
        for index, reference in enumerate(tls.get("certificateAuthorities", ())):
            path = ("ignition", "security", "tls", "certificateAuthorities", index)
            try:
                text = self.content_of(reference).decode("ascii", "ignore")
            except LimitError:
                raise
            except StrakeError as error:
                report.error(path, error.message)
                return
            if _CERTIFICATE not in text:
                report.error(path, "no certificate in PEM format")
                return
            bundle = "\n".join(filter(None, (self.transport.ca_bundle, text)))
            self.transport = replace(self.transport, ca_bundle=bundle)
