"""The machines' path with its store, on both databases, with two replicas and a fake clock."""

import asyncio
import contextlib
from collections import Counter

import pytest
import sqlalchemy as sa
from alembic.autogenerate import compare_metadata
from alembic.runtime.migration import MigrationContext

from services.lib.runtime import tasks
from services.update_server.auth.roles import Caller, Grant, Role
from services.update_server.checks.admission import Admission
from services.update_server.checks.batches import Batches
from services.update_server.checks.retention import Retention, sweep
from services.update_server.checks.ticker import Ticker
from services.update_server.checks.transaction import Refusal, Submission
from services.update_server.context import Server
from services.update_server.errors import ConflictError, InvalidError, UnavailableError
from services.update_server.health import Health
from services.update_server.model import (
    Application,
    Channel,
    Event,
    EventKind,
    Group,
    Offer,
    Package,
    Plan,
    Policy,
    Report,
    Stage,
)
from services.update_server.model.files import ServedFiles
from services.update_server.policy import shares
from services.update_server.store import (
    catalog,
    groups,
    machines,
    orders,
    rollouts,
    rows,
    samples,
    schema,
    strays,
)
from services.update_server.store.database import Database
from tests.harness.postgres import postgres

OLD, NEW = "1.0.0", "2.0.0"
IDS = [f"{number:032x}" for number in range(200)]


