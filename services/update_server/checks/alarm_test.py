"""The alarm about machines, through the real store and ticker, with a clock that the test moves."""

import asyncio
import json

import pytest
import sqlalchemy as sa

from services.update_server.checks.admission import Admission
from services.update_server.checks.ticker import Ticker
from services.update_server.checks.transaction import Batch, Submission
from services.update_server.context import Server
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
from services.update_server.store import catalog, groups, rollouts, rows, schema
from services.update_server.store.database import Database

HOUR, DAY = 3600, 86400
NAMES = [f"web-{number}" for number in range(7)]


class Fleet:
    def __init__(self, run, db):
        self.run, self.db, self.now = run, db, 1_800_000_000.0
        self.server = Server(db, lambda: self.now)
        self.ticker, self.versions = Ticker(self.server), dict.fromkeys(NAMES, "1")
        self.insert(schema.applications, Application("os", signed=True))
        self.insert(schema.channels, Channel("os", "c", source="c"))
        self.insert(schema.groups, Group("os", "g", "c"))
        self.publish("1")
        self.check()

    def write(self, change):
        async def run():
            async with self.db.write() as conn:
                result = await change(conn)
                await catalog.changed(conn, "os")
                return result

        return self.run(run())

    def insert(self, table, record):
        self.write(lambda conn: conn.execute(table.insert().values(rows.dump(record))))

    def set(self, **policy):
        values = {"policy": rows.dump(Policy(**policy))}
        self.write(lambda conn: conn.execute(schema.groups.update().values(values)))

    def publish(self, version, **offer):
        self.write(lambda conn: conn.execute(schema.packages.delete().filter_by(version=version)))
        self.insert(schema.packages, Package("os", version, offers={"c": Offer(**offer)}))
        self.wait(60)

    def send(self, name, **facts):
        report = Report("os", "g", name, self.versions[name], channel="c", **facts)

        def submit(conn):
            batch = Batch(
                conn, catalog.Catalogs(), Admission(0), self.server.clock, self.server.files
            )
            return batch.run([Submission(report, None)])

        return self.write(submit)[0].decision

    def check(self, broken=(), **facts):
        for name in self.versions:
            if package := self.send(name, check=True, **facts).package:
                if name in broken:
                    self.send(name, events=(Event(EventKind.FAILED, error_code=9),))
                else:
                    self.versions[name] = package.version
                    self.send(name, check=True)
        self.wait(60)

    def wait(self, seconds):
        for step in (seconds, 20):
            self.now += step
            self.run(self.ticker.tick())

    @property
    def group(self):
        return self.run(self._read(lambda conn: groups.get(conn, "os", "g")))

    async def _read(self, query):
        async with self.db.read() as conn:
            return await query(conn)

    @property
    def status(self):
        async def progress(conn):
            rollout = await rollouts.current(conn, await groups.get(conn, "os", "g"))
            return await rollouts.progress(conn, rollout, self.now, self.server.files)

        return self.run(self._read(progress)).status

    def announced(self, pattern="rollout.alarm%"):
        query = sa.select(schema.audit.c.action).where(schema.audit.c.action.like(pattern))
        return list(self.run(self._read(lambda conn: conn.scalars(query))))


@pytest.fixture
def fleet(tmp_path):
    with asyncio.Runner() as runner:
        db = runner.run(Database.open(tmp_path / "server.db"))
        yield Fleet(runner.run, db)
        runner.run(db.close())


@pytest.mark.costly
def test_machines_on_a_withdrawn_release_are_named_until_they_have_left_it(fleet):
    hook = {"id": "h", "url": "", "secret": "", "actions": ["rollout.alarm"], "created_at": 0}
    fleet.write(lambda conn: conn.execute(schema.webhooks.insert().values(hook)))
    fleet.publish("2")
    fleet.check()
    fleet.publish("2", withdrawn="Corrupts XFS")
    text = (
        "2 was withdrawn (Corrupts XFS), and still runs on 7 machines:"
        " web-0, web-1, web-2, web-3, web-4 and others"
    )
    assert fleet.status.endswith(text)
    (body,) = fleet.write(lambda conn: conn.scalars(sa.select(schema.deliveries.c.body)))
    assert text in json.loads(body)["text"]
    fleet.publish("3")
    fleet.check()
    assert fleet.announced() == ["rollout.alarm", "rollout.alarm-cleared"]


