"""`updateservicectl` against a real server."""

import json
import shlex
import subprocess
import sys

import httpx
import pytest

from services.update_server.api.testkit import Api, eventually, receiver
from services.update_server.ctl.__main__ import COMMANDS, main
from services.update_server.testkit import running


@pytest.fixture(scope="module")
def admin(tmp_path_factory):
    with (
        running(tmp_path_factory.mktemp("server")) as server,
        httpx.Client(base_url=server.url, timeout=60) as http,
    ):
        yield Api(http, server.token)


@pytest.fixture
def ctl(admin, monkeypatch, capsys, tmp_path):
    """Run a command line. Return its output, or its error if a status is expected."""
    monkeypatch.setenv("UPDATECTL_SERVER", f"{admin.http.base_url}/")
    monkeypatch.setenv("UPDATECTL_KEY", admin.token)
    monkeypatch.chdir(tmp_path)

    def run(line, status=0):
        result = main(shlex.split(line))
        out, err = capsys.readouterr()
        assert result == status, err
        return err if status else json.loads(out) if "--json" in line else out

    return run


def rows(output):
    return [line.split() for line in output.splitlines()[1:]]


def test_the_originals_workflow(ctl, admin, tmp_path):
    (tmp_path / "update.gz").write_bytes(b"payload")
    (tmp_path / "meta.json").write_text('{"metadata_size": "7", "metadata_signature_rsa": "c2ln"}')
    app = "--app-id=a1b2c3d4-0000-4000-8000-00000000000f"
    assert ctl(f"app create {app.upper().replace('APP-ID', 'app-id')} -label Demo").startswith(
        "Id\t"
    )
    assert "Demo\tText" in ctl(f"app update {app} --description Text")
    url = "http://127.0.0.1/1/update.gz"
    new = f"package create {app} --version 1.0.0 --file update.gz --url {url} --meta meta.json"
    assert rows(ctl(new)) == [["1.0.0", url, "7"]]
    (package,) = ctl(f"package list {app} --json")
    assert (package["sha1"], package["metadata_size"]) == ("8H5agVYTxavt3EtoIkekxC2Kld8=", 7)
    ctl(f"channel create {app} --channel main --version 1.0.0 --publish")
    assert rows(ctl(f"channel update {app} --channel main --publish=false")) == [
        ["main", "1.0.0", "false"]
    ]
    group = f"{app} --group-id g"
    ctl(f"group create {group} --channel main --label G --update-count 5 --update-interval 60")
    assert (
        ctl(f"group percent {group} --update-percent 12.5") == "update percent set to 12.500000\n"
    )
    assert rows(ctl(f"group pause {group}"))[0][4:6] == ["true", "12.5"]
    ctl(f"group unpause {group}")
    policy = ctl(f"group update {group} --oem-blacklist 'a, b' --json")["policy"]
    assert (policy["oem_blacklist"], policy["max_per_period"], policy["period"]) == (
        ["a", "b"],
        5,
        60,
    )
    assert ctl(f"rollout create linear {group} --duration 600") == "rollout set\n"
    assert ctl(f"rollout {group} --json")["state"] == "paused"
    for _ in range(2):
        assert ctl(f"rollout activate {group}") == "rollout activated\n"
    assert "linear over 10m0s, in steps of 1m0s" in ctl(f"rollout {group}")
    assert ctl(f"rollout deactivate {group}") == "rollout deactivated\n"
    fake = "-clients-per-app 3 --min-sleep 0 --max-sleep 3 --duration 15 --verbose=false"
    assert ctl(f"instance fake {group} {fake} --json")["machines"] == 3
    assert len(rows(ctl(f"instance list-updates {group} --start 0 --end 0"))) == 3
    assert rows(ctl(f"instance list-app-versions {app} --start 1"))[0][1:] == ["g", "0.0.0", "3"]
    assert ctl(f"group versions {group}").startswith("Version\tTimestamp")
    assert ctl(f"group events {group}").startswith("Version\tType\tResult")
    assert ctl("database init") == "ok\n"
    for line in (f"group delete {group}", f"channel delete {app} --channel main"):
        ctl(line)
    assert url in ctl(f"package delete {app} --version 1.0.0")
    assert "Demo" in ctl(f"app delete {app}") and "Demo" not in ctl("app list")


