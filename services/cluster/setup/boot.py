"""The two services that turn a machine's seed into its place in a cluster.

The *seed* is what the machine's config gives it for joining: a worker's token, or a `MemberSeed`.

`fleet-setup.service` runs before etcd and fleetd at every boot, and never waits for the network.
If there is work that needs the network, it starts `fleet-join.service`, which retries until that
work is done. `fleet-join.service` is also started later: by fleetd when the machine's address or
role has to change, and by etcd's unit when etcd has lost its data.

The result of a join is the machine's `Identity`, called `own` here. Progress is kept in markers,
small files that survive a reboot:

    JOINING         a join is unfinished. Its value is `Stage.AGAIN` if the cluster has already
                    admitted the machine, and fleetd may then run meanwhile
    HAD_DATA        this member's etcd has run, so an empty data directory means lost data
    WANTED_ROLE     an administrator has ordered the machine to become a member or a worker
    CLONE           the machine is a copy of a running member, and stays out
    LEFT            the machine has left its cluster, and does not use its seed again
    OVERRIDES_SEED  a command has changed the machine's place, so its seed no longer applies
"""

from __future__ import annotations

import logging
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path

from services.cluster.ca import records, seed, token
from services.cluster.ca.joining import JoinError
from services.cluster.ca.seed import MemberSeed, SeedError
from services.cluster.ca.token import Token
from services.cluster.setup import clones, markers, member, membership, roles, system, worker
from services.cluster.setup.bootstrap_probe import BootstrapProbeServer
from services.cluster.setup.etcd_api import LOOPBACK, Etcd, MembershipError
from services.cluster.setup.markers import Stage
from services.fleet import interfaces
from services.lib.errors import StrakeError
from services.lib.machine import identity
from services.lib.machine.identity import PATHS, Identity, Paths
from services.lib.systemd import systemctl
from services.lib.systemd.machine_id import read as read_machine_id

log = logging.getLogger("strake.fleet.setup")

ADDRESS_GRACE_S = 60
"""How long a member waits for its address to come back before it takes another."""
_FAST_RETRIES = 60
_FAST_RETRY_S = 2.0
_RETRY_S = 15.0
_REGISTRATION_WAIT_S = 240
_QUIET_CONFIRMATIONS = 12
"""etcd gets about this many seconds to start and catch up, before that is reported as a problem."""


