"""What the engine's leader does for the cluster. All progress is in etcd, so any leader resumes it.

It publishes the members' addresses, finishes evictions and takes a rotation through its steps.

A *rotation* replaces the cluster's CA in three steps: all machines trust the new CA too, the new CA
becomes the issuer of certificates, and the old CA is dropped. Each step waits until the machines
have installed the CAs and certificates of the step before. A machine that has not is *lagging*.
"""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from dataclasses import replace

from services.cluster.ca import etcd_members, eviction, records, rotation
from services.cluster.ca.member import Member
from services.cluster.ca.records import Record, Rotation, State
from services.fleet.registry import Change

log = logging.getLogger("strake.fleet.authority")

TIMEOUT_S = 60.0
"""A rotation goes on without the remaining workers if none has caught up for this long."""
_BUSY_POLL_S = 1.0
_SETTLE_S = 0.2
_FORGET_S = 90 * 86400
"""After this time, the record of an eviction is deleted if it no longer keeps anything out."""


class Leader:
    """One leadership's work. `release` frees what a machine holds in the other features.

    A leader notices late that it has been replaced. So `member.etcd` must be a `FencedClient`,
    whose writes fail once this machine no longer leads.
    """

    def __init__(self, member: Member, release: Callable[[str], Awaitable[None]]) -> None:
        self._member = member
        self._release = release
        self._progress: tuple[str, int] = ("", 0)
        """The rotation's current step, and the fewest lagging workers that it has had so far."""
        self._progress_time = 0.0
        """When `_progress` was last set. `TIMEOUT_S` counts from then."""

    async def run(self) -> None:
        """Do the work that is due after each change of the records. Raises StrakeError."""
        directory = self._member.directory
        while True:
            change = directory.next_change
            has_ca = bool(directory.state.trust.bundle)  # False until the first CA is read.
            busy = has_ca and await self._step(directory.state.copy())
            with suppress(TimeoutError):
                async with asyncio.timeout(_BUSY_POLL_S if busy else None):
                    await change.wait()
            await asyncio.sleep(_SETTLE_S)

    async def _step(self, state: State) -> bool:
        """Do the work that is due. Return whether to run again soon, even if no record changes.

        Some progress changes no record, such as the end of a timeout, and so has to be polled for.
        """
        etcd_addresses = await etcd_members.addresses(self._member.etcd)
        members = tuple(etcd_addresses.values())
        if members != state.trust.members:
            await self._commit(state.change({records.TRUST: replace(state.trust, members=members)}))
            return True
        busy = await self._finish_evictions(state)
        if state.rotation:
            await self._rotate(state, state.rotation, etcd_addresses)
        elif rotation.is_due(state):
            await rotation.begin(self._member, state)
        else:
            return busy
        return True

    async def _finish_evictions(self, state: State) -> bool:
        """Remove the keys of evicted machines, and delete the old records of evictions.

        Return whether an eviction was unfinished.

        The record of an eviction keeps the machine from coming back with an old token or an old
        certificate. It is deleted once it is older than `_FORGET_S`, every token from before the
        eviction is gone, and the machine's last certificate is no longer valid.
        """
        busy = False
        now = time.time()
        token_times = [join_token.created for join_token in state.tokens.values()]
        forget_before = min(now - _FORGET_S, min(token_times, default=now))
        for machine_id, enrollment in state.machines.items():
            key = records.MACHINES + machine_id
            # `revoked` is the time of the eviction, or 0 for a machine that was not evicted.
            if enrollment.revoked and not enrollment.cleared:
                busy = True
                if await eviction.clear(self._member, machine_id, enrollment.revoked):
                    await self._release(machine_id)
                    await self._commit(state.change({key: replace(enrollment, cleared=True)}))
            elif 0 < enrollment.revoked < forget_before:
                if not enrollment.has_valid_certificate(state.trust, now):
                    await self._commit(state.change({key: None}))
        return busy

    async def _rotate(
        self, state: State, current: Rotation, etcd_addresses: Mapping[str, str]
    ) -> None:
        """Revoke all join tokens, and take the rotation's next step if no machine holds it up.

        The tokens go because they name the old CA. A call that finds any only revokes them, and
        leaves the step to a later call.

        A lagging member holds the rotation up without a time limit. Lagging workers do so only
        while their number falls. For example, three workers lag, and two of them catch up. The step
        is taken `TIMEOUT_S` after the second has caught up, even if the third still lags.
        """
        for token_id in state.tokens:
            gone: dict[str, Record | None] = {records.TOKENS + token_id: None}
            await self._commit(state.change(gone))
        live = await rotation.live_machines(self._member)
        lagging_workers = rotation.lagging_workers(state, live)
        if state.tokens or rotation.lagging_members(state, etcd_addresses):
            self._progress = ("", 0)
            return
        # `current.ca` is the new CA, and `issuer` changes from the old CA to the new one. Together
        # they identify the step that is being waited for.
        step = state.trust.issuer + current.ca
        last_step, fewest_lagging = self._progress
        if step != last_step or len(lagging_workers) < fewest_lagging:
            self._progress = step, len(lagging_workers)
            self._progress_time = time.monotonic()
        if lagging_workers and time.monotonic() < self._progress_time + TIMEOUT_S:
            return
        if await self._commit(rotation.next_step(state, current)):
            if lagging_workers:
                log.warning("the CA's rotation goes on without %s", ", ".join(lagging_workers))
            if state.trust.issuer == current.ca:  # Then this step has dropped the old CA.
                log.info("the cluster's CA has been rotated")

    async def _commit(self, change: Change) -> bool:
        return await records.commit(self._member.store, change)