def test_a_staged_rollout_with_approval(ctl, admin):
    app = admin.new_app("g")
    group = f"--app-id {app} --group-id g"
    ctl(f"group update {group} --require-approval --window 'Thu 23:00/1h30m' --max-zones 2")
    assert "Thu 23:00/1h30m" in ctl(f"group show {group}")
    policy = ctl(f"group update {group} --window none --max-zones none --json")["policy"]
    assert (policy["windows"], policy["max_zones"], policy["require_approval"]) == ([], None, True)
    plan = "--stages '1%:10m, 100' --soak 2h --stop-after-failures 1"
    stages = ctl(f"rollout start {group} --version 2.0.0 {plan} --json")["plan"]["stages"]
    assert [(stage["percent"], stage["soak"]) for stage in stages] == [(1, 600), (100, 7200)]
    ctl(f"rollout approve {group}", 1)
    key = ctl(f"token create second --role operator:{app}/g --expires-in 7d").strip()
    assert "belongs to second" in ctl(f"--user admin --key {key} rollout approve {group}", 1)
    assert "running" in ctl(f"--user second --key {key} rollout approve {group}")
    assert ctl(f"rollout advance {group} --json")["percent"] == 100
    admin.fail(app, "g", "m", 9, "no route")
    assert "download failed" in ctl(f"rollout show {group}")
    assert ctl(f"rollout reset {group} --retry --json")["state"] == "running"
    for action, state in (("pause", "paused"), ("resume", "running"), ("cancel", "cancelled")):
        assert ctl(f"rollout {action} {group} --json")["state"] == state
    assert rows(ctl(f"rollout list --app-id {app}"))[0][2:4] == ["2.0.0", "cancelled"]
    assert rows(ctl("audit list --actor second"))[0][2] == "rollout.approved"


def test_plan_flags_change_only_their_part_of_the_groups_plan(ctl, admin):
    group = f"--app-id {admin.new_app('g')} --group-id g"
    ctl(f"group update {group} --stages 1,100 --stop-after-failures 2")
    ctl(f"group update {group} --soak 5m")
    plan = ctl(f"rollout start {group} --downgrade --json")["plan"]
    assert [(stage["percent"], stage["soak"]) for stage in plan["stages"]] == [(1, 300), (100, 300)]
    assert (plan["stop_after_failures"], plan["downgrade"]) == (2, True)
    assert ctl(f"group update {group} --no-plan --json")["policy"]["plan"] is None


def test_machines_by_alias_and_their_text(ctl, admin, tmp_path):
    app = admin.new_app("g")
    admin.offer(app, "g", "a/b", alias="web", oem="\u202e=x")
    assert "ordered 2.0.0" in ctl(f"instance order web --app-id {app} --version 2.0.0")
    assert ctl(f"instance cancel-order a/b --app-id {app} --json")["ordered_version"] is None
    assert ctl(f"instance set web --app-id {app} --interval 1m --zone z --json")["interval"] == 60
    shown = ctl(f"instance show web --app-id {app}")
    assert "order-cancelled" in shown and "\u202e" not in shown
    ctl(f"instance export --app-id {app} --output machines.csv")
    assert "a/b,web," in (tmp_path / "machines.csv").read_text()
    admin.offer(app, "g", "other", alias="web")
    assert "2 machines" in ctl(f"instance delete web --app-id {app}", 1)
    ctl(f"instance delete other --app-id {app}")
    assert len(ctl(f"instance list --app-id {app} --search WEB --json")) == 1


