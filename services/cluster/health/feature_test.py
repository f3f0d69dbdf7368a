"""The monitor against a real etcd."""

import json
import logging
import time
from contextlib import asynccontextmanager, closing
from types import SimpleNamespace

from services.cluster.health import diagnosis, feature, survey
from services.cluster.health.feature import Monitor, Report
from services.cluster.health.survey import EtcdMember, State
from services.etcd.client.gateway import GatewayClient, GatewayConfig
from services.fleet.api.access import Role
from services.fleet.api.routes import Caller, Request
from services.fleet.model import FleetMachine
from services.fleet.registry import Change, Registry, testkit
from services.fleet.registry.gateway import GatewayStore
from services.lib.machine import problems
from services.lib.runtime import tasks

ME = FleetMachine("a" * 32, "10.0.0.1", {"role": "web"})


def monitor_of(etcd, config, directory):
    host = SimpleNamespace(
        machine_id=ME.id,
        settings=lambda: SimpleNamespace(etcd=config, metadata=ME.metadata),
        etcd=etcd,
        registry=Registry(GatewayStore(etcd)),
        identity=None,
        join_error=str,
    )
    return Monitor(host, directory)


@asynccontextmanager
async def running(directory):
    async with testkit.node(directory) as url:
        config = GatewayConfig((url,), request_timeout=30.0)
        with closing(GatewayClient(config)) as etcd:
            yield etcd, monitor_of(etcd, config, directory)


async def kinds(monitor):
    return [each.kind for each in (await monitor.check()).problems]


def test_whatever_stops_writes_or_scheduling_is_found(tmp_path):
    async def scenario():
        async with running(tmp_path) as (etcd, monitor):
            registry = Registry(GatewayStore(etcd))
            assert await kinds(monitor) == ["not-registered", "no-scheduler"]
            await registry.join(ME, 0)
            await registry.store.commit([Change(puts=(("engine", f"{ME.id} 1".encode()),))])
            report = await monitor.check()
            (member,) = report.members
            assert (report.problems, report.facts) == ([], {"scheduler": ME.id})
            assert (member.state, member.leader, member.quota) == (State.HEALTHY, True, 2 << 30)
            assert member.skew == 0

            await registry.change_machine(ME.id, {"role": "db"}, cordoned=True)
            assert await kinds(monitor) == ["all-cordoned", "metadata-overridden"]
            await registry.change_machine(ME.id, {"role": "web"}, cordoned=False)

            request = {"peerURLs": ["http://127.0.0.1:1"], "isLearner": True}
            await etcd.call("cluster/member/add", request)
            assert await kinds(monitor) == ["etcd-learner"]
            alarm = {"action": "ACTIVATE", "alarm": "NOSPACE", "memberID": str(int(member.id, 16))}
            await etcd.call("maintenance/alarm", alarm)
            assert await kinds(monitor) == ["etcd-learner", "cluster-full"]
        assert await kinds(monitor) == ["etcd-quorum"]

    tasks.run(scenario())


def test_a_problem_is_logged_and_posted_once_it_has_lasted(tmp_path, caplog):
    caplog.set_level(logging.INFO)
    monitor, now = monitor_of(None, GatewayConfig(), tmp_path), time.time()
    problem = diagnosis.no_scheduler()
    ahead = diagnosis.expiry("the CA", now + 1000, 100, now, "rotate it")
    assert not monitor.publish([problem, ahead])
    assert problems.posted(now, tmp_path) == [] and not caplog.text
    assert problems.posted(now + 901, tmp_path) == [ahead]
    for _ in range(2):
        assert monitor.publish([problem, ahead])
    assert problems.posted(now, tmp_path) == [problem]
    assert caplog.messages == [f"{problem.message}; {problem.hint}"]
    assert monitor.publish([])
    assert problems.posted(now + 901, tmp_path) == [] and "no longer" in caplog.text


def test_a_worker_does_not_believe_a_member_that_is_cut_off(tmp_path):
    async def call(method, path):
        return {"problems": diagnosis.encode(told)}

    monitor, report = monitor_of(None, GatewayConfig(), tmp_path), Report()
    monitor._host.members = SimpleNamespace(call=call)
    told = diagnosis.of_etcd([EtcdMember(state=State.NO_QUORUM)], True)
    assert not tasks.run(monitor._ask_member(report, "problems"))
    told = [diagnosis.no_scheduler(), diagnosis.expiry("its certificate", 1, 1, 2, "renew it")]
    assert tasks.run(monitor._ask_member(report, "problems"))
    assert report.problems == [diagnosis.no_scheduler()]


def test_a_member_names_a_workers_wrong_clock_and_its_clone(tmp_path, monkeypatch):
    async def scenario():
        async with running(tmp_path) as (_, member):

            async def call(method, path, body=None):
                if method == "GET":
                    return {"problems": [], "time": time.time() - 600}
                [route] = (route for route in member.routes if route.path == path)
                caller = Caller(Role.VIEWER, machine="b" * 32, address="10.0.0.9")
                encoded = json.dumps(body).encode()
                return await route.call(Request(caller, (), {}, "application/json", encoded))

            host = SimpleNamespace(**vars(member._host), members=SimpleNamespace(call=call))
            host.identity = SimpleNamespace(is_member=False)
            host.join_error = lambda: "its ID is in use"
            worker = Monitor(host, tmp_path)
            with monkeypatch.context() as patch:
                patch.setattr(survey, "_skew", lambda *_: -600)
                patch.setattr(feature, "_of_certificates", lambda *_: ())
                await worker.send_notices(await worker.check())
            found = {problem.kind: problem.message for problem in (await member.check()).problems}
            assert "10.0.0.9 is 10 minutes ahead of" in found["machine-clock"]
            assert "10.0.0.9 is a clone of the machine bbbbbbbb" in found["clone"]

    tasks.run(scenario())
