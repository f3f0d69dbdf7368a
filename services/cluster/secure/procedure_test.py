import json
import threading
import time
from dataclasses import asdict, replace

import pytest

from services.cluster.ca.issuer import new_ca
from services.cluster.ca.seed import MemberSeed
from services.cluster.secure.facts import ClusterFacts, MachineFacts, SecuringError
from services.cluster.secure.procedure import Procedure

MEMBERS, WORKERS = ("10.0.0.1", "10.0.0.2", "10.0.0.3"), ("10.0.0.4", "10.0.0.5")
AUTHORITY = new_ca("prod", 1_800_000_000)
SEED = MemberSeed("prod", MEMBERS, AUTHORITY.encode(), AUTHORITY.certificate)
READ_ONLY = {"describe-machine", "describe-cluster", "await-etcd", "audit"}


class Cluster:
    """A model of the machines, which asserts that no step cuts anything off."""

    def __init__(self, workers=WORKERS):
        self.machines = {
            host: MachineFacts(f"id-{host}", etcd_id=host[-1] if host in MEMBERS else "")
            for host in (*MEMBERS, *workers)
        }
        self.facts = ClusterFacts(
            {host[-1]: host for host in MEMBERS}, {f"id-{host}": host for host in self.machines}
        )
        self.steps, self.secrets, self.fail_at, self.token = [], set(), None, None
        self.catching_up, self.tls_peers = set(), set()

    def change(self, host, **fields):
        self.machines[host] = replace(self.machines[host], **fields)

    def call(self, host, step, arguments):
        if host not in self.machines:
            raise SecuringError(f"{host} cannot be reached with SSH")
        self._apply(host, step, arguments)
        if "PRIVATE KEY" in (text := json.dumps(arguments)) or "fleet1." in text:
            self.secrets.add((step, host))
        if step not in READ_ONLY:
            self.steps.append(step)
            if len(self.steps) == self.fail_at:
                raise SecuringError("the connection was lost")
        results = {"describe-machine": self.machines[host], "describe-cluster": self.facts}
        return asdict(results[step]) if step in results else {"removed": []}

    def _apply(self, host, step, arguments):
        joined = {name for name, facts in self.machines.items() if facts.origin}
        if step in ("add-tls", "move-peer-url", "require-tls"):
            assert not self.catching_up - {host}, "two members are away at once"
            self.catching_up.add(host)
        match step:
            case "await-etcd":
                self.catching_up.discard(host)
            case "clear-reserved":
                assert not joined
            case "add-tls":
                assert not self.facts.has_auth
                self.change(host, origin=SEED.ca_fingerprint)
            case "store-token" | "delete-token":
                self.token = arguments.get("digest")
            case "join":
                assert self.token and joined >= set(MEMBERS)
                self.change(host, origin=SEED.ca_fingerprint)
            case "move-peer-url":
                assert joined >= set(MEMBERS)
                self.tls_peers.add(host)
            case "enable-auth":
                assert joined == set(self.machines)
                self.facts = replace(self.facts, has_auth=True)
            case "require-tls":
                assert self.facts.has_auth and self.tls_peers == set(MEMBERS)
                self.change(host, is_closed=True)

    def secure(self, workers=WORKERS, seed=SEED):
        procedure = Procedure(seed, workers, self.call, lambda line: None)
        survey = procedure.survey()
        procedure.prepare(survey)
        procedure.secure(survey)
        procedure.audit(survey)


def test_the_procedure_resumes_after_every_step():
    whole = Cluster()
    whole.secure()
    assert whole.secrets == {("add-tls", h) for h in MEMBERS} | {("join", h) for h in WORKERS}
    for position in range(1, len(whole.steps) + 1):
        cluster = Cluster()
        cluster.fail_at = position
        with pytest.raises(SecuringError, match="lost"):
            cluster.secure()
        cluster.secure()
        assert (cluster.machines, cluster.token) == (whole.machines, None)


@pytest.mark.parametrize(
    ("problem", "machine", "facts"),
    [
        ("CA of another", {"origin": "other"}, {}),
        ("does not run fleet", {"runs_fleet": False}, {}),
        ("10.0.0.2: uses TLS", {"obstacle": "uses TLS"}, {}),
        ("same machine ID", {"machine_id": "id-10.0.0.1"}, {}),
        ("not in `fleetctl list-machines`", {"machine_id": "new"}, {}),
        ("not a member of the same cluster", {"etcd_id": "9"}, {}),
        ("etcd knows 10.0.0.1 as one", {}, {"members": {"1": "one"}}),
        ("member remove ff", {}, {"members": {"255": "10.0.0.9"}}),
        ("member promote 2", {}, {"learners": ["2"]}),
        ("passwords would stop working", {}, {"has_auth": True}),
        ("at 10.0.0.9 would be locked out", {}, {"machines": {"x": "10.0.0.9"}}),
        ("is down and holds db.service", {}, {"held": {"x": "db.service"}}),
    ],
)
def test_a_cluster_that_is_not_ready_is_left_alone(problem, machine, facts):
    cluster = Cluster()
    cluster.change(MEMBERS[1], **machine)
    cluster.facts = replace(cluster.facts, **facts)
    with pytest.raises(SecuringError, match=problem):
        cluster.secure()
    assert cluster.steps == []


def test_every_machine_that_is_down_is_named():
    cluster = Cluster()
    del cluster.machines[MEMBERS[0]], cluster.machines[WORKERS[1]]
    with pytest.raises(SecuringError, match=r"10.0.0.1 cannot.*\n.*10.0.0.5 cannot"):
        cluster.secure()
    assert cluster.steps == []


def test_a_small_cluster_needs_consent():
    with pytest.raises(SecuringError, match="--allow-outage"):
        Cluster().secure(seed=replace(SEED, members=MEMBERS[:2]))


def test_members_may_be_listed_among_the_workers():
    cluster = Cluster()
    cluster.secure((*MEMBERS, *WORKERS, *WORKERS))
    assert cluster.steps.count("join") == len(WORKERS)


def test_a_machine_that_appears_meanwhile_is_not_locked_out():
    cluster = Cluster()
    procedure = Procedure(SEED, WORKERS, cluster.call, lambda line: None)
    procedure.prepare(survey := procedure.survey())
    cluster.facts = replace(cluster.facts, machines={**cluster.facts.machines, "new": "10.0.0.9"})
    with pytest.raises(SecuringError, match="locked out"):
        procedure.secure(survey)
    assert not cluster.facts.has_auth


def test_no_further_worker_starts_after_a_failure():
    workers = [f"10.0.1.{number}" for number in range(1, 31)]
    first, failing = workers[0], workers[2]
    cluster, started, has_failed = Cluster(workers), [], threading.Event()

    def call(host, step, arguments):
        if step == "join" and host != first:
            started.append(host)
            if host == failing:
                has_failed.set()
                raise SecuringError("the connection was lost")
            assert has_failed.wait(60)
            # The worker before the failing one is slow, so its result is still awaited.
            time.sleep(1 if host == workers[1] else 0.2)
        return cluster.call(host, step, arguments)

    procedure = Procedure(SEED, workers, call, lambda line: None)
    with pytest.raises(SecuringError, match="connection was lost"):
        procedure.prepare(procedure.survey())
    assert workers[-1] not in started
