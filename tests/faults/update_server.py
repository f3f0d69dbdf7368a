"""`./strake torture update-server`: SIGKILL for servers and their database, under load.

Simulated machines update over and over, and send each request until it is answered. Afterwards the
database must hold every acknowledged event exactly once, and its timeline must never show more
machines updating than the group's limit. A percentage must also select the same machines before
and after the faults, whichever replica is asked.
"""

import asyncio
import contextlib
import itertools
import random
import re
import subprocess
import time
from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path

import httpx
import sqlalchemy as sa

from services.lib import omaha
from services.update_server.model import EventKind
from services.update_server.simulate.fleet import Fleet, Target
from services.update_server.simulate.machine import Behavior, Life, SimulatedMachine
from services.update_server.store import schema
from services.update_server.store.database import FILE_NAME, Database
from tests.harness.ports import reserve_one
from tests.harness.postgres import Postgres, postgres
from tests.harness.scenario import expect
from tests.harness.scenario.waiting import wait_until_async
from tools.buildsystem.interpreter import same_python
from tools.workspace import repo_root

_APP = "torture"
_OLD = "1.0.0"
_NEW = "2.0.0"
_LIMIT = 100
_BUSY_MACHINES = 1000
_SHARE_MACHINES = 10_000
_TIMEOUT_S = 300


@dataclass(frozen=True, slots=True)
class Report:
    """What a run saw. `shares` holds the machines that 10 % selected, before and after."""

    kills: Counter[str]
    acknowledged: int
    lost: int
    duplicated: int
    most_at_once: int
    shares: tuple[frozenset[str], frozenset[str]]

    @property
    def passed(self) -> bool:
        """Whether all guarantees held."""
        before, after = self.shares
        fair = before == after and abs(100 * len(before) / _SHARE_MACHINES - 10) <= 1
        kept = self.acknowledged > 0 and not self.lost and not self.duplicated
        return fair and kept and self.most_at_once <= _LIMIT

    def lines(self) -> list[str]:
        """Return the report as text."""
        before, after = self.shares
        return [
            f"killed: {', '.join(f'{what} {n} times' for what, n in sorted(self.kills.items()))}",
            f"events: {self.acknowledged} acknowledged, {self.lost} lost,"
            f" {self.duplicated} stored twice",
            f"updating at once: at most {self.most_at_once}, with a limit of {_LIMIT}",
            f"10% of {_SHARE_MACHINES} machines: {len(before)}, and"
            f" {'the same' if before == after else 'OTHER'} ones after the faults",
            "passed" if self.passed else "FAILED",
        ]


class _Replica:
    def __init__(self, directory: Path, database: str | None) -> None:
        self.directory = directory
        port = reserve_one()
        self.url = f"http://127.0.0.1:{port}"
        self.log = directory / "server.log"
        self._command = [*same_python(), "-m", "services.update_server"]
        self._command += ["--listen", f"127.0.0.1:{port}", "--data-dir", str(directory)]
        self._command += ["--database", database or ""]
        self._process: subprocess.Popen[bytes] | None = None
        directory.mkdir()

    async def start(self) -> None:
        with self.log.open("ab") as log:
            offset = log.tell()
            self._process = process = subprocess.Popen(  # It returns at once.
                self._command, stdout=log, stderr=log, cwd=repo_root()
            )

        async def listens() -> bool:
            expect(process.poll() is None, "the update server did not start", f"see {self.log}")
            return b"Listening on" in self.log.read_bytes()[offset:]

        await wait_until_async(listens, "the update server listens", _TIMEOUT_S, interval=0.1)

    def kill(self) -> None:
        if self._process:
            self._process.kill()
            self._process.wait()


class _Probe(SimulatedMachine):
    """A machine that checks once, and installs nothing."""

    offered = ""

    def live(self) -> Life:
        answer = yield self._request(check=True)
        self.offered = answer.version if answer else ""


def torture(
    directory: Path, seconds: float, seed: int, say: Callable[[str], None], *, sqlite: bool
) -> Report:
    """Run two replicas on PostgreSQL, or one server on SQLite, with files in `directory`."""
    with contextlib.ExitStack() as stack:
        cluster = None if sqlite else stack.enter_context(postgres(directory / "postgres"))
        url = cluster.create_database() if cluster else None
        replicas = [_Replica(directory / f"server{n}", url) for n in range(2 if url else 1)]
        for replica in replicas:
            stack.callback(replica.kill)
        location = url or replicas[0].directory / FILE_NAME
        return asyncio.run(_run(replicas, cluster, location, seconds, random.Random(seed), say))