@dataclass(frozen=True, slots=True)
class Setup:
    """The machine's seed and state. `boot` and `join` return the exit status of their service."""

    paths: Paths = PATHS
    seeds: Path = seed.DIRECTORY
    sleep: Callable[[float], None] = time.sleep

    def boot(self) -> int:
        try:
            own = identity.load(self.paths)
            if self._has_work(own):
                systemctl.run("--no-block", "start", system.JOIN_UNIT)
            if own is not None:
                self._report(self._unused_seed(own))
                if own.is_member and member.refresh(own, read_machine_id(), time.time()):
                    log.info("issued new certificates for this member")
            system.guard_against_rollback()
        except (StrakeError, OSError) as error:
            self._report(f"This machine's cluster setup failed: {system.describe(error)}")
            return 1
        return 0

    def join(self) -> int:
        probe_server = BootstrapProbeServer(self.paths)
        try:
            self._await_address()
            return self._keep_trying(probe_server)
        finally:
            probe_server.stop()

    def _has_work(self, own: Identity | None) -> bool:
        """Return whether `fleet-join.service` is needed: to join, or for a new role or address."""
        if own is None:
            return not markers.LEFT.get(self.paths)
        if any(
            marker.get(self.paths)
            for marker in (markers.WANTED_ROLE, markers.JOINING, markers.CLONE)
        ):
            return True
        return own.is_member and interfaces.is_elsewhere(own.address)

    def _keep_trying(self, probe_server: BootstrapProbeServer) -> int:
        """Repeat `_attempt` until it works or fails for good. Return the exit status."""
        reported = ""
        delays = _delays()
        while True:
            try:
                with system.exclusive():
                    joined = self._attempt(probe_server)
                self._report("")
                if joined:
                    self._announce(joined)
            except (StrakeError, OSError) as error:
                # A new cluster starts only when most of its members report that they have no data.
                # While this member waits for the others, `probe_server` reports that for it.
                if isinstance(error, membership.FoundersMissing):
                    with suppress(OSError):  # This machine's etcd has the port, and answers.
                        probe_server.start()
                is_permanent = _is_permanent(error)
                state = "cannot join" if is_permanent else "is still trying to join"
                line = f"This machine {state} its cluster: {system.describe(error)}"
                if line != reported:
                    reported = line
                    self._report(line)
                if is_permanent:
                    return 1
                self.sleep(next(delays))
            else:
                # Go round again only if a new role was ordered while the machine was joining.
                if not (joined and markers.WANTED_ROLE.get(self.paths)):
                    return 0

    def _attempt(self, probe_server: BootstrapProbeServer) -> Identity | None:
        """Do whatever is pending: the first join, a change of role, or the work of `_enter_etcd`.

        Return the machine's identity if this attempt has completed a join. Return None if there was
        no join to complete, as when only the address has changed.
        """

        def configure_etcd(variables: Mapping[str, str]) -> None:
            probe_server.stop()  # It listens on etcd's peer port.
            system.admit_etcd(variables)

        own = identity.load(self.paths)
        is_admitted = False
        if own is None:
            if markers.LEFT.get(self.paths):
                return None
            own = self._first_join(configure_etcd)
            is_admitted = True
        if clones.is_clone(own, self.sleep):
            raise clones.stay_out(own, seed.own_subnet(self.paths, self.seeds))
        own = self._change_role(own)
        has_joined = own.is_member and self._enter_etcd(own, configure_etcd, is_admitted)
        system.start_skipped()  # Start the units that could not run before the machine had joined.
        if not own.is_member and markers.JOINING.get(self.paths):
            worker.confirm(own)
            markers.JOINING.clear(self.paths)
            has_joined = True
        return own if has_joined else None

    def _announce(self, own: Identity) -> None:
        """Say that the machine has joined, once `fleetctl` works on it."""
        for _ in range(_REGISTRATION_WAIT_S):
            if not system.is_up_or_starting(system.FLEET):
                log.info("joined the cluster %s as a %s; fleet is not started", own.name, own.role)
                return
            if self._is_registered(own):
                log.info("joined the cluster %s as a %s", own.name, own.role)
                return
            self.sleep(1)
        log.warning("%s has admitted this machine, but fleet has not registered it", own.name)

    def _is_registered(self, own: Identity) -> bool:
        prefix = system.registry_prefix()
        machine_id = read_machine_id()
        keys = [f"{prefix}machines/{machine_id}"]
        if own.is_member:  # Reading this needs the rights of a member.
            keys.append(prefix + records.MACHINES + machine_id)
        hosts = (LOOPBACK,) if own.is_member else own.members
        for host in hosts:
            with suppress(MembershipError):
                return all(map(Etcd(host, self.paths).machine_can_read, keys))
        return False

    def _first_join(self, configure_etcd: member.ConfigureEtcd) -> Identity:
        """Join as the seed says: as a worker with a token, or as a member."""
        own_seed = seed.load(self.seeds)
        if own_seed is None:
            raise SeedError(f"there is no seed in {self.seeds}")
        if isinstance(own_seed, Token):
            own, _has_network = worker.join(own_seed, read_machine_id(), self.paths)
            markers.JOINING.set(self.paths, Stage.AGAIN)
            return own
        if directory := system.etcd_data():
            raise SeedError(
                f"{directory} holds the data of an earlier etcd member",
                "to run the cluster with that data, use `sudo fleetctl member recover`; to secure"
                " an open cluster, use `fleetctl secure`; or move the data away and reboot",
            )
        return member.join(own_seed, read_machine_id(), time.time(), configure_etcd, self.paths)

    def _change_role(self, own: Identity) -> Identity:
        wanted = markers.WANTED_ROLE.get(self.paths)
        try:
            if wanted == "worker":  # On a worker, this finishes a demotion that was interrupted.
                own = roles.demote(own, read_machine_id())
                system.restart(system.FLEET)
                log.info("this machine is now a worker of the cluster %s", own.name)
            elif wanted == "member" and not own.is_member:
                own = roles.promote(own, read_machine_id(), time.time())
        except roles.Withdrawn as error:
            log.warning("this machine stays a %s: %s", own.role, error)
        markers.WANTED_ROLE.clear(self.paths)
        return own

    def _enter_etcd(
        self, own: Identity, configure_etcd: member.ConfigureEtcd, is_admitted: bool
    ) -> bool:
        """Bring a member's etcd into the cluster, at the address that the machine has now.

        Return whether it had to join. `is_admitted` says that this attempt has just configured a
        new etcd, which is expected to have no data. Any other member without data has to be added
        to etcd again: either its join was interrupted, or it has lost its data.
        """
        paths = self.paths
        machine_id = read_machine_id()
        stage = markers.JOINING.get(paths)
        subnet = seed.own_subnet(paths, self.seeds)
        has_begun_before = not is_admitted and (stage or markers.HAD_DATA.get(paths))
        if has_begun_before and not self._has_data():
            if not stage:
                log.warning("etcd has lost its data, so it joins again as a new member")
                stage = Stage.AGAIN
                markers.JOINING.set(paths, stage)
            own = member.enter_again(own, subnet, machine_id, time.time(), configure_etcd)
        elif member.has_lost_address(own):
            own = self._move(own, subnet, machine_id)
        if not stage:  # No join is in progress.
            return False
        system.start_etcd()
        voters = self._confirm(own)
        markers.HAD_DATA.set(paths)
        system.end_admission()
        replace(identity.load(paths) or own, members=voters).save()
        markers.JOINING.clear(paths)
        if stage == Stage.AGAIN:  # fleetd may have been running with the earlier identity.
            system.restart(system.FLEET)
        return True

    def _has_data(self) -> bool:
        """Return whether this member's etcd has data.

        If the usual data directory is empty, the running etcd is asked too, because a flag or a
        config file may give it another directory.
        """
        with suppress(MembershipError):
            if system.etcd_data() or Etcd(LOOPBACK, self.paths).last_known_members():
                return True
        return False

    def _confirm(self, own: Identity) -> tuple[str, ...]:
        """Wait until this member votes in etcd, and return the addresses of all voters."""
        prefix = system.registry_prefix()
        try:
            for _ in range(_QUIET_CONFIRMATIONS):
                try:
                    return membership.confirm(own.address, own.members, prefix, self.paths)
                except membership.Removed:
                    raise
                except MembershipError:
                    self.sleep(1)
            # The error of this last attempt is raised, and so reported.
            return membership.confirm(own.address, own.members, prefix, self.paths)
        except membership.Removed:
            system.set_aside_etcd_data()  # The next attempt then joins as a new member.
            raise

    def _move(self, own: Identity, subnet: str, machine_id: str) -> Identity:
        """Give this member its new address, and restart the services that use it."""
        moved, etcd = member.move(
            own, subnet, machine_id, time.time(), system.configure_etcd, system.etcd_member_id()
        )
        log.info("this member's address changed from %s to %s", own.address, moved.address)
        system.restart(system.FLEET)
        with suppress(MembershipError):  # The old registration also expires by itself.
            key = f"{system.registry_prefix()}machines/{machine_id}"
            member.move_registration(etcd, key, own.address, moved.address)
        units = system.ETCD, system.FLANNEL
        systemctl.run("--no-block", "--job-mode=ignore-requirements", "try-restart", *units)
        return moved

    def _await_address(self) -> None:
        """Wait up to `ADDRESS_GRACE_S` for a member to have its recorded address again.

        Its interface may only be slow to come up. A clone does not wait, because the original
        machine has that address.
        """
        own = identity.load(self.paths)
        if own and clones.is_clone(own, self.sleep):
            return
        for _ in range(ADDRESS_GRACE_S):
            if own is None or not (own.is_member and member.has_lost_address(own)):
                return
            self.sleep(1)

    def _unused_seed(self, own: Identity) -> str:
        """Return a login message if the seed is invalid or is not obeyed, or an empty string.

        For example, a worker boots with a member's config. It stays a worker, and the message says
        so. A seed is for this cluster if it names a current CA, or the `origin`, which is the CA
        with which the machine joined.
        """
        if markers.OVERRIDES_SEED.get(self.paths):
            return ""
        try:
            own_seed = seed.load(self.seeds)
        except StrakeError as error:
            return f"This machine ignores its seed: {system.describe(error)}"
        if own_seed is None:
            return ""
        known = {*token.fingerprints(self.paths.ca.read_text())}
        if self.paths.origin.exists():
            known.add(self.paths.origin.read_text())
        if own_seed.ca_fingerprint not in known:
            wanted = "another cluster"
        elif isinstance(own_seed, MemberSeed) != own.is_member:
            wanted = "a worker" if own.is_member else "a member"
        else:
            return ""
        return (
            f"This machine stays a {own.role} of the cluster {own.name}, although its config is"
            f" for {wanted} (a factory reset lets it start over)"
        )

    def _report(self, line: str) -> None:
        if line:
            log.error("%s", line)
        system.show_problem(self.paths, line)


def _is_permanent(error: Exception) -> bool:
    return isinstance(error, SeedError) or (isinstance(error, JoinError) and error.permanent)


def _delays() -> Iterator[float]:
    yield from [_FAST_RETRY_S] * _FAST_RETRIES
    while True:
        yield _RETRY_S
