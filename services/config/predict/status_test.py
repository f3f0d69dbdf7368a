import pytest

from services.config import ctl
from services.config.apply.record import Outcome, Report
from services.config.desired import DesiredState, File, Unit, User
from services.config.predict import intent, status
from services.config.predict.testkit import HASH, image

NOW = 1000.0


def state(active, sub="", **more):
    return {"ActiveState": active, "SubState": sub, "Result": "success", **more}


@pytest.mark.parametrize(
    ("shown", "expected"),
    [
        (state("active"), ""),
        (state("inactive"), ""),
        (state("activating", "start"), ""),
        (state("inactive", LoadState="bad-setting"), "has an invalid unit file"),
        (state("failed", Result="exit-code", ExecMainStatus="3"), "has failed (exit status 3)"),
        (state("failed", Result="timeout"), "has failed (timeout)"),
        (
            state("activating", "auto-restart", Result="signal", NRestarts="1"),
            "keeps restarting (signal, 1 restart so far)",
        ),
        (state("activating", "auto-restart", RestartUSec="1h"), ""),
        (state("activating", "start", NRestarts="4"), "keeps restarting (4 restarts so far)"),
        (
            state("active", NRestarts="4", ExecMainStartTimestampMonotonic="999000000"),
            "keeps restarting (4 restarts so far)",
        ),
        (state("active", NRestarts="4", ExecMainStartTimestampMonotonic="1000000"), ""),
    ],
)
def test_the_trouble_of_a_unit(shown, expected):
    assert status.unit_problem(shown, NOW) == expected


def test_no_message_is_printed_twice():
    error = "line 2: error: a b: not a valid hostname"
    missing = "a.service does not exist on this system"
    report = Report("qemu", Outcome.PARTLY_APPLIED, (error,), (error,), (missing,))
    lines = ctl.status_lines(ctl.status_json(report, [f"warning: {missing}"], {}))
    assert lines == ["qemu: partly applied", f"  {error}", f"  warning: {missing}"]


def test_a_failing_unit_is_in_the_first_line():
    shown = ctl.status_json(Report("qemu", Outcome.APPLIED), [], {"a.service": "a.service failed"})
    assert (shown["outcome"], shown["problems"]) == ("applied", ["a.service failed"])
    assert ctl.status_lines(shown)[0] == "qemu: applied, but 1 unit is not working"


def test_the_record_has_names_only_and_the_later_config_decides(tmp_path):
    first = DesiredState(
        first_boot_only=True,
        users=(User("ann", password=HASH),),
        files=(File("/etc/a", b"secret"),),
        units=(Unit("a.service", enabled=True), Unit("b.service", enabled=True)),
    )
    assert intent.save(first, tmp_path) == ()
    assert intent.save(DesiredState(units=(Unit("b.service", masked=True),)), tmp_path) == ()
    stored = (tmp_path / intent.FIRST_BOOT).read_text()
    assert "secret" not in stored and HASH not in stored
    loaded = intent.load(tmp_path)
    assert (loaded.users, loaded.enabled, loaded.stopped) == (
        ("ann",),
        ("a.service",),
        ("b.service",),
    )


def test_a_damaged_record_is_empty_and_an_unwritable_one_is_reported(tmp_path):
    path = tmp_path / intent.FIRST_BOOT
    path.parent.mkdir(parents=True)
    path.write_text('{"users": ["a')
    assert intent.load(tmp_path) == intent.Intent()
    (tmp_path / "run").touch()
    assert "cannot write" in intent.save(DesiredState(), tmp_path)[0]


def test_lockouts_for_the_console(tmp_path):
    assert status.lockouts(image(), tmp_path) == []
    intent.save(DesiredState(units=(Unit("sshd.socket", command="stop"),)), tmp_path)
    assert status.lockouts(image(), tmp_path) == [
        "warning: nobody can log in over SSH: ssh.socket is masked, disabled or stopped"
    ]