class Site:
    """Two replicas on one database, with an application of its own for each test."""

    def __init__(self, databases, app):
        self.app, self.db, self.now = app, databases[0], 1_800_000_000.0
        servers = [Server(db, lambda: self.now) for db in databases]
        self.batches = [Batches(server, Admission(0)) for server in servers]
        self.tickers = [Ticker(server) for server in servers]

    async def create(self, group="g", require_credential=False, **policy):
        record = Group(self.app, group, "c", "", Policy(**policy), require_credential)
        async with self.db.write() as conn:
            if group == "g":
                for table, each in (
                    (schema.applications, Application(self.app)),
                    (schema.packages, Package(self.app, OLD)),
                    (schema.packages, Package(self.app, NEW)),
                    (schema.channels, Channel(self.app, "c", NEW)),
                ):
                    await conn.execute(table.insert().values(rows.dump(each)))
            await conn.execute(schema.groups.insert().values(rows.dump(record)))

    async def send(self, machine, version=OLD, *, replica=0, group="g", credential="", **facts):
        report = Report(self.app, group, machine, version, **{"check": True, **facts})
        caller = Caller(
            "", tuple(Grant(Role.MACHINE, self.app, name) for name in credential.split())
        )
        result = await self.batches[replica].submit(Submission(report, caller))
        if isinstance(result, Refusal) or result.decision is None:
            return result
        return (
            result.decision.wait.reason if result.decision.wait else result.decision.package.version
        )

    async def all(self, machines, version=OLD):
        """Send in waves, so that the replicas' transactions overlap."""
        waves = [machines[start::8] for start in range(8)]

        async def wave(number):
            await asyncio.sleep(number / 1000)
            sent = (self.send(each, version, replica=number % 2) for each in waves[number])
            return zip(waves[number], await asyncio.gather(*sent), strict=True)

        return dict(pair for each in await asyncio.gather(*map(wave, range(8))) for pair in each)

    async def wait(self, seconds, step=20):
        for _ in range(seconds // step):
            self.now += step
            await asyncio.gather(*(ticker.tick() for ticker in self.tickers))

    async def do(self, function, *arguments, **options):
        async with self.db.write() as conn:
            return await function(conn, *arguments, **options)

    async def rollout(self):
        async with self.db.read() as conn:
            return await rollouts.current(conn, await groups.get(conn, self.app, "g"))

    async def column(self, table, name):
        async with self.db.read() as conn:
            return list(await conn.scalars(sa.select(table.c[name]).filter_by(app_id=self.app)))

    async def assert_exact_tallies(self):
        async with self.db.read() as conn:
            counted, tallied = Counter(), Counter()
            for row in await conn.execute(sa.select(schema.machines)):
                counted[row.app_id, row.group_id, row.state, row.version, row.reason] += 1
            for row in await conn.execute(sa.select(schema.tallies)):
                tallied[row.app_id, row.group_id, row.state, row.version, row.reason] += (
                    row.machines
                )
        assert counted == tallied


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with postgres(tmp_path_factory.mktemp("postgres")) as server:
        yield server


@pytest.fixture(
    scope="module", params=["sqlite", pytest.param("postgresql", marks=pytest.mark.costly)]
)
def replicas(request, tmp_path_factory):
    if request.param == "sqlite":
        location = tmp_path_factory.mktemp("sqlite") / "server.db"
    else:
        location = request.getfixturevalue("cluster").create_database()

    async def start():
        if request.param == "sqlite":
            return [await Database.open(location), await Database.open(location)]
        return await asyncio.gather(Database.open(location), Database.open(location))

    with asyncio.Runner() as runner:
        databases = runner.run(start())
        yield runner, databases
        for db in databases:
            runner.run(db.close())


@contextlib.asynccontextmanager
async def serving(site):
    async with tasks.running(*(each.run() for each in site.batches)), asyncio.timeout(120):
        yield site


def on_both(test):
    async def run(databases):
        async with serving(Site(databases, test.__name__)) as site:
            await test(site)
        await site.assert_exact_tallies()
        async with site.db.write() as conn:
            await conn.execute(schema.applications.delete())

    def wrapper(replicas):
        replicas[0].run(run(replicas[1]))

    return wrapper


@on_both
async def test_the_migrations_produce_the_schema(site):
    async with site.db.read() as conn:
        assert not await conn.run_sync(
            lambda sync: compare_metadata(MigrationContext.configure(sync), schema.metadata)
        )


@on_both
async def test_replicas_share_the_limit_on_concurrent_updates(site):
    await site.create(max_concurrent=7)
    waiting = IDS
    for _ in range(3):
        granted = [each for each, answer in (await site.all(waiting)).items() if answer == NEW]
        assert len(granted) == 7
        await site.all(granted, NEW)
        waiting = [each for each in waiting if each not in granted]
    assert len(await site.column(schema.rollouts, "id")) == 1
    assert (await site.rollout()).succeeded == 21


@on_both
async def test_the_period_slides(site):
    await site.create(max_per_period=5, period=100)
    assert set((await site.all(IDS[:3])).values()) == {NEW}
    for seconds, ids, allowed in ((60, IDS[3:50], 2), (39, IDS[50:99], 0), (2, IDS[99:], 3)):
        site.now += seconds
        assert Counter((await site.all(ids)).values())[NEW] == allowed


@pytest.mark.costly
@on_both
async def test_stages_advance_once_although_every_replica_ticks(site):
    await site.create(plan=Plan((Stage(10, 100, soak=60), Stage(50), Stage(100))))
    first = [each for each, answer in (await site.all(IDS)).items() if answer == NEW]
    assert sorted(first) == [each for each in IDS if shares.includes(10, each, NEW)]
    await site.all(first[1:], NEW)
    await site.wait(100)
    rollout = await site.rollout()
    assert (rollout.stage, rollout.members, rollout.updated) == (0, len(first), len(first) - 1)
    await site.do(orders.forget, site.app, first[0])
    await site.wait(60)
    assert (await site.rollout()).stage == 0
    await site.wait(40)
    assert "waits to hear again" in (await status(site)).status
    await site.all(first[1:], NEW)
    await site.wait(20)
    assert (await site.rollout()).percent == 50
    assert (await site.column(schema.audit, "action")) == ["rollout.created", "rollout.stage"]


@pytest.mark.costly
@on_both
async def test_silence_holds_a_rollout_but_an_outage_of_the_server_does_not(site):
    await site.create(silence_timeout=100, plan=Plan(stop_after_failures=1))
    assert await site.send("a") == await site.send("b") == NEW
    await site.wait(1000, step=1000)
    await site.wait(80)
    assert await site.send("b") == NEW
    await site.wait(40)
    assert await site.send("b") == "unproven"
    assert (await site.rollout()).silent == 1
    assert {"machine.silent", "rollout.stalled"} < set(await site.column(schema.audit, "action"))
    stalled = [each for each in await site.column(schema.audit, "details") if "machines" in each]
    assert [[machine["id"] for machine in each["machines"]] for each in stalled] == [["a"]]
    await site.send("a", NEW)
    await site.wait(20)
    assert await site.send("b", replica=1) == NEW
    assert "rollout.recovered" in await site.column(schema.audit, "action")


@on_both
async def test_a_moved_channel_starts_a_rollout_and_a_cancelled_one_stays_cancelled(site):
    await site.create()
    assert await site.send("a", replica=1) == NEW
    first = await site.do(rollouts.cancel, (await site.rollout()).id, site.now)
    await site.wait(20)
    assert await site.send("a") == "cancelled"
    async with site.db.write() as conn:
        await conn.execute(schema.packages.insert().values(rows.dump(Package(site.app, "3.0.0"))))
        await conn.execute(schema.channels.update().values(version="3.0.0"))
        await catalog.changed(conn, site.app)
    assert await site.send("a", replica=1) == "3.0.0"
    with pytest.raises(ConflictError, match="no longer in effect"):
        await site.do(rollouts.resume, first.id, site.now)
    await site.do(rollouts.create, site.app, "g", OLD, Plan(downgrade=True), "admin", site.now)
    await site.wait(20)
    assert await site.send("a", "3.0.0") == OLD


@on_both
async def test_an_event_that_is_sent_again_is_stored_once(site):
    await site.create()
    events = (Event(EventKind.DOWNLOAD_STARTED, event_id="1"), Event(EventKind.OTHER))
    await asyncio.gather(*(site.send("a", events=events, replica=n % 2) for n in range(4)))
    kinds = Counter(await site.column(schema.events, "kind"))
    assert kinds == {"registered": 1, "granted": 1, "download-started": 1, "other": 4}


@on_both
async def test_a_request_that_cannot_be_stored_fails_alone(site):
    await site.create()
    bad = site.send("bad", events=(Event(EventKind.OTHER, error_code=1 << 70),))
    results = await asyncio.gather(site.send("a"), bad, site.send("b"), return_exceptions=True)
    assert [type(each) for each in results] == [str, UnavailableError, str]


@on_both
async def test_moving_between_groups_frees_the_slot_and_respects_credentials(site):
    await site.create(max_concurrent=1)
    await site.create("protected", require_credential=True)
    assert [await site.send(each) for each in "ab"] == [NEW, "max-concurrent"]
    assert await site.send("a", group="protected") is Refusal.NO_CREDENTIAL
    assert await site.send("a", group="protected", credential="protected") == NEW
    assert await site.send("b") == NEW
    assert await site.send("a") is Refusal.NO_CREDENTIAL
    assert await site.send("a", group="typo") is Refusal.UNKNOWN_GROUP


@on_both
async def test_orders(site):
    await site.create(follow=False)
    await site.create("careful", require_approval=True)
    assert await site.send("a") == "no-rollout"
    assert await site.send("b", group="careful") == "approval"
    for machine, version, error in (("a", "9", InvalidError), ("b", NEW, ConflictError)):
        with pytest.raises(error):
            await site.do(orders.order, site.app, machine, version, site.now, "admin")
    await site.do(orders.order, site.app, "a", None, site.now, "admin")
    assert await site.send("a", replica=1) == NEW
    await site.do(orders.set_zone, site.app, "a", "east")
    await site.do(orders.cancel, site.app, "a", site.now, "admin")
    assert await site.send("a", zone="west") == "no-rollout"
    assert "east" in await site.column(schema.machines, "zone")


@on_both
async def test_machines_age_out_of_the_figures_and_then_out_of_the_database(site):
    await site.create(max_concurrent=1)
    retention, started = Retention(100, 1000), site.now
    await site.send("a")
    await site.send("a", check=False, events=(Event(EventKind.DEFERRED),))
    await site.wait(20)
    site.now += 100
    await sweep(site.db, retention, site.now, site.now - 10)
    assert await site.send("b") == "max-concurrent"
    await sweep(site.db, retention, site.now, started)
    assert await site.send("b") == NEW
    await site.send("b", NEW)
    await site.wait(20)
    history = await site.do(samples.history, site.app, None, 0, site.now)
    assert [sample.versions for sample in history] == [{OLD: 1}, {NEW: 1}]
    assert len(await site.do(samples.history, site.app, "g", 0, site.now, 86400)) == 1
    site.now += 40 * 86400
    await site.send("b", NEW)
    await sweep(site.db, retention, site.now, started)
    assert await site.column(schema.machines, "id") == ["b"]
    assert await site.column(schema.strays, "machine_id") == ["a"]
    assert await site.column(schema.events, "id") == []
    assert await site.column(schema.samples, "time") == []
    assert await site.column(schema.tallies, "machines") == [1]
    assert len(await site.column(schema.grants, "time")) == 1


@pytest.mark.costly
def test_a_killed_database_loses_nothing_and_is_used_again(cluster):
    async def run():
        db = await Database.open(cluster.create_database())
        async with serving(Site([db], "app")) as site:
            await site.create(max_concurrent=1)
            assert await site.send("a") == NEW
            cluster.kill()
            for _ in range(2):
                with pytest.raises(UnavailableError, match="is not available"):
                    await site.send("b")
            cluster.start()
            assert await site.send("b") == "max-concurrent"
        await db.close()

    asyncio.run(run())


def test_a_database_of_a_newer_server_is_refused(tmp_path):
    async def run():
        db = await Database.open(tmp_path / "server.db")
        async with db.write() as conn:
            await conn.execute(sa.text("UPDATE alembic_version SET version_num = '9999'"))
        await db.close()
        await Database.open(tmp_path / "server.db")

    with pytest.raises(ConflictError, match="newer than this server"):
        asyncio.run(run())


INSTALLED = (Event(EventKind.INSTALLED),)
STAGED = Plan((Stage(10, soak=20), Stage(100)))


def rollback(version=NEW):
    return (Event(EventKind.ROLLED_BACK, target=version, error_code=44),)


async def set_channel(site, version, *offers):
    async with site.db.write() as conn:
        for each, offer in offers:
            await conn.execute(schema.packages.delete().filter_by(version=each))
            package = Package(site.app, each, offers={"": offer})
            await conn.execute(schema.packages.insert().values(rows.dump(package)))
        await conn.execute(schema.channels.update().values(version=version))
        await catalog.changed(conn, site.app)
    await site.wait(1, step=1)


async def status(site):
    return await site.do(rollouts.progress, await site.rollout(), site.now, ServedFiles())


@pytest.mark.costly
@on_both
async def test_machines_that_die_of_their_update_hold_their_stage_after_they_are_forgotten(site):
    await site.create(plan=STAGED, silence_timeout=5000)
    started, answers = site.now, await site.all(IDS[:10])
    canaries = [each for each, answer in answers.items() if answer == NEW]
    assert len(canaries) == 2
    site.now += 200
    await site.all([each for each in answers if each not in canaries])
    await sweep(site.db, Retention(100, 100), site.now, started)
    assert not set(canaries) & set(await site.column(schema.machines, "id"))
    for version in (OLD, NEW):
        await set_channel(site, version)
    await site.wait(80)
    rollout = await site.rollout()
    assert (rollout.stage, rollout.members, rollout.failed) == (0, len(canaries), len(canaries))
    assert "took the update and fell silent" in (await status(site)).status
    assert (await site.do(rollouts.advance, rollout.id, site.now)).skipped == (0,)


@on_both
async def test_a_stage_whose_machines_left_before_their_update_is_not_an_empty_one(site):
    await site.create(plan=STAGED, percent=0)
    await site.create("other", follow=False)
    await site.all(IDS[:20])
    await site.wait(20)
    for each in IDS[:20]:
        if shares.includes(10, each, NEW):
            await site.send(each, group="other")
    await site.wait(80)
    assert ((await site.rollout()).stage, (await site.rollout()).members) == (0, 0)


@on_both
async def test_a_barrier_counts_for_the_rollout_and_stays_halted_in_the_next(site):
    await site.create()
    await set_channel(site, "3.0.0", ("3.0.0", Offer(floor=NEW)), (NEW, Offer(0)))
    assert await site.send("a") == "signed-percent"
    await set_channel(site, "3.0.0", (NEW, Offer()))
    assert await site.send("a") == NEW
    await site.send("a", events=rollback())
    rollout = await site.rollout()
    assert (rollout.state, rollout.granted, rollout.failed) == ("stopped", 1, 1)
    await set_channel(site, "4.0.0", ("4.0.0", Offer(floor=NEW)))
    assert [await site.send("b"), await site.send("c", NEW)] == ["floor", "4.0.0"]
    assert await site.send("d", pin=NEW) == "stopped"
    await site.do(rollouts.create, site.app, "g", NEW, Plan(), "admin", site.now)
    assert await site.send("b") == NEW


@on_both
async def test_an_outcome_counts_in_the_group_that_granted_the_update(site):
    await site.create()
    await site.create("other", follow=False)
    assert await site.send("a") == await site.send("b") == NEW
    await site.send("b", NEW, group="other")
    await site.send("a", events=INSTALLED)
    await site.send("a", group="other")
    await site.send("a", group="other", events=rollback(), replica=1)
    rollout = await site.rollout()
    assert (rollout.state, rollout.succeeded, rollout.failed) == ("stopped", 1, 1)


@pytest.mark.costly
@on_both
async def test_a_stop_outlasts_a_pin_also_if_the_failure_came_during_the_pin(site):
    await site.create()
    assert await site.send("a") == NEW
    await set_channel(site, OLD)
    await site.send("a", events=rollback())
    for version in (NEW, OLD, NEW):
        await set_channel(site, version)
    assert await site.send("b") == "stopped"
    await site.do(rollouts.reset, (await site.rollout()).id, site.now)
    assert await site.send("b") == NEW
    await site.do(rollouts.cancel, (await site.rollout()).id, site.now)
    for version in (OLD, NEW):
        await set_channel(site, version)
    assert await site.send("c") == "cancelled"


@on_both
async def test_a_clock_that_was_ahead_blocks_no_limit_and_hides_no_pause(site):
    await site.create(max_per_period=1, period=5)
    site.now += 9 * 3600
    assert [await site.send(each) for each in "ab"] == [NEW, "max-per-period"]
    await site.do(orders.order, site.app, "b", NEW, site.now, "admin")
    await site.wait(1, step=1)
    site.now -= 9 * 3600
    await site.wait(6, step=3)
    await site.wait(3, step=3)
    assert await site.send("c") == NEW
    await site.do(rollouts.pause, (await site.rollout()).id, site.now)
    assert await site.send("b") == "paused"


@on_both
async def test_a_credential_acts_only_on_its_own_group(site):
    await site.create(require_credential=True)
    await site.create("lab", require_credential=True)
    assert await site.send("a", credential="g") == NEW
    await site.do(orders.set_zone, site.app, "a", "east")
    await site.do(orders.set_labels, site.app, "a", {"role": "canary"})
    assert await site.send("a", group="lab", credential="lab") is Refusal.NO_CREDENTIAL
    assert await site.column(schema.machines, "state") == ["granted"]
    assert await site.do(machines.protected_groups, "a") == [(site.app, "g")]
    await site.send("a", group="lab", credential="g lab", check=False)
    assert await site.column(schema.machines, "assigned_zone") == [None]
    assert await site.column(schema.machines, "labels") == [""]
    await site.send("a", group="lab", credential="lab", events=rollback())
    assert (await site.rollout()).failed == 0


@on_both
async def test_one_machine_cannot_fill_the_database(site):
    await site.create()
    started = site.now
    assert await site.send("a") == NEW
    for _ in range(16):
        events = [
            each for n in range(16) for v in (OLD, NEW, f"9.{n}", "x") for each in rollback(v)
        ]
        await site.send("a", events=tuple(events))
    assert len(await site.column(schema.events, "id")) <= 102
    assert (await site.column(schema.audit, "action")).count("machine.rolled-back") == 1
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(strays, "MAX_KEPT", 10)
        await asyncio.gather(*(site.send(f"m{n}", group=f"typo{n}") for n in range(20)))
    assert len(await site.column(schema.strays, "machine_id")) == 10
    await site.do(lambda conn: conn.execute(schema.audit.update().values(time=started)))
    await sweep(site.db, Retention(100, 100), started + 200, started)
    assert await site.column(schema.audit, "action") == ["rollout.created", "rollout.stopped"]
    await sweep(site.db, Retention(100, 100, audit=150), started + 2 * 86400, started)
    assert await site.column(schema.audit, "action") == ["rollout.stopped"]
    assert set(await site.column(schema.strays, "problem")) == {strays.FORGOTTEN}


@pytest.mark.costly
@on_both
async def test_the_database_and_the_policy_agree_on_the_canaries(site):
    canaries = ("id_1", "WEB-*-a*", "role=can*", "zone=east")
    await site.create(plan=Plan((Stage(0, soak=0), Stage(100)), canaries=canaries))
    facts = {
        "id_1": {},
        "b": {"alias": "web-7-ab"},
        "c": {"zone": "east"},
        "d": {},
        "idx1": {"alias": "web-7-b", "zone": "eastern"},
    }
    assert await site.send("d") == "stage"
    await site.wait(60)
    assert (await status(site)).status.endswith(f"these canaries: {', '.join(canaries)}")
    await site.do(orders.set_labels, site.app, "d", {"rack": "1", "role": "canary"})
    assert [await site.send(each, **facts[each]) for each in facts] == [NEW] * 4 + ["stage"]
    await site.wait(20)
    assert (await site.rollout()).members == 4
    for each in list(facts)[:4]:
        await site.send(each, NEW, **facts[each])
    await site.wait(20)
    assert await site.send("idx1") == NEW


@pytest.mark.costly
@pytest.mark.parametrize("canary", ["role=*web", "ROLE=*w**e*", "r*.*=x-web"])
def test_a_star_in_a_canary_stays_within_one_label(replicas, canary):
    @on_both
    async def check(site):
        await site.create(plan=Plan((Stage(0, soak=0), Stage(100)), canaries=(canary,)))
        assert [await site.send(name) for name in "ab"] == ["stage", "stage"]
        await site.do(orders.set_labels, site.app, "a", {"role": "db", "tier.1": "x-web"})
        await site.wait(60)
        assert (await status(site)).status.endswith(f"these canaries: {canary}")
        assert await site.send("a") == "stage"
        await site.do(orders.set_labels, site.app, "b", {"role": "X-web", "role.2": "X-web"})
        await site.wait(60)
        assert "these canaries" not in (await status(site)).status
        assert await site.send("b") == NEW

    check(replicas)


@on_both
async def test_a_rollback_whose_event_was_lost_stops_the_rollout_once(site):
    await site.create()
    assert await site.send("a") == NEW
    assert await site.send("a", failed=(NEW,)) == "rolled-back"
    assert await site.send("b") == "stopped"
    await site.do(rollouts.reset, (await site.rollout()).id, site.now)
    await site.do(orders.forget, site.app, "a")
    assert await site.send("a", failed=(NEW,)) == "rolled-back"
    assert await site.send("b") == NEW
    assert await site.send("b", failed=(NEW,)) == "rolled-back"
    rollout = await site.rollout()
    assert (rollout.state, rollout.granted, rollout.rolled_back) == ("stopped", 2, 2)
    await site.do(rollouts.create, site.app, "g", NEW, Plan(), "op", site.now)
    assert await site.send("b", failed=(NEW,)) == "rolled-back"
    assert await site.send("c") == NEW


@on_both
async def test_a_rollback_during_a_pause_is_shown_and_holds_back_an_earlier_order(site):
    await site.create()
    assert await site.send("a") == NEW
    first = await site.do(rollouts.pause, (await site.rollout()).id, site.now)
    assert await site.send("b") == "paused"
    await site.do(orders.order, site.app, "b", NEW, site.now + 1, "op")
    site.now += 2
    await site.send("a", events=(Event(EventKind.ROLLED_BACK, target=NEW, error_code=44),))
    assert await site.send("b") == "stopped"
    progress = await status(site)
    assert progress.status.endswith("without a reset: 1 machine rolled back")
    assert (await site.do(rollouts.reset, first.id, site.now)).state == "paused"
    assert (await site.do(rollouts.resume, first.id, site.now)).state == "running"
    assert await site.send("c") == NEW


@on_both
async def test_a_proven_release_counts_for_its_own_rollout(site):
    await site.create()
    assert await site.send("a") == NEW
    await site.send("a", NEW)
    await site.wait(20)
    first = await site.rollout()
    await set_channel(site, "3.0.0", ("3.0.0", Offer(0)))
    assert await site.send("b") == await site.send("b", replica=1) == NEW
    await site.send("b", events=rollback())
    assert await site.send("c") == "signed-percent"
    first = await site.do(rollouts.get, first.id)
    assert (first.granted, first.failed, (await site.rollout()).failed) == (2, 1, 0)


@on_both
async def test_replicas_choose_one_substitute_for_an_empty_stage(site):
    await site.create(plan=Plan((Stage(0.001), Stage(100))))
    for substitutes in (0, 1, 1):
        assert Counter((await site.all(IDS[:20])).values())[NEW] == substitutes
        await site.wait(20)


@pytest.mark.costly
@on_both
async def test_a_replaced_rollout_goes_on_until_it_is_cancelled(site):
    await site.create(plan=Plan((Stage(0, soak=40), Stage(100)), canaries=("c",)))
    for machine, version in (("c", OLD), ("c", NEW), ("a", OLD)):
        await site.send(machine, version)
    first = await site.rollout()
    await set_channel(site, "3.0.0", ("3.0.0", Offer()))
    assert [await site.send("c", NEW), await site.send("a")] == ["stage", "stage"]
    await site.wait(80)
    assert await site.send("c", NEW) == "3.0.0"
    await site.send("c", "3.0.0")
    await site.wait(20)
    assert await site.send("a") == NEW
    assert [each.id for each in (await status(site)).earlier] == [first.id]
    await site.do(rollouts.cancel, first.id, site.now)
    assert await site.send("a") == "stage"


@on_both
async def test_retention_keeps_a_canary_and_a_machine_that_was_ordered_back(site):
    await site.create(plan=Plan((Stage(0), Stage(100)), canaries=("c",)))
    started = site.now
    for machine, version in (("c", OLD), ("c", NEW), ("back", NEW)):
        await site.send(machine, version)
    await site.do(rollouts.advance, (await site.rollout()).id, site.now)
    assert await site.send("other") == NEW
    await site.do(orders.order, site.app, "back", OLD, site.now, "op")
    assert [await site.send("back", version) for version in (NEW, OLD)] == [OLD, "pinned"]
    site.now += 200
    await sweep(site.db, Retention(100, 100), site.now, started)
    assert sorted(await site.column(schema.machines, "id")) == ["back", "c"]


@pytest.mark.costly
def test_a_database_that_was_read_only_is_used_again_and_is_unhealthy_meanwhile(cluster):
    url = cluster.create_database()
    name = url.rpartition("/")[2]

    async def run():
        db = await Database.open(f"{url}?connect_timeout=30&keepalives_idle=9&gssencmode=disable")
        async with serving(Site([db], "app")) as site:
            await site.create()
            # The pooled connection stays read-only, like one that leads to a demoted server.
            async with db.write() as conn:
                await conn.execute(sa.text("SET default_transaction_read_only = on"))
            cluster.sql(url, f"ALTER DATABASE {name} SET default_transaction_read_only = on")
            assert (await Health(Server(db)).respond(None)).status_code == 503
            with pytest.raises(UnavailableError, match="accepts no writes"):
                await site.send("a")
            cluster.sql(url.removesuffix(name) + "postgres", f"ALTER DATABASE {name} RESET ALL")
            assert await site.send("a") == NEW
            assert (await Health(Server(db)).respond(None)).status_code == 200
        await db.close()

    asyncio.run(run())