@pytest.mark.parametrize(
    ("interval", "seconds", "warning"),
    [
        ("4h", 14400, "still checks about every 45 minutes"),
        ("1s", 1, "at most every 5 seconds"),
        ("45m", 2700, ""),
        ("5s", 5, ""),
    ],
)
def test_an_interval_that_the_agent_does_not_follow_is_kept_and_named(
    ctl, admin, capsys, interval, seconds, warning
):
    app = admin.new_app("g")
    admin.offer(app, "g", "m")
    channel = ctl(f"group show --app-id {app} --group-id g --json")["channel"]
    for line in (
        f"group create --group-id new --channel {channel} --paused --interval {interval}",
        f"group update --group-id g --interval {interval}",
        "group show --group-id g",
        f"instance set m --interval {interval}",
        "instance show m",
    ):
        assert main(shlex.split(f"{line} --app-id {app} --json")) == 0
        out, err = capsys.readouterr()
        record = json.loads(out)
        assert record.get("policy", record)["interval"] == seconds
        assert warning in record["interval_warning"]
        assert err == (f"note: {record['interval_warning']}\n" if warning else "")


def test_users_locks_and_webhooks(ctl, admin):
    key = ctl("admin-user create deputy").strip()
    assert rows(ctl(f"whoami --key {key}")) == [["deputy", "admin"]]
    assert "deputy\n" in ctl("admin-user list")
    assert ctl("admin-user delete deputy") == "User deputy deleted\n"
    assert "UPDATECTL_KEY" in ctl(f"whoami --key {key}", 1)
    ctl("lock set-slots 2")
    body = {"client_params": {"id": "x/y", "group": "default"}}
    admin.http.post("/v1/pre-reboot", json=body, headers={"fleet-lock-protocol": "true"})
    assert rows(ctl("lock list"))[0][:4] == ["default", "2", "0", "x/y"]
    ctl("lock release x/y")
    assert "holds no slot" in ctl("lock release x/y", 1)
    ctl("lock delete")
    with receiver() as hook:
        hook.statuses = [500]
        name = ctl(f"webhook create --url {hook.url} --actions rollout.stopped --json")["id"]
        assert "HTTP status 500" in ctl(f"webhook test {name}", 1)
        ctl(f"webhook test {name}")
    ctl(f"webhook delete {name}")
    assert rows(ctl("webhook list")) == []


def test_packages_are_downloaded_verified_and_created_again(ctl, admin, tmp_path):
    app = admin("POST", "apps", {})["id"]
    with receiver() as web:
        for version, content in (("1.9.0", b"old"), ("1.10.0", b"new")):
            (tmp_path / "f").write_bytes(content)
            ctl(f"package create --app-id {app} --version {version} --file f --url {web.url}/f.gz")
        web.payload = b"new"
        assert "1 of 2 packages failed" in ctl(f"package download --app-id {app} --dir out", 1)
        ctl(f"package download --app-id {app} --dir out --min-version 1.9.1")
    names = sorted(file.name for file in (tmp_path / "out").iterdir())
    assert names == [f"{app}_1.10.0_f.gz", f"{app}_1.10.0_info.json"]
    assert "exists already" in ctl("package create bulk --dir out", 1)
    ctl(f"package delete --app-id {app} --version 1.10.0")
    created = ctl("package create bulk --dir out --base-url http://127.0.0.1/m/")
    assert rows(created) == [["1.10.0", f"http://127.0.0.1/m/{names[0]}", "3"]]


def test_watch_runs_the_program_and_reports_the_result(admin, tmp_path):
    app = admin.new_app("g")
    admin("POST", f"apps/{app}/groups/g/rollouts", {"version": "2.0.0"})
    script = f'echo "$UPDATE_SERVICE_VERSION $UPDATE_SERVICE_URL" >> {tmp_path}/seen'
    command = [
        sys.executable,
        "-m",
        "services.update_server.ctl",
        f"--server={admin.http.base_url}",
    ]
    command += ["watch", "--app-id", app, "--group-id", "g", "sh", "-c", script]
    with subprocess.Popen(command, env={"PYTHONPATH": ":".join(sys.path)}) as process:
        try:
            eventually(lambda: admin.items("machines", app_id=app, state="complete"))
        finally:
            process.kill()
    assert (tmp_path / "seen").read_text() == "2.0.0 http://127.0.0.1/2.0.0/update.gz\n"


