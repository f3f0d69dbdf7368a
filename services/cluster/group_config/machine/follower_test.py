"""The follower against a real etcd, with a model of the config service's jobs."""

import asyncio
import json
import tempfile
from contextlib import asynccontextmanager
from pathlib import Path
from types import SimpleNamespace

import pytest

from services.cluster.group_config import keys
from services.cluster.group_config.machine import jobs, ranges, templates
from services.cluster.group_config.machine.follower import Follower
from services.cluster.group_config.model import Layer, State, Target, digest_of
from services.config.group_config import agent
from services.etcd.client.errors import ResponseError
from services.etcd.client.gateway import GatewayClient, GatewayConfig
from services.fleet.model import FleetMachine
from services.fleet.registry import Change, testkit
from services.fleet.registry.gateway import GatewayStore
from services.fleet.registry.store import PREFIX
from services.fleet.scoped_tasks import TaskScope
from services.lib.runtime import tasks
from services.lib.runtime.tasks import cancel


class FakeJobs(jobs.Jobs):
    """Fails a config with the text `bad`, and renders by asking fleetd for the keys."""

    def __init__(self, root):
        super().__init__(root)
        self.exist, self.applied, self.rendered = True, [], []
        self.may_finish = asyncio.Event()
        self.may_finish.set()

    async def start(self, unit):
        if unit == jobs.RENDER:
            answer = await asyncio.to_thread(agent.ask, self.runtime / agent.SOCKET, ["/app"], 30)
            self.rendered.append(answer.keys["/app"])
            problems = [] if answer.keys["/app"] else ["no keys"]
            self.write(self.runtime / "templates.json", json.dumps({"problems": problems}).encode())
        elif (path := self.runtime / "request.json").exists():
            await self.may_finish.wait()
            request = json.loads(path.read_text())
            texts = [
                (self.directory / "texts" / x["digest"]).read_text() for x in request["layers"]
            ]
            self.applied.append(texts)
            state = "failed" if "bad" in texts else "applied"
            result = {"serial": request["serial"], "state": state}
            self.write(self.runtime / "result.json", json.dumps(result).encode())
            watched = {"watched": ["/app"] if "template" in texts else []}
            self.write(self.directory / "state.json", json.dumps(watched).encode())
            path.unlink()
        return True


class Fixture:
    def __init__(self, etcd, root):
        self.store, self.root_store = GatewayStore(etcd), GatewayStore(etcd, "")
        self.jobs, self.metadata, self.task = FakeJobs(root), {"role": "web"}, None
        self.host = SimpleNamespace(
            machine_id="m",
            settings=lambda: SimpleNamespace(etcd_key_prefix=PREFIX),
            machine=lambda: FleetMachine("m", "10.0.0.1", self.metadata),
            etcd=etcd,
            registry=SimpleNamespace(store=self.store),
            identity=None,
            lease=TaskScope(),
        )

    async def start(self):
        await self.stop()
        self.host.lease.begin(await self.store.grant(60))
        self.follower = Follower(self.host, self.jobs)
        self.task = asyncio.create_task(self.follower.run())

    async def stop(self):
        if self.task:
            await cancel(self.task)

    async def order(self, serial, *texts, stored=True):
        digests = [digest_of(text.encode()) for text in texts]
        target = Target(serial, tuple(Layer("all", serial, digest) for digest in digests))
        puts = [(keys.TEXTS + d, t.encode()) for d, t in zip(digests, texts, strict=True) if stored]
        await self.store.commit(
            [Change(puts=(*puts, ("config/target/m", keys.encode_target(target))))]
        )

    async def status(self, serial, state, condition=lambda _: True):
        async with asyncio.timeout(30):
            while True:
                found = await self.store.get(["config/status/m", "config/live/m"])
                status = len(found) == 2 and keys.decode_status(found["config/status/m"].value)
                if (
                    status
                    and (status.serial, status.state) == (serial, state)
                    and condition(status)
                ):
                    return status
                await asyncio.sleep(0.01)


@asynccontextmanager
async def machine(directory):
    async with testkit.node(directory) as url:
        etcd = GatewayClient(GatewayConfig((url,), request_timeout=30.0))
        with tempfile.TemporaryDirectory() as root:  # the path of a socket must be short
            fixture = Fixture(etcd, Path(root))
            try:
                yield fixture
            finally:
                await fixture.stop()
                etcd.close()


