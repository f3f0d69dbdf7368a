"""Keeps a machine's certificates, its CA bundle and the members' addresses current.

A member signs its own certificates, even if etcd is down. A worker has to ask a member. A renewal
keeps the machine's private key. So each certificate file can be replaced on its own, and servers
and clients load the new file for their next connection.

`Identity` is the machine's own file with its role, the members' addresses and the certificates'
lifetime. `Trust` is the cluster's record in etcd: the bundle of trusted CAs, the CA that signs, and
the members' addresses. The machine publishes what it has installed as its `Status`.
"""

from __future__ import annotations

import asyncio
import logging
import random
import time
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import replace

from services.cluster.ca import certificate, records, token
from services.cluster.ca.certificate import Certificate
from services.cluster.ca.credentials import Credentials
from services.cluster.ca.joining import REVOKED, Admission, JoinError
from services.cluster.ca.records import Status, Trust
from services.etcd.client.gateway import GatewayClient
from services.fleet.metrics import Metrics
from services.fleet.registry import Change, Item, Store, StoreError
from services.lib import files
from services.lib.errors import StrakeError
from services.lib.machine import identity
from services.lib.machine.identity import CLIENT_PORT, Identity, Paths, member_url
from services.lib.runtime.retry import Backoff

log = logging.getLogger("strake.fleet.authority")

EXPIRY = "fleet_certificate_expiry_timestamp_seconds"
FAILURES = "fleet_certificate_renewal_failures_total"
_EVICTED = b"This machine has been evicted from its cluster\n"
_MIN_RETRY_S = 1.0
_MAX_RETRY_S = 60.0
_MAX_SLEEP_S = 60.0
"""The longest sleep between two looks at the certificate. There is a limit because a timer does not
notice that the clock was set or that the machine was suspended."""


def renewal_time(current: Certificate, lifetime: float, now: float, jitter: float) -> float:
    """Return when to renew: after half to two thirds of the lifetime, for `jitter` from 0 to 1.

    A certificate for 90 days is renewed after 45 to 60 days.
    """
    if now < current.starts or current.expires - now > 2 * lifetime:
        return now  # The clock has been set back, or the lifetime has been shortened.
    share_left = 1 / 2 - jitter / 6  # From a half down to a third.
    return current.expires - lifetime * share_left


