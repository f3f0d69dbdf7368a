"""The rules that always hold, under random machines, releases, operators and clocks.

1. A stage passes by itself only on machines that ran the new version, and not after two died.
2. What a rollout hands out counts for it, and each machine counts once.
3. A stopped, cancelled or withdrawn version reaches no further machine until an operator says so.
4. No machine is downgraded unless an operator meant that.
5. A limit per period holds a machine back only for updates within that period.

The test keeps its own record of what happened, and drives the policy through the real store.
UPDATE_SERVER_EXAMPLES raises the number of histories.
"""

import asyncio
import os
from collections import defaultdict
from dataclasses import dataclass

import pytest
import sqlalchemy as sa
from hypothesis import HealthCheck, Phase, settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, rule, run_state_machine_as_test

from services.lib import omaha
from services.update_server.checks import messages
from services.update_server.checks.admission import Admission
from services.update_server.checks.batches import Batches
from services.update_server.checks.retention import Retention, sweep
from services.update_server.checks.ticker import Ticker
from services.update_server.checks.transaction import Submission
from services.update_server.context import Server
from services.update_server.errors import ConflictError, InvalidError
from services.update_server.model import (
    Application,
    Channel,
    Group,
    Offer,
    Package,
    Plan,
    Policy,
    Stage,
)
from services.update_server.policy import shares
from services.update_server.store import catalog, orders, rollouts, rows, schema
from services.update_server.store.database import Database

APP, GROUPS = "app", ("a", "b")
VERSIONS = ("1.0.0", "2.0.0", "3.0.0", "4.0.0")
STAGED = Plan((Stage(50, success_percent=100, soak=20), Stage(100)))
PERIOD, SILENCE, GONE = 15, 50, 100
FATES = ("works", "error", "rollback", "quiet rollback", "returns", "dies", "lingers")

hosts, names = st.integers(0, 3), st.sampled_from(GROUPS[:1] * 3 + GROUPS[1:])
versions = st.sampled_from(VERSIONS)


@dataclass
class Host:
    id: str
    group: str = "a"
    version: str = VERSIONS[0]
    boot: int = 0
    dead: bool = False
    cloned: bool = False
    order: tuple[str, str, int] | None = None
    """The ordered version, the version that the machine ran then, and the step of the order."""