def test_a_forgotten_pause_raises_the_alarm_after_a_day(fleet):
    fleet.publish("2")
    rollout = fleet.group.rollout_id
    fleet.write(lambda conn: rollouts.pause(conn, rollout, fleet.now))
    fleet.wait(23 * HOUR)
    assert fleet.status == "paused since 2027-01-15 08:04 UTC"
    fleet.wait(HOUR)
    assert "; 2 is available, and an update is more than a day late on 7 machines" in fleet.status


@pytest.mark.costly
def test_a_machine_that_fails_with_every_release_is_one_alarm(fleet):
    for version in "234":
        fleet.publish(version)
        for _ in range(3):
            fleet.check(broken=["web-3"])
            fleet.wait(13 * HOUR)
    (alarm,) = fleet.group.alarms
    assert ([machine.id for machine in alarm.named], alarm.versions) == (["web-3"], ("1",))
    assert fleet.announced() == ["rollout.alarm"]


def test_a_wait_that_somebody_has_chosen_is_no_alarm(fleet):
    fleet.set(max_version="1")
    fleet.publish("2")
    fleet.wait(2 * DAY)
    fleet.set()
    fleet.check(pin="1")
    fleet.wait(2 * DAY)
    assert fleet.announced() == []


@pytest.mark.costly
def test_a_stage_that_waits_for_an_operator_is_announced_at_once(fleet):
    fleet.set(plan=Plan((Stage(50, soak=0, confirm=True), Stage(100))))
    fleet.publish("2")
    for _ in range(3):
        fleet.check()
    assert fleet.announced("rollout.waiting") == ["rollout.waiting"]


def test_only_a_machine_that_was_given_a_release_can_stop_it(fleet):
    fleet.publish("2")
    fleet.versions["stranger"] = "1"
    fleet.send("stranger", check=True, failed=("2",))
    fleet.versions["other"] = "2"
    fleet.send("other", check=True)
    fleet.versions["other"] = "1"
    rollback = Event(EventKind.ROLLED_BACK, target="2", error_code=44)
    fleet.send("other", events=(rollback,), failed=("2",))
    assert fleet.group.halts == {}
    assert fleet.send("web-1", check=True).package.version == "2"
    fleet.send("web-1", events=(rollback,))
    assert list(fleet.group.halts) == ["2"]


@pytest.mark.costly
@pytest.mark.parametrize("has_reported", [True, False])
def test_a_downgrade_outlasts_the_hotfix_after_the_channel_was_set_back(fleet, has_reported):
    def set_channel(version):
        fleet.write(lambda conn: conn.execute(schema.channels.update().values(version=version)))
        fleet.wait(60)

    fleet.publish("2")
    if has_reported:
        fleet.check()
    else:
        assert fleet.send("web-0", check=True).package.version == "2"
        fleet.versions["web-0"] = "2"
    set_channel("1")
    fleet.publish("3")
    back = Plan(downgrade=True)
    fleet.write(lambda conn: rollouts.create(conn, "os", "g", "1", back, "ops", fleet.now))
    assert set(fleet.group.halts) == {"2"}
    fleet.publish("1.2")
    set_channel("1.2")
    fleet.check()
    fleet.check()
    assert set(fleet.versions.values()) == {"1.2"}


@pytest.mark.costly
@pytest.mark.parametrize("first", [99.99, 100])
def test_a_stage_is_shown_with_the_machines_that_updated_since_the_last_tick(fleet, first):
    fleet.set(plan=Plan((Stage(first, confirm=first < 100),)))
    fleet.publish("2")
    fleet.versions["web-0"] = fleet.send("web-0", check=True).package.version
    fleet.send("web-0", check=True)

    async def shown(conn):
        stored = await rollouts.current(conn, await groups.get(conn, "os", "g"))
        return await rollouts.recounted(conn, stored, fleet.now, fleet.server.files)

    rollout = fleet.run(fleet._read(shown))
    assert (rollout.updated, rollout.members) == (1, 7)


def test_the_alarm_of_a_small_group_is_counted_at_every_tick(fleet):
    fleet.publish("2")
    fleet.check()
    fleet.publish("2", withdrawn="Corrupts XFS")
    fleet.versions["web-0"] = "1"
    fleet.send("web-0", check=True)
    fleet.run(fleet.ticker.tick())
    assert "still runs on 6 machines" in fleet.status
