"""Rate limits for HTTP/2 control frames, stream resets and PINGs. A flood closes the connection.

PINGs follow gRPC's keepalive enforcement (gRFC A8): a client that pings too often collects strikes.
Sending a response clears the strikes, because clients also ping to estimate the bandwidth-delay
product while they receive data.
"""

from __future__ import annotations

from typing import Final

from services.lib.transport.errors import ErrorCode, Http2ConnectionError
from services.lib.transport.limits import Limits

_CREDIT_PER_USEFUL_FRAME: Final = 4
"""Extra control frames allowed for each request received and each DATA frame sent."""


class TokenBucket:
    """A token bucket that starts full, holds `burst` tokens and gains `rate` per second."""

    __slots__ = ("_burst", "_rate", "_updated_at", "tokens")

    def __init__(self, burst: int, rate: float, now: float) -> None:
        self._burst = burst
        self._rate = rate
        self._updated_at = now
        self.tokens = float(burst)

    def spend(self, now: float, earned: float = 0.0) -> bool:
        """Take one token, and return False if the bucket is empty.

        `earned` tokens are added first, as credit for useful traffic since the last call.
        """
        if self.tokens < self._burst:
            gain = max(0.0, now - self._updated_at) * self._rate + earned
            self.tokens = min(float(self._burst), self.tokens + gain)
        self._updated_at = now
        if self.tokens < 1:
            return False
        self.tokens -= 1
        return True


class FloodGuard:
    """The rate limits of one connection.

    Each method raises `Http2ConnectionError` if its limit is exceeded.
    """

    def __init__(self, limits: Limits, now: float) -> None:
        self._keepalive = limits.keepalive
        self._resets = TokenBucket(limits.resets, limits.resets_rate, now)
        self._control = TokenBucket(limits.control_frames, limits.control_rate, now)
        self._useful = 0
        self._last_ping = float("-inf")
        self._responses = 0
        self._strikes = 0

    def control_frame(self, now: float, useful: int) -> None:
        """Count a control frame.

        `useful` is the total of requests received and DATA frames sent.
        """
        earned = (useful - self._useful) * _CREDIT_PER_USEFUL_FRAME
        self._useful = useful
        if not self._control.spend(now, earned):
            raise Http2ConnectionError(ErrorCode.ENHANCE_YOUR_CALM, "too many control frames")

    def reset(self, now: float) -> None:
        """Count a stream that the peer reset, or on which it caused a stream error."""
        if not self._resets.spend(now):
            raise Http2ConnectionError(ErrorCode.ENHANCE_YOUR_CALM, "too many streams reset")

    def ping(self, now: float, has_streams: bool, responses: int) -> None:
        """Count a PING. `responses` is the total of completed streams and DATA frames sent."""
        policy = self._keepalive
        since = now - self._last_ping
        self._last_ping = now
        if responses != self._responses:
            self._responses = responses
            self._strikes = 0
            return
        busy = has_streams or policy.permit_without_stream
        if since < (policy.min_time if busy else policy.idle_min_time):
            self._strikes += 1
        if self._strikes > policy.strikes:
            raise Http2ConnectionError(ErrorCode.ENHANCE_YOUR_CALM, "too_many_pings")