async def _run(
    replicas: Sequence[_Replica],
    cluster: Postgres | None,
    location: str | Path,
    seconds: float,
    rng: random.Random,
    say: Callable[[str], None],
) -> Report:
    await asyncio.gather(*(replica.start() for replica in replicas))
    _configure(replicas)
    say(f"asking for {_SHARE_MACHINES} machines")
    before = await _share(replicas[0])

    acknowledged: list[str] = []

    def on_event(machine: SimulatedMachine, event: omaha.Event) -> None:
        acknowledged.append(event.id)
        if machine.version != _OLD:
            # A new machine takes its place, because a return to the old version is a rollback.
            machine.id = f"machine-{len(acknowledged)}"
            machine.version = _OLD

    behavior = Behavior("busy", _APP, _OLD, min_sleep_s=0.2, max_sleep_s=2, error_percent=5)
    machines = [SimulatedMachine(behavior, number) for number in range(_BUSY_MACHINES)]
    fleets = [
        Fleet(Target(replica.url), machines[number :: len(replicas)], on_event)
        for number, replica in enumerate(replicas)
    ]
    load = asyncio.gather(*(fleet.run() for fleet in fleets))
    kills: Counter[str] = Counter()
    try:
        deadline = time.monotonic() + seconds
        victims = ["a server", "the database", "everything"] if cluster else ["a server"]
        rng.shuffle(victims)
        for victim in itertools.cycle(victims):
            if victim in kills and time.monotonic() > deadline:
                break
            await _wait_for_events(acknowledged, load, rng.randrange(200, 1000))
            await _kill(victim, replicas, cluster, rng)
            kills[victim] += 1
            say(f"killed and restarted {victim}; {len(acknowledged)} events so far")
        await _wait_for_events(acknowledged, load, 200)
    finally:
        load.cancel()
        await asyncio.gather(load, return_exceptions=True)

    after = await _share(replicas[-1])
    stored, most = await _read_timeline(location)
    lost = sum(each not in stored for each in acknowledged)
    twice = sum(number > 1 for number in stored.values())
    return Report(kills, len(acknowledged), lost, twice, most, (before, after))


def _configure(replicas: Sequence[_Replica]) -> None:
    (token,) = re.findall(r"Admin token: (\S+)", "".join(r.log.read_text() for r in replicas))
    busy = {"max_concurrent": _LIMIT, "retry_after": 0, "plan": {"stop_above_percent": 100}}
    share = {"plan": {"stages": [{"percent": 10}]}}
    app = f"/api/v1/apps/{_APP}"
    headers = {"Authorization": f"Bearer {token}"}
    with httpx.Client(
        base_url=replicas[0].url, headers=headers, timeout=_TIMEOUT_S, trust_env=False
    ) as http:
        for path, body in (
            ("/api/v1/apps", {"id": _APP}),
            (f"{app}/packages", {"version": _NEW, "url": f"{replicas[0].url}/unused"}),
            (f"{app}/channels", {"name": "main", "version": _NEW}),
            (f"{app}/groups", {"id": "busy", "channel": "main", "policy": busy}),
            (f"{app}/groups", {"id": "share", "channel": "main", "policy": share}),
        ):
            http.post(path, json=body).raise_for_status()


async def _share(replica: _Replica) -> frozenset[str]:
    probes = [_Probe(Behavior("share", _APP, _OLD), number) for number in range(_SHARE_MACHINES)]
    await Fleet(Target(replica.url), probes).run()
    return frozenset(probe.id for probe in probes if probe.offered)


async def _wait_for_events(
    seen: Sequence[str], load: asyncio.Future[list[None]], more: int
) -> None:
    """Wait until more events are acknowledged, so that every fault strikes a working system."""
    goal = len(seen) + more

    async def has_enough() -> bool:
        if load.done():
            load.result()
        return len(seen) >= goal

    await wait_until_async(has_enough, "more events are acknowledged", _TIMEOUT_S, interval=0.01)


async def _kill(
    victim: str, replicas: Sequence[_Replica], cluster: Postgres | None, rng: random.Random
) -> None:
    servers = {"a server": [rng.choice(replicas)], "everything": replicas}.get(victim, [])
    for server in servers:
        server.kill()
    if cluster and victim != "a server":
        cluster.kill()
        await asyncio.sleep(rng.random())
        cluster.start()
    await asyncio.gather(*(server.start() for server in servers))


async def _read_timeline(location: str | Path) -> tuple[Counter[str], int]:
    """Return how often each event is stored, and the most machines that were updating at once."""
    events = schema.events
    db = await Database.open(location)
    query = sa.select(events).where(events.c.group_id == "busy").order_by(events.c.id)
    try:
        async with db.read() as conn:
            timeline = (await conn.execute(query)).all()
    finally:
        await db.close()
    updating: set[str] = set()
    most = 0
    for event in timeline:
        if event.kind == EventKind.GRANTED:
            updating.add(event.machine_id)
        elif event.kind in (EventKind.COMPLETE, EventKind.FAILED):
            updating.discard(event.machine_id)
        most = max(most, len(updating))
    return Counter(event.event_id for event in timeline if event.event_id), most
