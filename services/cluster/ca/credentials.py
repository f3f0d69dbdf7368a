"""How a running machine obtains certificates: from a member, or on a member from its own CA."""

from __future__ import annotations

import asyncio
import logging
import random
import threading
from collections.abc import Callable
from concurrent.futures import Future
from dataclasses import replace
from functools import partial
from pathlib import Path

from services.cluster.ca import joining, seed
from services.cluster.ca.joining import NOT_ENROLLED, REVOKED, Admission, Dial, JoinError
from services.cluster.ca.signer import Signer
from services.cluster.ca.token import Token
from services.lib.machine.identity import MACHINE_PREFIX, Identity, Paths

log = logging.getLogger("strake.fleet.authority")


class Credentials:
    """A machine's credentials. The methods raise StrakeError or OSError."""

    def __init__(
        self,
        machine_id: str,
        paths: Paths,
        signer: Signer,
        seeds: Path = seed.DIRECTORY,
        dial: Dial = joining.dial_member,
    ) -> None:
        self.machine_id = machine_id
        self.paths = paths
        self._signer = signer
        self._seeds = seeds
        self._dial = dial
        self._refused: Token | None = None
        """A token that the cluster has refused permanently, and that is not tried again."""

    async def issue_own(self) -> None:
        """On a member, sign and store its own certificates."""
        await self._signer.call("issue_own", str(self.paths.directory), self.machine_id)

    async def adopt(self, sealed: str) -> None:
        """On a member, switch to the new CA of a rotation. `sealed` has its encrypted key."""
        await self._signer.call("adopt", str(self.paths.directory), sealed)

    async def ask(self, own: Identity, issue: bool) -> Admission:
        """Ask a member whether this machine belongs to the cluster. With `issue`, also renew.

        If the cluster refuses a worker, the worker tries to join again with the token in its seed.
        That helps in two cases: an administrator has given an evicted machine a new token, or etcd
        has been restored from a backup that was made before the worker joined.
        """
        members = [host for host in own.members if host != own.address]
        random.shuffle(members)
        key = self.paths.key.read_bytes()
        name = MACHINE_PREFIX + self.machine_id
        successor = partial(self._successor, asyncio.get_running_loop())
        renew = partial(joining.renew, members, name, key, self.paths.ca.read_text(), successor)
        try:
            return await _in_thread(partial(renew, issue=issue, dial=self._dial))
        except JoinError as error:
            refused = error.status in (NOT_ENROLLED, REVOKED) and not own.is_member
            if refused and (admission := await self._join_again(members, key)):
                return admission
            raise

    async def _join_again(self, members: list[str], key: bytes) -> Admission | None:
        """Join with the seed's token. Return None if there is none, or if that fails."""
        seed_token = seed.load(self._seeds)
        if not isinstance(seed_token, Token) or seed_token == self._refused:
            return None
        public_key = await self._signer.call("public_key", str(self.paths.directory))
        token = replace(seed_token, members=tuple(members))
        try:
            admission = await _in_thread(
                partial(joining.join, token, self.machine_id, key, public_key, self._dial)
            )
        except JoinError as error:
            if error.permanent:
                self._refused = seed_token
                log.warning("cannot join again with the token %s: %s", seed_token.id, error)
            return None
        log.info("joined the cluster again with the token %s", seed_token.id)
        return admission

    def _successor(self, loop: asyncio.AbstractEventLoop, bundle: str, succession: str) -> str:
        """Return the newer CAs that this machine can trust, after it has missed a rotation.

        `bundle` has the CAs that the machine trusts, such as CA 1. `succession` comes from a
        member, and has each later CA signed by the one before it: CA 2 signed by CA 1, and CA 3
        signed by CA 2. The result has the CAs to which that chain leads, here CA 2 and CA 3.

        `joining.renew` calls this method from another thread than that of `loop`.
        """
        call = self._signer.call("successor", bundle, succession)
        return str(asyncio.run_coroutine_threadsafe(call, loop).result())


async def _in_thread(call: Callable[[], Admission]) -> Admission:
    """Like `asyncio.to_thread`, but a call that hangs does not delay fleetd's exit."""
    future: Future[Admission] = Future()
    # A running future cannot be cancelled, so the thread can always set its result.
    future.set_running_or_notify_cancel()

    def run() -> None:
        try:
            future.set_result(call())
        except Exception as error:  # noqa: BLE001  (the caller gets it)
            future.set_exception(error)

    threading.Thread(target=run, daemon=True).start()
    return await asyncio.wrap_future(future)
