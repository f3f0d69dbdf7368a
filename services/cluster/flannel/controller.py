"""Keeps this machine's lease, follows those of the others, and applies the result.

A *lease* is a key in etcd that gives a subnet to a machine. The key is attached to an *etcd lease*,
which deletes it unless the machine renews that in time. A reservation is a key without one.

While etcd is down or lacks the config, the machine keeps its last subnet and routes.

One task keeps a `Snapshot` of flannel's keys in etcd current. After each change, another makes a
*pass*: it renews or acquires this machine's lease, derives the `State` (the config, the subnet and
all leases), saves it, and has `Local` apply it to the kernel and the container engines. A pass
appends its messages to `notes`. A message that the previous pass also had is not logged again.

The file `paths.settled` exists once this machine has acquired its lease since flanneld started.
From then on, it keeps its subnet even if a new config excludes it.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Awaitable, Callable, Sequence
from contextlib import aclosing, suppress
from dataclasses import replace
from typing import TypeVar

from services.cluster.flannel import leases, moves, network_config, state
from services.cluster.flannel.allocation import CONFIG, SUBNETS, Claim, Snapshot
from services.cluster.flannel.leases import Lease
from services.cluster.flannel.local import Local, Survey, describe
from services.cluster.flannel.network_config import ConfigError, NetworkConfig
from services.cluster.flannel.options import Options
from services.cluster.flannel.state import Paths, State, StateError
from services.cluster.flannel.subnets import Acquired, Subnets
from services.cluster.flannel.uplink import UplinkError
from services.fleet.registry.store import StoreError
from services.lib.errors import StrakeError
from services.lib.runtime.retry import Backoff
from services.lib.runtime.tasks import cancel

T = TypeVar("T")

_PAUSE_S = 0.1
"""The pause after each pass, in which further changes accumulate."""
_RETRY = Backoff(0.5, 5.0)
_UPLINK_TIMEOUT_S = 10.0
_KEEP_PEERS_S = 60.0
"""How long the routes to peers without a lease are kept after etcd has lost this machine's lease;
see `_update_peers`."""


class Controller:
    """The network of one machine. `ready` is set once its subnet file is written."""

    def __init__(
        self,
        machine_id: str,
        options: Options,
        subnets: Subnets,
        acquire: Callable[[Claim], Awaitable[Acquired]],
        local: Local,
        paths: Paths,
        say: Callable[[str], object],
    ) -> None:
        self._machine_id = machine_id
        self._options = options
        self._paths = paths
        self._say = say
        self._subnets = subnets
        self._acquire = acquire
        self._local = local
        self.ready = asyncio.Event()
        self._changed = asyncio.Event()
        self.state: State | None = None
        self.must_claim = False
        """Whether to acquire the lease again even if etcd has it as it should be. A worker needs
        that until a member has given it write access to the lease's key. It is also set during each
        attempt, so that an attempt that fails is repeated."""
        self._snapshot: Snapshot | None = None
        """The keys in etcd, which the watch updates in place, or None while etcd cannot be read."""
        self._etcd_error = ""
        self._written_at = 0
        """A snapshot before this revision does not show this machine's last write."""
        self._next_claim = 0.0
        self._renew_at = 0.0
        self._keep_peers_until = 0.0
        self._renewed = 0
        """The ID of the etcd lease that was renewed last, and is due again at `_renew_at`."""
        self._peers: set[Lease] | None = None
        """The leases that are routed now, or None until a state has been applied."""
        self.notes: set[str] = set()
        """The messages of the last pass, which have all been logged."""

    def wake(self) -> None:
        """Have everything compared again."""
        self._changed.set()

    async def run(self) -> None:
        """Work until cancelled. Raises StrakeError or OSError if it cannot become ready."""
        try:
            if saved := state.load(self._paths):
                self.state = replace(saved, options=self._options)
        except StateError as error:
            self._say(f"warning: {error}")
        follower = asyncio.create_task(self._follow())
        follower.add_done_callback(lambda _: self.wake())
        try:
            await self._reconcile(follower)
        finally:
            await cancel(follower)

    async def _follow(self) -> None:
        delays = _RETRY.delays()
        while True:
            try:
                snapshot = await self._subnets.read()
                if self._etcd_error:
                    self._say("connected to etcd")
                self._snapshot = snapshot
                self._etcd_error = ""
                self._written_at = 0
                self.wake()
                async with aclosing(self._subnets.watch(snapshot)) as changes:
                    async for _ in changes:
                        delays = _RETRY.delays()
                        self.wake()
            except StoreError as error:
                # Record only the first error of an outage, so that it is logged once.
                if self._snapshot or not self._etcd_error:
                    self._snapshot = None
                    self._etcd_error = describe(error)
                    self.wake()
            await asyncio.sleep(next(delays))

    async def _reconcile(self, follower: asyncio.Task[None]) -> None:
        """Make a pass after each change or deadline, and retry a failed one with backoff.

        Once the network is ready, an error is only a warning. Before that, it ends the controller.
        The exception is a missing network interface, which may take `_UPLINK_TIMEOUT_S` to appear.
        """
        loop = asyncio.get_running_loop()
        failures = 0
        wait_until = loop.time() + _UPLINK_TIMEOUT_S
        while not follower.done():
            self._changed.clear()
            notes: list[str] = []
            # Deadlines are compared with the start of the pass. One that is reached during the
            # pass may have been missed by it, and so causes another pass.
            began = loop.time()
            succeeded = await self._try_pass(notes, wait_until)
            # A pass may succeed with only the saved state, before etcd has answered or failed. Its
            # notes are not logged, because they are incomplete.
            if self._snapshot or self._etcd_error or not succeeded:
                self._report(notes)
            deadlines = [at for at in (self._renew_at, self._keep_peers_until) if at > began]
            failures = 0 if succeeded else failures + 1
            retry_at = loop.time() + _RETRY.delay(failures)
            deadline = min(deadlines, default=math.inf) if succeeded else retry_at
            await self._await_change(deadline)
        follower.result()

    async def _await_change(self, deadline: float) -> None:
        with suppress(TimeoutError):
            async with asyncio.timeout_at(deadline if deadline < math.inf else None):
                await self._changed.wait()
        if self.ready.is_set():
            await asyncio.sleep(_PAUSE_S)

    async def _try_pass(self, notes: list[str], uplink_deadline: float) -> bool:
        try:
            return await self._pass(notes)
        except (StrakeError, OSError) as error:
            now = asyncio.get_running_loop().time()
            waiting = isinstance(error, UplinkError) and now < uplink_deadline
            if not (self.ready.is_set() or waiting):
                raise
            notes.append(f"warning: {describe(error)}")
            return False

    async def _pass(self, notes: list[str]) -> bool:
        """Compare everything once. Return False if something must be tried again."""
        survey = await _in_thread(self._local.survey)
        succeeded = True
        if self.state and self._peers is None:
            # On the first pass, apply the saved state, so that traffic does not wait for etcd.
            # `local` thereby also learns the saved network, whose routes it has to remove if the
            # config now has another one.
            with suppress(StrakeError, OSError):
                await self._apply(self.state, survey, notes=[])
            survey = await _in_thread(self._local.survey)
        tried_etcd = bool(self._snapshot or self._etcd_error)
        if self._snapshot:
            succeeded = await self._try_synchronize(self._snapshot, survey, notes)
        elif self._etcd_error:
            notes.append(f"waiting for etcd: {self._etcd_error}")
        if self.state:
            try:
                await _in_thread(state.save, self.state, self._paths)
            except OSError as error:
                notes.append(f"warning: cannot save the subnet and the peers: {error.strerror}")
                succeeded = False
            await self._apply(self.state, survey, notes)
            # etcd may replace the saved subnet, so it must have answered or failed first.
            if tried_etcd:
                self.ready.set()
        return succeeded

    async def _apply(self, current: State, survey: Survey, notes: list[str]) -> None:
        outcome = await _in_thread(self._local.apply, current, survey)
        notes += [f"warning: {note}" for note in outcome.notes]
        uplink = survey.uplink
        peers = set(outcome.peers)
        notes.append(
            f"this machine has {current.subnet} of {current.config.network}, with"
            f" {current.config.backend.type} on {uplink.interface.name} ({uplink.public})"
        )
        if self._peers is not None:
            for verb, changed in (("removed", self._peers - peers), ("added", peers - self._peers)):
                for peer in sorted(changed, key=lambda lease: lease.subnet):
                    self._say(f"{verb} the subnet {peer.subnet} of {peer.endpoint.address}")
        self._peers = peers
        if outcome.containers_moved:
            moves.announce()

    async def _try_synchronize(self, snapshot: Snapshot, survey: Survey, notes: list[str]) -> bool:
        try:
            return await self._synchronize(snapshot, survey, notes)
        except StoreError as error:
            notes.append(f"cannot lease a subnet yet: {describe(error)}")
            return False
        except StrakeError as error:
            if not self.state:
                raise
            notes.append(f"warning: keeping {self.state.subnet}: {describe(error)}")
            # An invalid config needs no retry, because the watch reports when it changes.
            return isinstance(error, ConfigError)

    async def _synchronize(self, snapshot: Snapshot, survey: Survey, notes: list[str]) -> bool:
        """Update the state and this machine's lease. Return False if a retry is needed.

        Waiting for a change in etcd needs no retry, because the watch then causes the next pass.
        """
        if snapshot.revision < self._written_at:  # The watch has yet to deliver our own write.
            return True
        self._update_peers(snapshot)
        has_lease = self._holds_lease(snapshot)
        previous = self.state.subnet if self.state else None
        own_entry = None
        if has_lease and previous:
            own_entry = snapshot.entries[SUBNETS + leases.name_of(previous)]
            await self._renew(own_entry.lease)
        config = self._config(snapshot, has_lease, notes)
        if config is None:
            return True
        endpoint = await _in_thread(self._local.endpoint, config.backend, survey.uplink)
        is_current = own_entry is not None and own_entry.value == endpoint.encode()
        # Nothing has to be written if etcd has the lease as it should be, and this machine has
        # acquired it since flanneld started.
        if self.state and is_current and not self.must_claim and self._paths.settled.exists():
            self.state = replace(self.state, config=config)
            return True
        now = asyncio.get_running_loop().time()
        # Limit the rate of writes, in case another machine keeps overwriting the lease.
        if now < self._next_claim:
            return False
        self._next_claim = now + _RETRY.first
        self.must_claim = True
        host_networks = survey.host.attached(config.network, survey.uplink, previous)
        acquired = await self._acquire(Claim(self._machine_id, endpoint, previous, host_networks))
        # The config may have changed since the snapshot, and the subnet be from the new network.
        if not config.admits(acquired.subnet):
            config = self._parse(await self._subnets.read())
        if previous:
            self._report_acquired(str(previous), str(acquired.subnet), had_lease=has_lease)
        known = self.state.leases if self.state else _values(snapshot)
        if has_lease:  # This machine's previous lease must not be routed as a peer's.
            known = tuple(
                (name, value) for name, value in known if leases.subnet_of(name) != previous
            )
        self.state = State(self._options, config, acquired.subnet, known)
        self._written_at = acquired.revision
        self.must_claim = False
        self._paths.settled.touch()
        return True

    def _report_acquired(self, previous: str, subnet: str, *, had_lease: bool) -> None:
        if previous != subnet:
            self._say(f"warning: the subnet changes from {previous} to {subnet}")
        elif not had_lease:
            self._say(f"the lease of {previous} was lost, and has been acquired again")

    def _holds_lease(self, snapshot: Snapshot) -> bool:
        name = leases.name_of(self.state.subnet) if self.state else ""
        return snapshot.owner(name) == self._machine_id

    def _update_peers(self, snapshot: Snapshot) -> None:
        """Copy the leases from etcd into the state.

        If this machine's own lease is missing, etcd has probably been emptied or restored, and the
        other machines need time to write their leases again. So the state keeps the leases that
        etcd lacks, until `_KEEP_PEERS_S` after this machine's lease was last seen missing. A lease
        is not kept if etcd has another one for the same subnet or the same address.
        """
        if self.state is None:
            return
        now = asyncio.get_running_loop().time()
        values = _values(snapshot)
        if not self._holds_lease(snapshot):
            self._keep_peers_until = now + _KEEP_PEERS_S
        if now < self._keep_peers_until:
            names = {name for name, _ in values}
            addresses = {leases.address_of(value) for _, value in values}
            values += tuple(
                (name, value)
                for name, value in self.state.leases
                if name not in names and leases.address_of(value) not in addresses
            )
        self.state = replace(self.state, leases=values)

    def _config(
        self, snapshot: Snapshot, has_lease: bool, notes: list[str]
    ) -> NetworkConfig | None:
        """Return the config from etcd, or None if the machine has to go on as it is.

        That is the case if etcd has no config, or if the config excludes the subnet that this
        machine's containers are using. `notes` then gets the reason.
        """
        key = self._subnets.prefix + CONFIG
        if CONFIG not in snapshot.entries:
            example = f"etcdctl put {key} '{network_config.EXAMPLE}'"
            notes.append(f"waiting for the network config at {key}, for example: {example}")
            return None
        config = self._parse(snapshot)
        notes += [f"warning: {key}: {note}" for note in config.notes]
        in_use = (
            self.state.subnet if self.state and has_lease and self._paths.settled.exists() else None
        )
        if in_use and not config.admits(in_use):
            notes.append(
                f"warning: {key} no longer includes {in_use}. This machine keeps the previous"
                " config until `systemctl restart flanneld` or a reboot, which gives its"
                " containers new addresses"
            )
            return None
        return config

    def _parse(self, snapshot: Snapshot) -> NetworkConfig:
        entry = snapshot.entries.get(CONFIG)
        try:
            return network_config.parse(entry.value if entry else b"")
        except ConfigError as error:
            where = self._subnets.prefix + CONFIG
            raise ConfigError(f"{where} is invalid: {error.message}", error.hint) from None

    async def _renew(self, lease: int) -> None:
        """Renew the etcd lease of this machine's subnet if that is due.

        `lease` is its ID, or 0 for a reservation, which never expires. With the default margin of
        60 minutes, a lease of 24 hours is due after 23. One that is no longer than the margin is
        due after half of its time.
        """
        now = asyncio.get_running_loop().time()
        if lease and (lease != self._renewed or now >= self._renew_at):
            ttl = await self._subnets.renew(lease)
            margin_s = 60 * self._options.subnet_lease_renew_margin
            self._renewed = lease
            self._renew_at = now + max(_RETRY.first, ttl - margin_s if ttl > margin_s else ttl / 2)

    def _report(self, notes: Sequence[str]) -> None:
        """Log the notes that the previous pass did not have."""
        for note in dict.fromkeys(notes):
            if note not in self.notes:
                self._say(note)
        self.notes = set(notes)


def _values(snapshot: Snapshot) -> tuple[tuple[str, bytes], ...]:
    return tuple((name, entry.value) for name, entry in snapshot.under(SUBNETS).items())


async def _in_thread(function: Callable[..., T], *arguments: object) -> T:
    """Call a blocking function in a thread. If the caller is cancelled, still wait for its end.

    Otherwise this process would release the lock on the network while the thread is still changing
    it.
    """
    future = asyncio.get_running_loop().run_in_executor(None, function, *arguments)
    try:
        return await asyncio.shield(future)
    except asyncio.CancelledError:
        await asyncio.gather(future, return_exceptions=True)
        raise
