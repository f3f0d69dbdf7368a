"""tests/machine/health_test.py has the same check against the real systemd."""

import os

import pytest

from services.health import blocked_units, report

NOW_S = 5000
DEFAULTS = {
    "LoadState": "loaded",
    "ActiveState": "inactive",
    "Job": "",
    "Type": "simple",
    "RemainAfterExit": "no",
    "Result": "success",
    "ConditionResult": "no",
    "ConditionTimestampMonotonic": "0",
    "InactiveExitTimestampMonotonic": "0",
}
LINK = "etc/systemd/system/multi-user.target.wants/app.service"
FAILED_DB = {"app.service": "Requires=db.service", "db.service": "ActiveState=failed"}


@pytest.fixture
def root(tmp_path):
    for path in (LINK, "usr/lib/os-release", "run/systemd/system/x", "run/systemd/units/x"):
        (tmp_path / path).parent.mkdir(parents=True)
        (tmp_path / path).touch()
    os.utime(tmp_path / "usr/lib/os-release", (1, 1))
    return tmp_path


@pytest.fixture
def set_units(monkeypatch):
    def set_units(units):
        described = {"multi-user.target": "ActiveState=active"} | units

        def show(names, *_):
            return {
                name: DEFAULTS | dict(word.split("=") for word in described[name].split())
                for name in names
            }

        monkeypatch.setattr(blocked_units.systemctl, "show", show)
        monkeypatch.setattr(blocked_units.time, "monotonic", lambda: NOW_S)

    return set_units


def messages(root):
    return [problem.message for problem in blocked_units.collect(root)]


@pytest.mark.parametrize(
    ("relation", "name", "state", "reason"),
    [
        ("Requires", "db.service", "ActiveState=failed", "has failed"),
        ("Requires", "db.service", "LoadState=not-found", "does not exist"),
        ("BindsTo", "db.service", "LoadState=masked", "is masked"),
        ("Requires", "db.service", "LoadState=bad-setting", "is invalid"),
        ("Requisite", "db.service", "", "is not active"),
        ("BindsTo", "dev-vdb.device", "", "is not attached"),
    ],
)
def test_the_obstacle_is_named(root, set_units, relation, name, state, reason):
    expected = [f"the unit app.service is enabled, but needs {name}, which {reason}"]
    set_units({"app.service": f"{relation}={name}", name: state})
    assert messages(root) == expected
    set_units({"app.service": "Requires=a.mount", "a.mount": f"{relation}={name}", name: state})
    assert messages(root) == expected


def test_a_oneshot_service_that_should_have_stayed_active(root, set_units):
    stopped = "Type=oneshot RemainAfterExit=yes InactiveExitTimestampMonotonic=9"
    set_units(FAILED_DB | {"app.service": f"Requires=db.service {stopped}"})
    assert len(messages(root)) == 1


def test_a_name_that_systemctl_quotes(root, set_units):
    set_units({"app.service": r'Requires="a\\x2db.mount"', r"a\x2db.mount": "ActiveState=failed"})
    assert r"needs a\x2db.mount," in messages(root)[0]


@pytest.mark.parametrize(
    "units",
    [
        {"db.service": ""},
        {"db.service": "Requires=app.service"},
        {"db.service": "ActiveState=failed Job=7"},
        {"multi-user.target": ""},
        {"app.service": "Requires=db.service LoadState=masked"},
        {"app.service": "Requires=db.service ConditionTimestampMonotonic=9"},
        {"app.service": "Requires=db.service Result=exec-condition"},
        {"app.service": "Requires=db.service Type=oneshot InactiveExitTimestampMonotonic=9"},
    ],
)
def test_a_service_that_is_not_blocked(root, set_units, units):
    set_units(FAILED_DB | units)
    assert messages(root) == []


@pytest.mark.parametrize(("waited_s", "is_blocked"), [(590, False), (610, True)])
def test_a_service_behind_a_start_that_does_not_end(root, set_units, waited_s, is_blocked):
    started = f"InactiveExitTimestampMonotonic={(NOW_S - waited_s) * 10**6}"
    set_units(
        {
            "multi-user.target": "Job=1",
            "app.service": "Job=2 After=network-online.target",
            "network-online.target": "Job=3 After=vpn.service",
            "vpn.service": f"Job=4 ActiveState=activating {started}",
        }
    )
    assert ("app.service waits for vpn.service" in "".join(messages(root))) == is_blocked


def test_systemd_is_not_asked_about_running_services_or_those_of_the_image(root, set_units):
    set_units({})
    invocation = root / "run/systemd/units/invocation:app.service"
    invocation.symlink_to("0123")
    assert messages(root) == []
    invocation.unlink()
    os.utime(root / LINK, (1, 1))
    assert messages(root) == []


def test_the_list_has_it_once(root, set_units, monkeypatch):
    set_units(FAILED_DB)
    monkeypatch.setattr(report.system, "units", lambda _: [])
    monkeypatch.setattr(report.clock, "implausible", lambda *_: [])
    assert [problem.subject for problem in report.collect(list, root)] == ["app.service"]
    (root / "run/motd.d").mkdir()
    (root / "run/motd.d/60-units").write_text("Not started: app.service needs db.service\n")
    assert [problem.subject for problem in report.collect(list, root)] == ["60-units"]
