"""tests/machine/in_force_test.py has the same checks against the real systemd."""

import os
import random

import pytest

from services.health import dependencies, enabled_units, system_units, unit_history
from services.health.service_manager import ServiceManager
from services.health.testkit import FakeSystemd
from services.health.unit_history import UnitEvent

LINK = "etc/systemd/system/multi-user.target.wants/app"
RAN = "InactiveExitTimestampMonotonic=9000000"
STARTED = [UnitEvent("app", "start", 1, "done")]
NEEDS_DB = f"Requires=db {RAN}"


def judged(units, events=(), name="app", **more):
    manager = ServiceManager(FakeSystemd(units).ask)
    found = enabled_units.judge(enabled_units.down([name], manager), manager, events, **more)
    return "".join(f"{problem.severity}: {problem.message}" for problem in found)


def stops(*jobs):
    return [*STARTED, *(UnitEvent(unit, "stop", job, "done") for unit, job in jobs)]


@pytest.mark.parametrize(
    ("relation", "name", "state", "reason"),
    [
        ("Requires", "db", "ActiveState=failed", "has failed"),
        ("Requires", "db", "LoadState=not-found", "does not exist"),
        ("BindsTo", "db", "LoadState=masked", "is masked"),
        ("Requires", "db", "LoadState=bad-setting", "is invalid"),
        ("Requires", "db", "AssertResult=no AssertTimestampMonotonic=9", "has failed an assertion"),
        ("Requisite", "db", "", "is not active"),
        ("BindsTo", "dev-vdb.device", "Job=7", "is not attached"),
    ],
)
def test_the_obstacle_is_named(relation, name, state, reason):
    expected = f"critical: the unit app is enabled, but needs {name}, which {reason}"
    assert judged({"app": f"{relation}={name}", name: state}) == expected
    assert judged({"app": "Requires=a", "a": f"{relation}={name}", name: state}) == expected


def test_a_name_that_systemctl_quotes():
    units = {"app": r'Requires="a\\x2db.mount"', r"a\x2db.mount": "ActiveState=failed"}
    assert r"needs a\x2db.mount," in judged(units)


@pytest.mark.parametrize(
    "app",
    [
        "LoadState=masked",
        "Job=3",
        "ConditionTimestampMonotonic=9",
        "Result=exec-condition",
        f"Type=oneshot {RAN}",
        "TriggeredBy=app.socket",
    ],
)
def test_a_unit_that_is_not_down(app):
    units = {"db": "ActiveState=failed", "app.socket": "ActiveState=active"}
    assert judged(units | {"app": f"Requires=db {app}"}) == ""


@pytest.mark.parametrize(
    ("units", "events", "expected"),
    [
        ({}, [], "warning: the unit app is enabled, but has not been started"),
        ({"app": "Requires=db", "db": "Requires=app"}, [], "has not been started"),
        ({}, [UnitEvent("app", "start", 1, "dependency")], "critical"),
        ({"app": NEEDS_DB}, stops(("app", 6), ("db", 5)), "warning"),
        ({"app": NEEDS_DB, "db": "ActiveState=active"}, stops(("app", 6), ("db", 5)), "critical"),
        ({"app": NEEDS_DB, "db": "ActiveState=failed"}, stops(("app", 5), ("db", 6)), None),
        ({"app": f"PartOf=a.target {RAN}"}, stops(("app", 6), ("a.target", 5)), None),
        ({"app": f"{NEEDS_DB} ActiveExitTimestampMonotonic=50000000"}, [], None),
        (
            {
                "app": f"{NEEDS_DB} ActiveExitTimestampMonotonic=7",
                "db": "ActiveState=active ActiveExitTimestampMonotonic=9",
            },
            [],
            "stopped along with db",
        ),
    ],
)
def test_why_a_unit_is_down(units, events, expected):
    found = judged(units, events)
    assert expected in found if expected else found == ""


@pytest.mark.parametrize(
    ("values", "expected"),
    [
        ("ExecMainCode=1", ""),
        ("ExecMainCode=1 Type=notify NotifyAccess=all", ""),
        ("ExecMainCode=1 Type=notify", "warning"),
        ("ExecMainCode=1 InactiveEnterTimestampMonotonic=99000000", "warning"),
        ("ExecMainCode=1 ExecMainStatus=3", "critical"),
        ("ExecMainCode=2 ExecMainStatus=15", "critical"),
    ],
)
def test_a_service_that_has_ended_by_itself(values, expected):
    events = [UnitEvent("a.service", "start", 1, "done")]
    found = judged({"a.service": f"{RAN} {values}"}, events, "a.service")
    assert found.partition(":")[0] == expected