@pytest.mark.parametrize(
    ("line", "status", "expected"),
    [
        ("", 2, "COMMANDS"),
        ("grup list", 3, 'unknown subcommand: "grup"'),
        ("rollout crate", 3, '"rollout crate"'),
        ("group pause", 2, "requires --group-id"),
        ("group list --grup x", 2, "not defined: -grup"),
        ("group update --group-id g", 2, "nothing to change"),
        ("group update --group-id g --follow false", 2, "--FLAG=false"),
        ("group percent --group-id g --update-percent 101", 2, "0 to 100"),
        ("group create --group-id g --channel c --soak 1h", 2, "--soak requires --stages"),
        ("rollout start --group-id g --duration soon", 2, "such as 90s"),
        ("instance fake", 2, "--group-id"),
        ("upstream create --url x", 2, "upstream is not supported"),
        ("package upload bulk --dir x", 2, "package upload is not supported"),
        ("database backup file", 2, "pg_dump"),
        ("--server localhost:8000 app list", 2, "not a URL"),
        ("app delete --app-id absent", 1, "no application absent"),
        ("package create --version 1 --url u --file absent", 1, "cannot read absent"),
    ],
)
def test_errors(ctl, line, status, expected):
    assert expected in ctl(line, status)


def test_every_command_has_help(ctl):
    assert ctl("--version") == "updateservicectl version 2.1.0\n"
    for name, command in COMMANDS.items():
        if not command.summary.startswith("Not supported"):
            assert f"updateservicectl {name}" in ctl(f"help {name}")


def test_a_stall_names_its_machine_in_the_output_the_metrics_and_the_webhook(ctl, admin):
    app = admin.new_app("g")
    group = f"--app-id {app} --group-id g"
    with receiver() as hook:
        name = ctl(f"webhook create --url {hook.url} --actions rollout.stalled --json")["id"]
        ctl(f"rollout start {group} --version 2.0.0 --stop-after-failures 1")
        assert admin.offer(app, "g", "full") == "2.0.0"
        admin.fail(app, "g", "full", 1001, "no space")
        assert "no space" in str(eventually(lambda: hook.posts))
        admin("DELETE", f"webhooks/{name}")
    shown = ctl(f"rollout show {group}")
    assert "on hold: 1 of 1 update failed" in shown
    assert "its update failed: no space" in shown
    assert "Time left" not in shown
    metrics = admin.http.get("/metrics", headers={"Authorization": f"Bearer {admin.token}"}).text
    labels = f'app="{app}",group="g",version="2.0.0"'
    assert f"_rollout_stalled{{{labels}}} 1\n" in metrics
    assert f'_rollout_stalled_machine{{{labels},machine="full"' in metrics


def test_a_hint_names_only_the_machines_that_are_in_trouble(ctl, admin):
    app = admin.new_app("g")
    group = f"--app-id {app} --group-id g"
    ctl(f"rollout start {group} --version 2.0.0 --stop-after-failures 1 --stages 100")
    assert admin.offer(app, "g", "healthy") == "2.0.0"
    assert "look at" not in ctl(f"rollout show {group}")
    admin.fail(app, "g", "full", 1001, "no space")
    eventually(lambda: "on hold" in ctl(f"rollout show {group}"))
    assert "look at full with" in ctl(f"rollout show {group}")


def test_a_slot_is_released_by_its_holders_alias_in_whichever_lock_group(ctl, admin):
    app = admin.new_app("g")
    for machine, lock in (("first", "left"), ("second", "right")):
        admin.offer(app, "g", machine, alias="twin")
        body = {"client_params": {"id": machine, "group": lock}}
        admin.http.post("/v1/pre-reboot", json=body, headers={"fleet-lock-protocol": "true"})
    assert "holders of 2 slots" in ctl("lock release twin", 1)
    assert "no slot in the lock group right" in ctl("lock release first --lock right", 1)
    assert ctl("lock release first --json")["name"] == "left"
    assert ctl("lock release twin --json")["name"] == "right"
    for lock in ("left", "right"):
        ctl(f"lock delete --lock {lock}")


def test_the_expiry_of_a_lock_stays_until_it_is_removed(ctl):
    command = "lock set-slots --lock expiring --json"
    assert ctl(f"{command} 1 --expire-after 2h")["expire_after"] == 7200
    assert ctl(f"{command} 2")["expire_after"] == 7200
    assert ctl(f"{command} 2 --expire-after none")["expire_after"] is None
    ctl("lock delete --lock expiring")
