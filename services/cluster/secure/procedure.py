"""The order of the steps that secure a cluster.

`fleetctl secure` runs them on the machines over SSH, while the cluster keeps working. Every step
may be repeated, so an interrupted procedure simply starts again. A machine has an `origin`, the
fingerprint of its CA, if an earlier attempt has got as far as giving it certificates.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from typing import Any

from services.cluster.ca import token
from services.cluster.ca.seed import MemberSeed
from services.cluster.secure import checks
from services.cluster.secure.facts import ClusterFacts, MachineFacts, SecuringError

TOKEN_ID = "0" * 12
"""The ID of the workers' join token. It is fixed, so a new attempt replaces the previous token."""
_PARALLEL_WORKERS = 8

Call = Callable[[str, str, Mapping[str, Any]], dict[str, Any]]
"""Runs a step on a host with the given arguments, and returns its result. Raises SecuringError."""


@dataclass(frozen=True, slots=True)
class Survey:
    machines: Mapping[str, MachineFacts]
    """The members and the workers, by host."""
    cluster: ClusterFacts


@dataclass(frozen=True, slots=True)
class Procedure:
    """Call `survey`, `prepare`, `secure` and `audit` in this order. They raise SecuringError."""

    seed: MemberSeed
    workers: Sequence[str]
    call: Call
    say: Callable[[str], None]

    def survey(self, allow_outage: bool = False) -> Survey:
        """Examine the cluster, and refuse if it cannot be secured. Nothing is changed."""
        members = self.seed.members
        machines = {}
        problems = []
        for host in dict.fromkeys((*members, *self.workers)):
            try:
                facts = self.call(host, "describe-machine", {"member": host in members})
                machines[host] = MachineFacts(**facts)
            except SecuringError as error:
                problems.append(error.message)
        _refuse(problems)
        _refuse(checks.of_machines(self.seed.ca_fingerprint, members, machines, allow_outage))
        cluster = ClusterFacts(**self._in_etcd("describe-cluster"))
        _refuse(checks.of_cluster(members, machines, cluster))
        return Survey(machines, cluster)

    def prepare(self, survey: Survey) -> None:
        """Move every machine to TLS. Clients without a certificate still work afterwards."""
        members = self.seed.members
        # Once a member has the CA, its fleetd creates the cluster's real users and records, which a
        # repeated attempt must not delete.
        if not any(survey.machines[host].origin for host in members):
            for name in self._in_etcd("clear-reserved")["removed"]:
                self.say(f"Removed {name}, which only a secure cluster may have")
        # `secure` enables authentication. If an earlier attempt has got that far, then every member
        # has finished all steps of this method.
        unfinished_members = () if survey.cluster.has_auth else members
        for host in unfinished_members:
            self._await_members()
            self.say(f"Member {host}: adding TLS to etcd and fleetd")
            self.call(host, "add-tls", {"seed": self.seed.encode(), "address": host})
        self._join_workers(survey)
        for host in unfinished_members:
            self._await_members()
            self.say(f"Member {host}: moving its peers to TLS")
            self.call(host, "move-peer-url", {})

    def _join_workers(self, survey: Survey) -> None:
        """Give the workers certificates, by a join token that is deleted afterwards."""
        workers = self._workers()
        # An attempt may have ended after a worker got its certificate, but before its fleetd was
        # restarted to use it. So all workers repeat the step `join`, until authentication shows
        # that an attempt has completed it. From then on, only workers without a certificate do.
        if survey.cluster.has_auth:
            workers = [host for host in workers if not survey.machines[host].origin]
        if workers:
            generated = token.generate(self.seed.ca_fingerprint, self.seed.members)
            secret = replace(generated, id=TOKEN_ID)
            self._in_etcd("store-token", token_id=TOKEN_ID, digest=secret.hash, limit=len(workers))
            self._on_workers(workers, "join", "joined", token=secret.encode())
        self._in_etcd("delete-token", token_id=TOKEN_ID)

    def secure(self, survey: Survey) -> None:
        """Lock out the clients without a certificate, and stop listening for them."""
        self._await_members()
        cluster = ClusterFacts(**self._in_etcd("describe-cluster"))  # a machine may have appeared
        _refuse(checks.of_cluster(self.seed.members, survey.machines, cluster))
        self.say("Enabling authentication")
        self._in_etcd("enable-auth")
        for host in self.seed.members:
            self.say(f"Member {host}: closing the ports without TLS")
            self.call(host, "require-tls", {})
            self._await_members()
        self._on_workers(self._workers(), "finish", "done")

    def audit(self, survey: Survey) -> dict[str, list[str]]:
        """Return what the cluster contains that the procedure has not put there, by kind."""
        ids = {host: facts.machine_id for host, facts in survey.machines.items()}
        return self._in_etcd(
            "audit",
            members=[ids[host] for host in self.seed.members],
            workers=[ids[host] for host in self._workers()],
        )

    def _workers(self) -> list[str]:
        return [host for host in dict.fromkeys(self.workers) if host not in self.seed.members]

    def _in_etcd(self, step: str, **arguments: Any) -> dict[str, Any]:
        return self.call(self.seed.members[0], step, arguments)

    def _await_members(self) -> None:
        """Wait until every member has caught up, so that the quorum survives the loss of one."""
        with ThreadPoolExecutor(len(self.seed.members)) as pool:
            list(pool.map(lambda host: self.call(host, "await-etcd", {}), self.seed.members))

    def _on_workers(self, workers: list[str], step: str, outcome: str, **arguments: Any) -> None:
        """Run a step on workers. The first goes alone, and none starts after a failure."""
        failed = threading.Event()

        def run(host: str) -> None:
            if failed.is_set():
                return
            try:
                self.call(host, step, arguments)
            except BaseException:
                failed.set()
                raise
            self.say(f"Worker {host}: {outcome}")

        for host in workers[:1]:
            run(host)
        with ThreadPoolExecutor(_PARALLEL_WORKERS) as pool:
            list(pool.map(run, workers[1:]))


def _refuse(problems: Iterable[str]) -> None:
    if found := list(problems):
        raise SecuringError("the cluster is not ready:" + "".join(f"\n  {line}" for line in found))