def test_an_ordering_cycle_is_named():
    assert "ordering cycle" in judged({}, in_cycles=["app"])


@pytest.mark.parametrize("seed", range(100))
def test_a_stop_is_always_blamed_on_its_real_cause(seed):
    """app is bound to db. The model numbers and logs the jobs as systemd 257 does."""
    rng, events, running, culprit = random.Random(seed), [], set(), None
    for job in range(0, 60, 2):
        action = rng.choice(("start app", "start db", "stop app", "stop db", "end db"))
        verb, unit = action.split()
        if verb == "start":
            for name in sorted({"db", unit} - running, reverse=True):
                events.append(UnitEvent(name, "start", job + (name != unit), "done"))
                running.add(name)
        elif unit in running:
            if verb == "end":
                events.append(UnitEvent("db", "end"))
                running.remove("db")
            if "app" in running:
                culprit = "" if unit == "app" else "db"
            for name in sorted({"app", unit} & running):
                number = job + (name != unit)
                events += [UnitEvent(name, "stop", number), UnitEvent(name, "end")]
                events.append(UnitEvent(name, "stop", number, "done"))
                running.remove(name)
        if "app" not in running and (last := unit_history.last_job("app", events)):
            found = unit_history.stopped_along_with(last, events, needed=["db"], bound=["db"])
            assert found == culprit


@pytest.mark.parametrize(("waited_s", "is_blocked"), [(590, False), (610, True)])
def test_a_service_behind_a_start_that_does_not_end(monkeypatch, waited_s, is_blocked):
    monkeypatch.setattr(dependencies.time, "monotonic", lambda: 5000)
    started = f"InactiveExitTimestampMonotonic={(5000 - waited_s) * 10**6}"
    units = {
        "app": "Job=2 After=network-online.target",
        "network-online.target": "Job=3 After=vpn",
        "vpn": f"Job=4 ActiveState=activating {started}",
    }
    found = enabled_units.waiting(["app"], ServiceManager(FakeSystemd(units).ask))
    assert ("app waits for vpn" in str(list(found))) == is_blocked


@pytest.mark.parametrize(
    ("timer", "disk", "severities"),
    [
        ("LastTriggerUSecMonotonic=0", "", ["warning"]),
        ("LastTriggerUSecMonotonic=5min", "Job=4", ["critical"]),
        ("LastTriggerUSecMonotonic=5min", "ActiveState=active", []),
    ],
)
def test_the_job_of_a_timer_is_a_problem_while_its_disk_is_absent(timer, disk, severities):
    units = {"a.timer": f"Triggers=b.service {timer}", "b.service": "Requires=c.device"}
    manager = ServiceManager(FakeSystemd(units | {"c.device": disk}).ask)
    found = enabled_units.blocked_jobs(["a.timer"], manager)
    assert [problem.severity for problem in found] == severities


@pytest.mark.parametrize(
    ("state", "unit_file", "is_down"),
    [
        ("ActiveState=active", None, False),
        ("", None, True),
        ("", "[Unit]\nConditionFileIsExecutable=/usr/sbin/nginx\n", True),
        ("", "[Unit]\nConditionPathExists=/run/x\n", False),
        ("", "[Service]\nType=oneshot\n", False),
    ],
)
def test_systemd_is_asked_only_about_what_may_be_down(tmp_path, state, unit_file, is_down):
    """With a `unit_file`, the image has enabled the unit."""
    link, release = tmp_path / f"{LINK}.service", tmp_path / "usr/lib/os-release"
    for directory in (
        link.parent,
        tmp_path / "usr/lib/systemd/system",
        tmp_path / "run/systemd/system",
    ):
        directory.mkdir(parents=True)
    link.symlink_to("/nowhere")
    release.touch()
    os.utime(release, (1, 1))
    if unit_file:
        (tmp_path / "usr/lib/systemd/system/app.service").write_text(unit_file)
        os.utime(link, (1, 1), follow_symlinks=False)
    systemd = FakeSystemd({"basic.target": "ActiveState=active", "app.service": state})
    assert system_units.has_down_units(tmp_path, ServiceManager(systemd.ask)) == is_down
    assert systemd.requests == (["list-units", "show"] if is_down else ["list-units"])