class History(RuleBasedStateMachine):
    def __init__(self, runner, db):
        super().__init__()
        self.run, self.db = runner.run, db
        self.now, self.ahead, self.step = 1_800_000_000.0, 0, 0
        server = Server(db, lambda: self.now + self.ahead)
        self.batches, self.ticker = Batches(server, Admission(0)), Ticker(server)
        self.worker = runner.get_loop().create_task(self.batches.run())
        self.hosts = [Host(f"m{number}") for number in range(4)]
        self.offers, self.current, self.last_grant = {}, {}, 0
        self.active = set()
        """The machines that have been granted anything, or have changed their version."""
        self.halted = {}
        """For a group and a version: the step at which it was halted."""
        self.given, self.failed, self.unhealed, self.healthy = (defaultdict(set) for _ in range(4))
        """For a group and a rollout's version: the IDs of machines."""

    def teardown(self):
        self.worker.cancel()
        self.write(lambda conn: conn.execute(schema.applications.delete()))

    def expect(self, holds, rule_name):
        assert holds, rule_name

    def write(self, change):
        async def run():
            async with self.db.write() as conn:
                return await change(conn)

        try:
            return self.run(run())
        except (ConflictError, InvalidError):
            return None

    def observe(self):
        """Read the rollouts, and check what can be seen in them."""

        async def read():
            latest = sa.select(schema.groups.c.rollout_id)
            async with self.db.read() as conn:
                ids = [each for each in await conn.scalars(latest) if each]
                return [await rollouts.get(conn, each) for each in ids]

        self.step += 1
        for rollout in self.run(read()):
            key = rollout.group_id, rollout.version
            self.current[rollout.group_id] = rollout
            if rollout.state in ("stopped", "cancelled"):
                self.halted.setdefault(key, self.step)
            counts = rollout.granted, rollout.succeeded, rollout.failed
            self.expect(max(counts) <= len(self.active), "each machine counts once")

    def send(self, host, *events, check=False, version=None, boot=None):
        request = omaha.AppRequest(
            APP,
            version or host.version,
            host.group,
            host.id,
            f"boot-{host.boot if boot is None else boot}",
            update_check=check,
            events=events,
        )
        for name in GROUPS:
            if request.version != VERSIONS[0]:
                self.active.add(host.id)
            self.healthy[name, request.version].add(host.id)
            self.unhealed[name, request.version].discard(host.id)
        submission = Submission(messages.to_report(request, ""))
        return self.run(self.batches.submit(submission)).decision

    def check(self, host):
        """Return the version that a machine gets, and the group and version that it counts for."""
        decision = self.send(host, check=True)
        if decision.wait and decision.wait.reason == "max-per-period":
            self.expect(self.now - self.last_grant <= PERIOD + 20, "the period ends")
        if decision.package is None:
            return None, None
        version, self.last_grant = decision.package.version, self.now
        ordered = host.order if decision.order.startswith("order") else None
        goal = ordered[0] if ordered else decision.goal
        self.given[host.group, goal].add(host.id)
        self.active.add(host.id)
        self.expect(self.offers[version].withdrawn is None, "nothing withdrawn is given")
        halted = self.halted.get((host.group, version))
        allowed = halted is None or (ordered and ordered[2] >= halted)
        self.expect(allowed, "a halted version reaches no machine")
        meant = ordered and ordered[0] < ordered[1]
        self.expect(version > host.version or meant, "no machine is downgraded by accident")
        return version, None if ordered else (host.group, goal)

    @initialize(staged=st.booleans(), limit=st.sampled_from([None, None, 1]), barrier=st.booleans())
    def set_up(self, staged, limit, barrier):
        plan = STAGED if staged else Plan()
        policy = Policy(
            plan=plan, max_per_period=limit, period=PERIOD, silence_timeout=SILENCE, retry_after=0
        )

        async def create(conn):
            for table, record in (
                (schema.applications, Application(APP, signed=True)),
                (schema.channels, Channel(APP, "c", source="c")),
                *((schema.groups, Group(APP, name, "c", policy=policy)) for name in GROUPS),
            ):
                await conn.execute(table.insert().values(rows.dump(record)))

        self.write(create)
        self.sign(VERSIONS[0], Offer())
        for host in self.hosts:
            self.send(host, check=True)
        self.publish(barrier=False)
        if barrier:
            self.publish(barrier=True)

    def sign(self, version, offer):
        async def store(conn):
            await conn.execute(schema.packages.delete().filter_by(version=version))
            package = Package(APP, version, offers={"c": offer})
            await conn.execute(schema.packages.insert().values(rows.dump(package)))
            await catalog.changed(conn, APP)

        self.offers[version] = offer
        self.write(store)
        self.tick(1)

    def tick(self, seconds):
        self.now += seconds
        before = dict(self.current)
        self.run(self.ticker.tick())
        self.observe()
        for name, old in before.items():
            new, key = self.current[name], (name, old.version)
            if new.id == old.id and new.stage > old.stage:
                stage = {h.id for h in self.hosts if shares.includes(50, h.id, old.version)}
                self.expect(self.healthy[key], "a stage passes only on healthy machines")
                missing = stage & self.unhealed[key]
                self.expect(len(missing) < 2, "only one machine that died is replaced")

    @rule(number=hosts, fate=st.sampled_from(FATES), moves=st.sampled_from([False, False, True]))
    def update(self, number, fate, moves):
        host = self.hosts[number]
        version, key = (None, None) if host.dead else self.check(host)
        if version is None:
            return
        old, Event, Kind = host.version, omaha.Event, omaha.EventKind
        if fate == "error":
            self.send(host, Event.of(Kind.ERROR, error_code=9))
        else:
            self.send(host, Event.of(Kind.INSTALLED))
            host.dead = fate == "dies"
        if fate not in ("error", "dies", "lingers"):
            host.boot += 1
            if moves:
                host.group, host.order = GROUPS[host.group == "a"], None
            if fate in ("works", "returns"):
                host.version = version
                self.send(host, Event.of(Kind.COMPLETE))
            if fate == "returns":
                host.version, host.boot = old, host.boot + 1
                self.send(host)
            elif fate == "rollback":
                self.send(host, Event.of(Kind.ROLLED_BACK, version))
            elif fate == "quiet rollback":
                self.send(host, Event.of(Kind.COMPLETE))
        if key and fate == "dies":
            self.unhealed[key].add(host.id)
        # Among clones, and machines that reboot all the time, only an explicit report counts.
        inferred = fate in ("quiet rollback", "returns") and not host.cloned and host.boot < 8
        if key and (fate == "rollback" or inferred):
            self.observe()
            current = self.current[key[0]]
            is_stopped = current.state == "stopped" or current.version != key[1]
            self.expect(is_stopped, f"a stop follows: {fate}")
            self.halted.setdefault((key[0], version), self.step)
            self.failed[key].add(version)
        self.observe()

    @rule(fate=st.sampled_from(("dies", "error", *FATES)), rounds=st.sampled_from([7, 1]))
    def all_update(self, fate, rounds):
        for number in range(len(self.hosts)):
            self.update(number, fate, moves=False)
        self.time_passes(rounds)

    @rule(number=hosts)
    def a_clone_checks_in(self, number):
        host = self.hosts[number]
        if not host.dead:
            host.cloned = True
            for boot in (-1, None, -1, None):
                self.send(host, boot=boot)
            self.observe()

    @rule(number=hosts, name=names)
    def move(self, number, name):
        host = self.hosts[number]
        if not host.dead and host.group != name:
            host.group, host.order = name, None
            self.send(host)

    @rule(number=hosts, version=versions)
    def update_by_hand(self, number, version):
        host = self.hosts[number]
        if not host.dead and version > host.version:
            host.version, host.boot = version, host.boot + 1
            self.send(host)

    @rule(barrier=st.booleans())
    def publish(self, barrier):
        if (count := len(self.offers)) < len(VERSIONS):
            self.sign(VERSIONS[count], Offer(floor=VERSIONS[count - 1] if barrier else None))

    @rule(version=st.sampled_from(VERSIONS[1:]))
    def withdraw(self, version):
        if version in self.offers:
            self.sign(version, Offer(0, withdrawn="bad"))

    @rule(version=versions, lifted=st.booleans())
    def pin(self, version, lifted):
        async def change(conn, chosen):
            await conn.execute(schema.channels.update().values(version=chosen))
            await catalog.changed(conn, APP)

        for chosen in [version, None][: 1 + lifted] if version in self.offers else ():
            self.write(lambda conn, chosen=chosen: change(conn, chosen))
            self.tick(1)

    @rule(name=names, action=st.sampled_from(["pause", "resume", "cancel", "reset", "advance"]))
    def steer(self, name, action):
        rollout, options = self.current[name], {"retry": True} if action == "reset" else {}
        step = getattr(rollouts, action)
        done = self.write(lambda conn: step(conn, rollout.id, self.now + self.ahead, **options))
        if done and action == "reset":
            self.allow(name, rollout.version)
            self.unhealed[name, rollout.version].clear()
        self.observe()

    @rule(name=names, version=versions)
    def start(self, name, version):
        now = self.now + self.ahead
        if self.write(lambda conn: rollouts.create(conn, APP, name, version, STAGED, "op", now)):
            self.allow(name, version)
            self.unhealed[name, version].clear()
            self.healthy[name, version] |= self.given[name, version]
        self.observe()

    def allow(self, name, version):
        for each in (version, *self.failed.pop((name, version), ())):
            self.halted.pop((name, each), None)

    @rule(number=hosts, version=versions)
    def order(self, number, version):
        host = self.hosts[number]
        self.tick(1)
        now = self.now + self.ahead
        if self.write(lambda conn: orders.order(conn, APP, host.id, version, now, "op")):
            host.order = version, host.version, self.step
        self.tick(1)

    @rule(rounds=st.sampled_from([1, 7]))
    def time_passes(self, rounds):
        started = self.now + self.ahead
        for _ in range(rounds):
            self.tick(20)
        if rounds * 20 > GONE:
            for host in self.hosts:
                if not host.dead:
                    self.send(host)
            self.run(sweep(self.db, Retention(GONE, GONE), self.now + self.ahead, started))
            for _ in range(3):
                self.tick(20)

    @rule(number=hosts)
    def the_clock_is_ahead_for_a_moment(self, number):
        self.ahead = 9 * 3600
        self.tick(1)
        self.update(number, "works", moves=False)
        self.ahead = 0
        for _ in range(3):
            self.tick(20)


def explore(directory, history=History, examples=None):
    with asyncio.Runner() as runner:
        db = runner.run(Database.open(directory / "server.db"))

        @sa.event.listens_for(db.engine.sync_engine, "checkout")
        def skip_syncing(connection, record, _proxy):
            if record.info.setdefault("syncs", True):
                connection.cursor().execute("PRAGMA synchronous = OFF")
                record.info["syncs"] = False

        options = settings(
            max_examples=examples or int(os.environ.get("UPDATE_SERVER_EXAMPLES", "10")),
            stateful_step_count=10,
            derandomize=True,
            database=None,
            deadline=None,
            phases=[Phase.generate],
            suppress_health_check=list(HealthCheck),
        )
        try:
            run_state_machine_as_test(lambda: history(runner, db), settings=options)
        finally:
            runner.run(db.close())


@pytest.mark.parametrize("examples", [2, pytest.param(None, marks=pytest.mark.costly)])
def test_the_rules_hold_in_random_histories(tmp_path, examples):
    explore(tmp_path, examples=examples)