class Renewal:
    """`follow` and `maintain` run side by side. `retire` stops the units of an evicted machine."""

    def __init__(
        self,
        credentials: Credentials,
        etcd: GatewayClient,
        store: Store,
        metrics: Metrics,
        retire: Callable[[], Awaitable[None]],
    ) -> None:
        self._credentials = credentials
        self._etcd = etcd
        self._store = store
        self._metrics = metrics
        self._retire = retire
        self._paths = credentials.paths
        self._status_key = records.STATUS + credentials.machine_id
        self._wakeup = asyncio.Event()
        self._trust: Trust | None = None
        """What the watch has seen, or None while there is no watch."""
        self._reported: bytes | None = None
        """This machine's encoded `Status` as etcd has it, or None if etcd has none."""
        self._must_check_access = not _identity(self._paths).is_member
        """Whether to ask a member if this machine still belongs to the cluster."""
        self._skew = 0.0
        """How far the members' clocks are ahead of this machine's."""
        self._jitter = random.random()
        self._not_before = 0.0
        """The monotonic time before which no renewal is tried. Without it, a machine would renew
        without a pause whenever a new certificate is itself due for renewal."""
        self._error = ""
        self._retired = False
        metrics.declare(EXPIRY, "gauge", "Unix time when this machine's certificate expires.")
        metrics.declare(FAILURES, "counter", "Failed attempts to renew the certificate.")
        metrics.add(FAILURES, 0)

    async def follow(self) -> None:
        """Watch `Trust` until cancelled.

        If the watch cannot be set up again, etcd may be down, or this machine may have been
        evicted. etcd's error does not tell which. So `maintain` is told to ask a member, at
        intervals that grow from `_MIN_RETRY_S` to `_MAX_RETRY_S`.
        """
        checks = 0
        checked_at = time.monotonic()
        while True:
            with suppress(StoreError):
                stored = await self._store.get([self._status_key])
                self._reported = stored[self._status_key].value if stored else None
                items, revision = await self._store.read(records.TRUST)
                self._on_trust(items)
                async for items in self._store.watch(records.TRUST, revision + 1):
                    self._on_trust(items)
            check_delay = Backoff(_MIN_RETRY_S, _MAX_RETRY_S).delay(checks + 1)
            if self._trust is not None:
                # The watch has just been lost. With `checked_at` at 0, a member is asked as soon as
                # the next attempt to watch fails too.
                self._trust = None
                checks = 0
                checked_at = 0.0
            elif time.monotonic() >= checked_at + check_delay:
                self._must_check_access = True
                checked_at = time.monotonic()
                checks += 1
                self._wakeup.set()
            await asyncio.sleep(_MIN_RETRY_S)

    def _on_trust(self, items: Sequence[Item]) -> None:
        self._trust = records.State(items).trust
        self._wakeup.set()

    async def maintain(self) -> None:
        """Install what has changed and renew what is due, until cancelled."""
        failures = 0
        while True:
            self._wakeup.clear()
            own = _identity(self._paths)
            try:
                pause = await self._step(own)
                failures = 0
                self._succeed()
            except (StrakeError, OSError, ValueError) as error:
                max_pause = max(_MIN_RETRY_S, min(_MAX_RETRY_S, own.certificate_lifetime / 20))
                failures += 1
                pause = Backoff(_MIN_RETRY_S, max_pause).delay(failures) * random.uniform(1, 1.5)
                self._fail(error)
            if not await self._report():
                pause = min(pause, 2 * _MIN_RETRY_S)
            with suppress(TimeoutError):
                async with asyncio.timeout(min(pause, _MAX_SLEEP_S)):
                    await self._wakeup.wait()

    async def _step(self, own: Identity) -> float:
        """Check access, install `Trust`, and renew if due. Return the seconds to the next step."""
        trust = self._trust
        # A renewal that is due checks the access anyway.
        if self._must_check_access and self._seconds_to_renewal(own, trust) > 0:
            trust = await self._check_access(own, trust)
        if trust and trust.bundle:
            own = self._install(own, trust)
            if own.is_member:
                await self._adopt_new_ca(trust)
        if self._seconds_to_renewal(own, trust) <= 0:
            wait = self._not_before - time.monotonic()
            if wait > 0:
                return wait
            await self._renew(own)
            own = _identity(self._paths)
            pause = self._pause_after_renewal(own)
            self._not_before = time.monotonic() + pause
        return max(0.0, self._seconds_to_renewal(own, trust))

    async def _check_access(self, own: Identity, trust: Trust | None) -> Trust | None:
        """Ask a member whether this machine still belongs, and return the newest `Trust`."""
        self._must_check_access = False
        try:
            trust = (await self._ask_member(own, issue=False)).trust
        except JoinError as error:
            # An eviction (REVOKED) is always an error, and so is a permanent refusal of a
            # worker. If a member is refused for another reason, it has only not registered in
            # etcd yet. A temporary failure, such as an unreachable member, is ignored too.
            is_refused_worker = error.permanent and not own.is_member
            if error.status == REVOKED or is_refused_worker:
                self._must_check_access = True
                raise
        return self._trust or trust  # What the watch has seen meanwhile takes precedence.

    def _pause_after_renewal(self, own: Identity) -> float:
        # No certificate outlasts its CA. If the new one is due already, the CA is about to expire,
        # and renewing again at once would not help.
        if self._seconds_to_renewal(own, trust=None) <= 0:
            return min(own.certificate_lifetime / 10, 3600)
        return _MIN_RETRY_S

    def _seconds_to_renewal(self, own: Identity, trust: Trust | None) -> float:
        """Return the seconds until the certificate is due, which are 0 or less if it is due now.

        It is due at once if it is missing, or is not from the CA that signs. For a member, that is
        the CA in its own file. For a worker, it is the CA that `trust` names, if `trust` is known.
        """
        try:
            current = certificate.read(self._paths.certificate.read_text())
        except (FileNotFoundError, ValueError):
            return 0.0
        if own.is_member:
            if current.issuer != certificate.read(self._paths.authority.read_text()).subject:
                return 0.0
        elif trust and trust.bundle and current.issuer_in(trust.bundle) != trust.issuer:
            return 0.0
        # A worker's certificate has its dates from a member's clock.
        now = time.time() + (0.0 if own.is_member else self._skew)
        return renewal_time(current, own.certificate_lifetime, now, self._jitter) - now

    async def _renew(self, own: Identity) -> None:
        if own.is_member:
            await self._credentials.issue_own()
        else:
            await self._ask_member(own, issue=True)
        self._jitter = random.random()
        self._must_check_access = False
        self._etcd.close()  # The next connection uses the new certificate.
        expires = certificate.read(self._paths.certificate.read_text()).expires
        until = time.strftime("%Y-%m-%d %H:%M:%S UTC", time.gmtime(expires))
        log.info("renewed this machine's certificate, which is valid until %s", until)

    async def _ask_member(self, own: Identity, issue: bool) -> Admission:
        """Ask a member, and install the certificate if the member sends one. Raises JoinError.

        If the member says that this machine has been evicted, the machine's units are stopped, and
        the file `paths.problem` says why. That file is removed once the machine is admitted again.
        """
        try:
            admission = await self._credentials.ask(own, issue)
        except JoinError as error:
            if error.status == REVOKED and not self._retired:
                await self._retire()
                self._retired = True
                files.write(self._paths.problem, _EVICTED, mode=0o644)
            raise
        self._skew = admission.skew
        self._retired = False
        if self._paths.problem.exists() and self._paths.problem.read_bytes() == _EVICTED:
            self._paths.problem.unlink()
        if admission.certificate:
            self._write_bundle(admission.bundle)
            files.write(self._paths.certificate, admission.certificate.encode(), mode=0o644)
            lifetime = int(admission.settings["certificate_lifetime"])
            metadata = dict(admission.settings["metadata"])
            updated = replace(own, certificate_lifetime=lifetime, metadata=metadata)
            if updated != own:
                updated.save()
        return admission

    def _install(self, own: Identity, trust: Trust) -> Identity:
        """Store the members' addresses and the bundle of CAs from `trust`. Return the new identity.

        If the bundle lacks the CA of this machine's certificate, as after a missed rotation, it is
        not stored yet. It is then stored together with the machine's next certificate.
        """
        with suppress(FileNotFoundError, ValueError):
            if certificate.read(self._paths.certificate.read_text()).issuer_in(trust.bundle):
                self._write_bundle(trust.bundle)
        if trust.members and set(trust.members) != set(own.members):
            own = replace(_identity(self._paths), members=trust.members)
            own.save()
            urls = (member_url(host, CLIENT_PORT) for host in own.members)
            self._etcd.set_discovered(urls)
            log.info("the cluster's members are %s", ", ".join(own.members))
        return own

    def _write_bundle(self, bundle: str) -> None:
        if self._paths.ca.read_text() != bundle:
            files.write(self._paths.ca, bundle.encode(), mode=0o644)

    async def _adopt_new_ca(self, trust: Trust) -> None:
        """On a member, switch to the new CA of a rotation once it is the one that signs."""
        if token.fingerprint(self._paths.authority.read_text()) != trust.issuer:
            rotation = (await records.read(self._store, records.ROTATION)).rotation
            if rotation and rotation.ca == trust.issuer:
                await self._credentials.adopt(rotation.sealed)

    def _succeed(self) -> None:
        if self._error:
            log.info("this machine's certificate is in order again")
        self._error = ""

    def _fail(self, error: Exception) -> None:
        self._metrics.add(FAILURES)
        hint = f" ({error.hint})" if isinstance(error, StrakeError) and error.hint else ""
        # Log an error only once. A message begins with a member's address, as in "10.0.0.1: ...",
        # and each attempt may reach another member, so the comparison leaves that part out.
        if str(error).split(": ", 1)[-1] != self._error.split(": ", 1)[-1]:
            log.warning("cannot renew this machine's certificate: %s%s", error, hint)
            self._error = str(error)

    async def _report(self) -> bool:
        """Publish this machine's `Status`. Return False if that has to be tried again."""
        status = Status(error=self._error)
        with suppress(OSError, ValueError):
            bundle = self._paths.ca.read_text()
            current = certificate.read(self._paths.certificate.read_text())
            cas = tuple(token.fingerprints(bundle))
            status = Status(current.expires, current.issuer_in(bundle), cas, self._error)
        self._metrics.set(EXPIRY, status.expires)
        if self._trust is not None and (value := status.encode()) != self._reported:
            try:
                await self._store.commit([Change(puts=((self._status_key, value),))])
            except StoreError:
                return False
            self._reported = value
        return True


def _identity(paths: Paths) -> Identity:
    """Read the identity again, because `fleetctl join` may change it. Raises IdentityError."""
    if own := identity.load(paths):
        return own
    raise identity.IdentityError(f"{paths.settings} is gone")
