"""Downloads remote content over HTTP(S), with retries, decompression and hash verification.

Timeouts, backoff and default headers are those of Ignition's "Operator Notes". As in Ignition, a
redirect may lead from HTTPS to HTTP. Credentials are sent only to the server that the config names,
and no message contains them.
"""

from __future__ import annotations

import http.client
import io
import math
import ssl
import time
from collections.abc import Callable
from dataclasses import dataclass
from functools import cache

from services.config import downloads
from services.config.desired import DEFAULT_RETRY_S, Remote
from services.config.errors import ConfigError
from services.lib.http.client import Client
from services.lib.http.errors import HttpError, ProxyRefusedError, TooLargeError
from services.lib.http.route import Response
from services.lib.http.tls import client_context
from services.lib.runtime.retry import Backoff
from services.lib.text.redaction import redact_url

TIMEOUT_S = 10.0
"""The default timeout for the response headers."""

_STALL_TIMEOUT_S = 60.0
"""A body that makes no progress for this long is requested again."""
_BACKOFF = Backoff(0.2, 5.0)
_PROGRESS_INTERVAL_S = 30.0
_BUSY = (408, 429)
_NOT_YET_VALID = 9  # X509_V_ERR_CERT_NOT_YET_VALID
_HEADERS = {
    "Accept": "application/vnd.coreos.ignition+json;version=3.6.0, */*;q=0.1",
    "User-Agent": "Ignition/2.26.0 (compatible)",
}
"""Config servers choose the spec version of their response by these headers."""


@dataclass
class _AttemptError(Exception):
    """An attempt failed. It is repeated until `retry_s` have passed since the first attempt.

    With 0, the failure is permanent. With infinity, only the limits of the config and of the caller
    end the retries.
    """

    reason: str
    retry_s: float = 0
    hint: str = "check the URL and the server"


def fetch(
    remote: Remote,
    sleep: Callable[[float], object] = time.sleep,
    *,
    max_retry_s: float = DEFAULT_RETRY_S,
    progress: Callable[[str], object] = lambda _: None,
) -> bytes:
    """Download, decompress and verify remote content.

    Args:
        max_retry_s: the longest time that the caller waits for a server that is unavailable.
        progress: called with the reason when an attempt has failed and another will follow.

    Raises:
        ConfigError: the download failed, or the content cannot be decompressed or verified.
    """
    url = redact_url(remote.url)
    transport = remote.transport
    total_s = transport.total_s or math.inf
    retry_s = min(max_retry_s, math.inf if transport.retry_s is None else transport.retry_s)
    elapsed = 0.0
    next_progress = 0.0
    delays = _BACKOFF.delays()
    while True:
        start = time.monotonic()
        try:
            deadline = start + total_s - elapsed
            return downloads.unpack(remote, _get(remote, deadline))
        except _AttemptError as error:
            failure = error
        elapsed += time.monotonic() - start
        backoff = next(delays)
        if failure.retry_s and elapsed + backoff >= total_s:
            reason = f"{failure.reason}; gave up because `httpTotal` is {total_s} s"
            raise ConfigError(f"cannot fetch {url}: {reason}", failure.hint)
        if elapsed + backoff > min(retry_s, failure.retry_s):
            raise ConfigError(f"cannot fetch {url}: {failure.reason}", failure.hint)
        if elapsed >= next_progress:
            progress(f"waiting for {url}: {failure.reason}; retrying")
            next_progress = elapsed + _PROGRESS_INTERVAL_S
        sleep(backoff)
        elapsed += backoff


def _get(remote: Remote, deadline: float) -> bytes:
    """Make one attempt. Raises _AttemptError or ConfigError."""
    transport = remote.transport
    wait_s = TIMEOUT_S if transport.timeout_s is None else (transport.timeout_s or math.inf)
    if transport.ca_bundle:
        _context(transport.ca_bundle)  # A corrupt bundle is reported without waiting for a server.
    try:
        client = Client(
            _timeout(wait_s, deadline),
            proxies=dict(transport.proxies) or None,
            tls=lambda: _context(transport.ca_bundle),
            allow_downgrade=True,
        )
        with client.open(
            remote.url, headers=_HEADERS, secret_headers=dict(remote.headers), any_status=True
        ) as response:
            return _body(remote, response, deadline)
    except TooLargeError:
        raise downloads.too_large(remote) from None
    except ProxyRefusedError as error:
        raise _status_error(error.status, "the proxy answered ") from None
    except HttpError as error:
        cause = error.__cause__
        if cause:
            raise _connection_error(cause) from None
        raise _AttemptError(error.reason) from None
    except (TimeoutError, OverflowError) as error:
        raise _connection_error(error) from None


def _timeout(limit_s: float, deadline: float) -> float | None:
    """Return a socket's timeout, or None if unlimited. Raises TimeoutError after the deadline."""
    seconds = min(limit_s, deadline - time.monotonic())
    if seconds <= 0:
        raise TimeoutError("timed out")
    return None if seconds == math.inf else seconds


def _body(remote: Remote, response: Response, deadline: float) -> bytes:
    if response.status not in (200, 204):
        raise _status_error(response.status)
    body = io.BytesIO()
    response.set_timeout(_timeout(_STALL_TIMEOUT_S, deadline))
    for chunk in response.chunks(remote.max_bytes):
        body.write(chunk)
        response.set_timeout(_timeout(_STALL_TIMEOUT_S, deadline))
    return body.getvalue()


def _status_error(status: int, source: str = "") -> _AttemptError:
    reason = f"{source}{status} {http.client.responses.get(status, '')}".rstrip()
    if status >= 500:
        return _AttemptError(reason, retry_s=math.inf)
    return _AttemptError(reason, retry_s=DEFAULT_RETRY_S if status in _BUSY else 0)


def _connection_error(error: BaseException) -> _AttemptError:
    if isinstance(error, ssl.SSLCertVerificationError):
        reason = f"certificate verify failed: {error.verify_message}"
        if error.verify_code == _NOT_YET_VALID:  # the clock may not be synchronized yet
            return _AttemptError(reason, DEFAULT_RETRY_S, "check the clock of this machine")
        return _AttemptError(reason, hint="check the server's certificate, or add its CA")
    if isinstance(error, ssl.SSLError) and error.errno == ssl.SSL_ERROR_SSL:
        cause = (error.reason or "unknown error").lower().replace("_", " ")
        # An unexpected EOF is a dropped connection, so it is retried like one.
        return _AttemptError(f"TLS failed: {cause}", math.inf if "eof" in cause else 0)
    if isinstance(error, OSError):
        return _AttemptError((error.strerror or str(error)).lower(), math.inf)
    if isinstance(error, http.client.IncompleteRead):
        return _AttemptError("the response is truncated", math.inf)
    if isinstance(error, http.client.HTTPException):
        return _AttemptError("the response is not HTTP", DEFAULT_RETRY_S)
    # The error's own message quotes the value, which may be a credential.
    return _AttemptError("the URL, the proxy URL or an HTTP header is malformed")


@cache
def _context(ca_bundle: str) -> ssl.SSLContext:
    try:
        return client_context(extra_cas=ca_bundle)
    except (ssl.SSLError, TypeError) as error:
        raise ConfigError(f"cannot load a CA certificate: {error}") from error