def test_each_target_is_carried_out_once(tmp_path):
    async def scenario():
        async with machine(tmp_path) as one:
            await one.order(4, "from before the reset")
            await one.start()
            await one.status(4, State.IDLE)
            await one.order(5, "good")
            good = await one.status(5, State.APPLIED)
            await one.order(6, "bad")
            assert (await one.status(6, State.FAILED)).layers == good.layers
            await one.store.commit([Change(deletes=("config/status/m", "config/live/m"))])
            await one.start()
            assert (await one.status(6, State.FAILED)).layers == good.layers
            await one.store.commit(
                [Change(deletes=tuple(f"config/{kind}/m" for kind in ("target", "status", "live")))]
            )
            assert (await one.status(6, State.FAILED)).layers == good.layers
            await one.order(7, "lost", stored=False)
            assert "no longer has" in (await one.status(7, State.POSTPONED)).detail
            assert one.jobs.applied == [["good"], ["bad"]]
            path = one.jobs.runtime / agent.SOCKET
            assert (await asyncio.to_thread(agent.ask, path, [], 30)).is_member

    tasks.run(scenario())


def test_a_config_can_restart_fleetd_and_change_its_metadata(tmp_path):
    async def scenario():
        async with machine(tmp_path) as one:
            await one.start()
            await one.status(0, State.IDLE)
            barrier = asyncio.create_task(one.follower.first_config())
            one.jobs.may_finish.clear()
            await one.order(1, "good")
            await one.status(1, State.APPLYING, lambda _: [*one.jobs.runtime.glob("request.json")])
            assert not barrier.done()
            await cancel(barrier)
            one.metadata = {"role": "db"}
            await one.start()
            one.jobs.may_finish.set()
            await asyncio.wait_for(one.follower.first_config(), 30)
            assert (await one.status(1, State.APPLIED)).metadata == {"role": "web"}
            assert one.jobs.applied == [["good"]]

    tasks.run(scenario())


def test_templates_follow_their_keys(tmp_path, monkeypatch):
    monkeypatch.setattr(templates, "_DEBOUNCE_S", 0.01)
    monkeypatch.setattr(templates, "_PAUSE_S", 0.01)

    async def scenario():
        async with machine(tmp_path) as one:
            await one.start()
            await one.status(0, State.IDLE)
            await one.order(1, "template")
            await one.status(1, State.APPLIED, lambda status: status.templates == ("no keys",))
            await one.root_store.commit([Change(puts=(("/app/x", b"\xff"), ("/app-2", b"other")))])
            await one.status(1, State.APPLIED, lambda status: not status.templates)
            assert one.jobs.rendered[-1] == {"/app/x": "\udcff"}
            await one.root_store.commit([Change(deletes=("/app/x",))])
            await one.status(1, State.APPLIED, lambda status: status.templates)

    tasks.run(scenario())


def test_a_job_that_a_shutdown_cancels_has_no_result_yet(tmp_path, monkeypatch):
    async def systemctl(*args):
        return 1, state.encode()

    monkeypatch.setattr(jobs.systemctl, "run_async", systemctl)
    state = "degraded"
    assert tasks.run(jobs.Jobs(tmp_path).apply(1))["state"] == "failed"
    state = "stopping"
    with pytest.raises(TimeoutError):
        tasks.run(asyncio.wait_for(jobs.Jobs(tmp_path).apply(1), 0.05))


def test_a_burst_of_changes_stays_below_the_start_limit_of_units(monkeypatch):
    clock, times, sleep = [0.0], [], asyncio.sleep

    async def advance(seconds):
        clock[0] += seconds
        await sleep(0)

    async def render():
        times.append(clock[0])
        if len(times) == 6:
            raise TimeoutError
        follower._stale.set()
        return (), False

    monkeypatch.setattr(asyncio, "sleep", advance)
    follower = templates.Templates(None, SimpleNamespace(render=render), None)
    follower._stale.set()
    with pytest.raises(TimeoutError):
        tasks.run(follower._render())
    assert times[-1] - times[0] > 10


def test_a_grant_with_a_slash_is_enough():
    class Etcd:
        async def call(self, path, request):
            if ranges.decode(request["key"]) != "/app/":
                raise ResponseError(403, "permission denied")
            return {}

    keys, _ = tasks.run(ranges.read(Etcd(), "/app", {}))
    assert ranges.decode(keys["range_end"]) == "/app0"
    with pytest.raises(ranges.DeniedError, match="grant add --read-only /other`"):
        tasks.run(ranges.read(Etcd(), "/other", {}))
