"""Random sequences of deployments and faults, against the rules that always hold for data.

Before every request that gear sends, each running container appends a row to its volumes. So a
client writes at every moment at which a real one could.
"""

import itertools
from contextlib import nullcontext

import pytest
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import (
    RuleBasedStateMachine,
    initialize,
    invariant,
    precondition,
    rule,
    run_state_machine_as_test,
)

from services.containers.api.errors import ApiError, Conflict, Invalid, NotFound, Unreachable
from services.containers.client import Host
from services.containers.deploy import images, lease, rollout, undo
from services.containers.deploy.testkit import Killed, SerialHosts, component

NAMES = ("one", "two", "three")
HOSTS = st.lists(st.sampled_from(NAMES), min_size=1, max_size=3, unique=True)
MOVES = st.none() | st.tuples(st.sampled_from(["db-1", "web-1"]), st.sampled_from(NAMES))
FAULTS = (
    st.none()
    | st.just(("unhealthy", 0))
    | st.tuples(st.sampled_from(["interrupt", "kill", "outage"]), st.integers(1, 24))
)


class Deployments(RuleBasedStateMachine):
    """`db` keeps rows in /data. `web` and `worker` may share the files in /up."""

    def __init__(self):
        super().__init__()
        self.hosts = SerialHosts()
        self.patch = pytest.MonkeyPatch()
        self.patch.setattr(images, "copy_image", self.hosts.copy_image)
        self.patch.setattr(rollout, "copy_volume", self.hosts.copy_volume)
        self.patch.setattr(undo, "copy_volume", self.hosts.copy_volume)
        self.patch.setattr(lease, "held", lambda *_: nullcontext())
        self.all = {name: getattr(self.hosts, name) for name in NAMES}
        self.shared_storage = {}
        for host in self.all.values():
            host.directories = self.shared_storage
        self.confirmed = {"/data": "", "/up": ""}
        self.waived, self.lost, self.involved, self.broken = set(), set(), set(), []
        self.numbers = itertools.count(1)
        self.prefix, self.count = "", 1

    def teardown(self):
        self.patch.undo()

    @initialize(
        data=st.sampled_from(["/data", "rows:/data", "/srv/db:/data"]),
        shares=st.booleans(),
        hosts=HOSTS,
    )
    def first_deployment(self, data, shares, hosts):
        self.data, self.uploads = data, ["uploads:/up"] * shares
        self.update(hosts, None)

    def file(self, worker="worker:1"):
        containers = [
            component("db", 5432, Volumes=[self.data]),
            component("web", 80, to="db", Count=self.count, Volumes=self.uploads),
            component("worker", to="web", Image=worker, Volumes=self.uploads),
        ]
        return {"Name": "app", "IdPrefix": self.prefix, "Containers": containers}

    def write(self):
        writers = []
        for host in self.all.values():
            for name, installed in host.containers.items():
                for path, source, _ in installed.container.mounts if installed.running else ():
                    storage = self.shared_storage if source.startswith("/") else host.volumes
                    rows = storage.get(source, "")
                    if path in self.waived and not rows:
                        self.confirmed[path] = ""
                    self.waived.discard(path)
                    if rows != self.confirmed[path]:
                        self.broken.append(f"{name} runs without the confirmed rows of {path}")
                    storage[source] = self.confirmed[path] = f"{rows}{next(self.numbers)},"
                    if path == "/data":
                        writers.append(name)
        if len(writers) > 1:
            self.broken.append(f"{writers} write to one data directory")

    def versions(self):
        return [
            {
                name: (installed.container.image_id, installed.running, host.previous.get(name))
                for name, installed in host.containers.items()
            }
            for host in self.all.values()
        ]

    def run(self, named, fault, **options):
        """Run the command, and return its error."""
        named = [name for name in named if name not in self.lost]
        if not self.involved.intersection(named):
            # gear can know only of the hosts that are named or recorded.
            named += sorted(self.involved)[:1]
        if not named:
            return Invalid("no host is left")
        kind, at = fault or ("", 0)
        requests = itertools.count(1)

        def before_request(line):
            self.write()
            if "/deployments" in line and "verify" not in line:
                return
            number = next(requests)
            if kind == "interrupt" and number == at:
                raise KeyboardInterrupt
            if kind == "kill" and number >= at:
                raise Killed
            if kind == "outage" and number == at:
                self.hosts.named(Host(line.split()[0])).is_up = False

        self.hosts.before_request = before_request
        before, error = self.versions(), None
        file = self.file("bad:1" if kind == "unhealthy" else "worker:1")
        try:
            abandoned = list(map(Host, sorted(self.lost)))
            self.hosts.deploy(file, " ".join(named), abandoned=abandoned, **options)
        except (ApiError, KeyboardInterrupt, Killed) as raised:
            error = raised
        for name, host in self.all.items():
            host.is_up = name not in self.lost
        if kind == "unhealthy" and error and self.versions() != before:
            self.broken.append("an undo has left other versions than there were")
        if not error:
            self.involved = {
                name for name, host in self.all.items() if host.containers or host.volumes
            }
        self.write()
        return error

    @rule(hosts=HOSTS, fault=FAULTS)
    def update(self, hosts, fault):
        version = next(self.numbers)
        for host in self.all.values():
            host.build("web:1", version)
        self.run(hosts, fault)

    @rule(hosts=HOSTS, move=MOVES, fault=FAULTS)
    def move(self, hosts, move, fault):
        moves = {self.prefix + move[0]: Host(move[1])} if move else {}
        self.run([*hosts, *(host.name for host in moves.values())], fault, moves=moves)

    @rule(hosts=HOSTS, fault=FAULTS)
    def rename(self, hosts, fault):
        self.prefix = "" if self.prefix else "shop-"
        self.run(hosts, fault)

    @rule(hosts=HOSTS, count=st.integers(1, 3), fault=FAULTS)
    def scale(self, hosts, count, fault):
        self.count = count
        self.run(hosts, fault)

    @rule(hosts=HOSTS, fault=FAULTS)
    def remove(self, hosts, fault):
        self.run(hosts, fault, remove=True)

    @rule(hosts=HOSTS, fault=FAULTS)
    def roll_back(self, hosts, fault):
        self.prune()
        error = self.run(hosts, fault, rollback=True)
        if isinstance(error, NotFound) and "image" in error.message and not self.lost:
            self.broken.append("the image for a rollback is gone")

    @rule()
    def prune(self):
        for host in self.all.values():
            host.prune()

    @precondition(lambda self: not self.lost)
    @rule(name=st.sampled_from(NAMES))
    def lose_a_host(self, name):
        host = self.all[name]
        host.is_up, host.containers, host.volumes = False, {}, {}
        self.lost.add(name)
        self.involved.discard(name)
        self.waived.update(self.confirmed)

    @rule()
    def a_run_without_faults_succeeds_or_refuses(self):
        error = self.run(NAMES, None)
        assert not isinstance(error, Unreachable)
        assert not error or (isinstance(error, Conflict) and not self.hosts.changes), error

    @invariant()
    def the_rules_hold(self):
        assert not self.broken, self.broken[0]

    @invariant()
    def confirmed_rows_exist(self):
        places = (self.shared_storage, *(host.volumes for host in self.all.values()))
        copies = {"", *(rows for place in places for rows in place.values())}
        assert all(
            rows in copies for path, rows in self.confirmed.items() if path not in self.waived
        )


@pytest.mark.parametrize("examples", [4, pytest.param(35, marks=pytest.mark.costly)])
def test_data_survives_any_sequence_of_deployments_and_faults(examples):
    run_state_machine_as_test(
        Deployments, settings=settings(max_examples=examples, stateful_step_count=10)
    )
