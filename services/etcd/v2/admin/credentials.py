"""Identifies the sender of a v2 request by Basic authentication or a client certificate.

v2 has no tokens, so every request carries the password. bcrypt runs in a thread, and only the first
time: a password that matched is remembered as a keyed digest, together with the bcrypt hash that it
matched. A new password has a new hash, so the old entry stops matching at once.
"""

from __future__ import annotations

import asyncio
import base64
import hashlib
import logging
import secrets

from services.etcd.api.raw_text import decode_raw
from services.etcd.auth.model import User
from services.etcd.auth.passwords import check_password
from services.etcd.state.backend import Backend
from services.etcd.v2.admin.access import Caller
from services.lib.transport.errors import HttpError
from services.lib.transport.http import HttpRequest

log = logging.getLogger("strake.etcd.v2")

_MAX_REMEMBERED = 4096
_MAX_THREADS = 2
"""Wrong passwords must not occupy the threads that snapshots and v3 logins also use."""
_MAX_WAITING_BYTES = 64 << 20
"""The limit on the memory of the requests that wait for a password check.

They wait even after their client has left, so anybody could pile them up.
"""
_REQUEST_OVERHEAD = 8 << 10
_UNREAD_BODY = 512 << 10
"""About as much as the transport buffers of a body that nobody reads."""

_Attempt = tuple[bytes, bytes]
"""A user's bcrypt hash, and the digest of a password that was sent for that user."""


class Authenticator:
    """Finds the `Caller` of each request."""

    def __init__(self, backend: Backend) -> None:
        self._machine = backend.machine
        self._certificates = backend.settings.client_cert_auth
        self._strict = backend.settings.strict_cert_auth
        self.guest = Caller(self._machine, None, guest=not self._strict)
        """The caller of a request without credentials."""
        self._rejected = Caller(self._machine, None)
        self._secret = secrets.token_bytes(32)
        self._matched: dict[_Attempt, None] = {}
        """The attempts that succeeded, oldest first."""
        self._threads = asyncio.Semaphore(_MAX_THREADS)
        self._waiting_bytes = 0

    def identify_nowait(self, request: HttpRequest) -> Caller | None:
        """Return the caller, or None if `identify` has to verify a password first."""
        if not self._machine.auth.enabled:
            return self.guest
        header = request.header("authorization")
        if not header:
            return self._by_certificate(request)
        user, password = self._claim(header)
        if user is None or self._strict:  # `--strict-cert-auth` accepts no passwords.
            return self._rejected
        known = self._attempt(user, password) in self._matched
        return Caller(self._machine, user) if known else None

    async def identify(self, request: HttpRequest, body_read: int = 0) -> Caller:
        """Return the caller. A caller with wrong credentials may do nothing.

        `body_read` is the number of bytes that have been taken from the request's body.

        Raises:
            HttpError: too many requests wait for the check of their password.
        """
        if caller := self.identify_nowait(request):
            return caller
        size = _memory_of(request) + body_read
        if self._waiting_bytes + size > _MAX_WAITING_BYTES:
            raise HttpError(503, "too many requests wait for the check of a password")
        self._waiting_bytes += size
        try:
            async with self._threads:
                # An earlier request may have verified the same password during the wait.
                return self.identify_nowait(request) or await self._verify(request)
        finally:
            self._waiting_bytes -= size

    async def _verify(self, request: HttpRequest) -> Caller:
        user, password = self._claim(request.header("authorization"))
        assert user is not None, "identify_nowait has rejected unknown users"
        if not await asyncio.to_thread(check_password, user.password, decode_raw(password)):
            fields = {"user-name": user.name, "remote-addr": request.peer.address}
            log.warning("incorrect password", extra={"fields": fields})
            return self._rejected
        if len(self._matched) >= _MAX_REMEMBERED:
            del self._matched[next(iter(self._matched))]
        self._matched[self._attempt(user, password)] = None
        return Caller(self._machine, user)

    def _by_certificate(self, request: HttpRequest) -> Caller:
        # The certificate of a forwarded request identifies the proxy, not its client.
        if not self._certificates or any(name == "x-forwarded-for" for name, _ in request.headers):
            return self.guest
        user = self._machine.auth.user(request.peer.common_name)
        return Caller(self._machine, user, any_spelling=self._strict) if user else self.guest

    def _claim(self, header: str) -> tuple[User | None, bytes]:
        """Return the user and the password of an Authorization header.

        The user is None if the header is invalid, or if the user is unknown or has no password.
        """
        scheme, _, encoded = header.partition(" ")
        try:
            name, colon, password = base64.b64decode(encoded, validate=True).partition(b":")
        except ValueError:
            return None, b""
        user = self._machine.auth.user(decode_raw(name))
        is_well_formed = scheme.lower() == "basic" and bool(colon)
        if not is_well_formed or user is None or not user.password:
            return None, password
        return user, password

    def _attempt(self, user: User, password: bytes) -> _Attempt:
        return user.password, hashlib.blake2s(password, key=self._secret).digest()


def _memory_of(request: HttpRequest) -> int:
    """Estimate the bytes that a waiting request holds."""
    head = len(request.target) + sum(len(name) + len(value) for name, value in request.headers)
    return _REQUEST_OVERHEAD + head + (request.body.size if request.body.ended else _UNREAD_BODY)
