import random
from dataclasses import replace

import pytest

from services.cluster.health import diagnosis
from services.cluster.health.survey import EtcdMember, State

GOOD, LOST, DOWN = State.HEALTHY, State.NO_QUORUM, State.DOWN


def members(*states, **fields):
    return [
        EtcdMember(state=s, host=f"10.0.0.{n}", id=f"a{n}", **fields)
        for n, s in enumerate(states, 1)
    ]


def judged(found, secure=True):
    return [(each.kind, each.severity) for each in diagnosis.of_etcd(found, secure)]


@pytest.mark.parametrize(
    ("states", "secure", "cause", "step"),
    [
        ((LOST, DOWN, DOWN), True, "10.0.0.2 does not respond", "fleetctl member recover"),
        ((LOST, DOWN, DOWN), False, "no quorum", "etcdutl snapshot restore"),
        ((LOST, LOST, DOWN), True, "no quorum", "port 2380"),
        ((DOWN, DOWN, DOWN), True, "no etcd member responds", "fleetctl member refresh"),
        ((State.DENIED, DOWN), True, "do not accept each other", "certificates"),
        ((GOOD, GOOD, LOST), True, "10.0.0.3 runs, but", "fleetctl evict 10.0.0.3"),
        ((GOOD, GOOD, State.FOREIGN), False, "not at its address", "etcdctl member remove a3"),
        ((GOOD, GOOD, State.UNSTARTED), False, "never started", "journalctl"),
    ],
)
def test_the_cause_and_the_next_step(states, secure, cause, step):
    (problem,) = diagnosis.of_etcd(members(*states), secure)
    assert problem.severity == "critical" and cause in problem.message and step in problem.hint


def test_a_machine_without_its_etcd_user_is_not_told_to_check_certificates():
    denied = members(State.DENIED, detail="etcdserver: permission denied")
    (problem,) = diagnosis.of_etcd(denied, True)
    assert "finished its setup" in problem.hint and "certificate" not in problem.hint


def test_learners_and_members_that_only_this_client_cannot_see_are_warnings():
    learner = replace(members(DOWN)[0], learner=True)
    assert judged([*members(GOOD), learner]) == [("etcd-learner", "warning")]
    assert judged([*members(LOST), replace(learner, state=GOOD)]) == [("etcd-quorum", "critical")]
    assert judged(members(GOOD, DOWN, DOWN)) == [("etcd-member", "warning")] * 2


@pytest.mark.parametrize(
    ("size", "secure", "expected"),
    [(690, True, ""), (700, True, "warning"), (800, True, "critical"), (900, False, "warning")],
)
def test_space(size, secure, expected):
    found = judged(members(GOOD, size=size * 10**6, quota=10**9), secure)
    assert found == ([("cluster-space", expected)] if expected else [])


def test_the_alarm_of_a_member_with_a_failed_disk_is_not_the_clusters():
    found = [*members(GOOD, GOOD), replace(members(LOST)[0], alarms=("NOSPACE",))]
    assert judged(found) == [("etcd-member", "critical")]
    assert judged(members(GOOD, alarms=("NOSPACE",))) == [("cluster-full", "critical")]


def test_a_cluster_that_takes_no_writes_always_has_a_critical_problem_with_a_hint():
    generator = random.Random(1)
    for _ in range(500):
        found = [
            replace(
                each,
                learner=generator.random() < 0.2,
                alarms=generator.choice([(), (), ("NOSPACE",), ("CORRUPT",)]),
            )
            for each in members(*generator.choices(list(State), k=generator.randint(1, 5)))
        ]
        problems = diagnosis.of_etcd(found, generator.random() < 0.5)
        voters = [each for each in found if each.state is GOOD and not each.learner]
        if not voters or any(each.alarms for each in voters):
            assert any(each.severity == "critical" for each in problems), found
        assert all(each.message and each.hint for each in problems)
        assert [EtcdMember.from_json(each.to_json()) for each in found] == found


def test_a_former_member_is_a_warning_until_it_is_evicted():
    row = {"id": "a" * 32, "address": "10.0.0.1", "role": "member", "problem": ""}
    rows = [row | {"state": state} for state in ("up", "removed", "replaced", "evicted")]
    found = [(each.kind, each.severity) for each in diagnosis.of_enrolled(rows)]
    assert found == [("former-member", "warning")] * 2


def test_scheduling():
    machines = [{"id": "a" * 32, "cordoned": True, "kept": ["db.service"]}]
    assert [p.kind for p in diagnosis.of_machines(machines)] == ["all-cordoned", "kept-units"]
    units = [
        {"name": "placed", "desiredState": "launched", "machineID": "a" * 32},
        {"name": "on-down-machine", "desiredState": "launched", "machineID": "b" * 32},
        {"name": "stopped", "desiredState": "loaded", "machineID": "b" * 32},
        {"name": "new", "desiredState": "launched"},
        {"name": "job", "desiredState": "launched", "finished": True},
        {"name": "idle", "desiredState": "inactive"},
    ]
    down, waiting = diagnosis.of_units(units, machines)
    assert (down.severity, down.message.partition(": ")[2]) == ("critical", "on-down-machine")
    assert (waiting.severity, waiting.message.partition(": ")[2]) == ("warning", "stopped, new")


@pytest.mark.parametrize(
    ("skews", "named"),
    [
        ((0, 1, None), []),
        ((0, 0, 864000), ["the clock of the member 2 is 10 days ahead of the others"]),
        ((-864000, -864000, 0), ["the clock of the member 2 is 10 days ahead of the others"]),
        ((600, 600, 600), ["this machine's clock is 10 minutes behind the members'"]),
    ],
)
def test_a_wrong_clock_is_named(skews, named):
    listed = [EtcdMember(host=str(number), skew=skew) for number, skew in enumerate(skews)]
    assert [problem.message for problem in diagnosis.of_clocks(listed)] == named
