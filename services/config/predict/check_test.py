import json
import random
import time

import pytest

from services.config import ctl
from services.config.apply.perform import perform
from services.config.apply.plan import plan
from services.config.desired import Context, DesiredState, Directory, File, Level, Link
from services.config.machine import LocalMachine
from services.config.predict.execute import execute
from services.config.predict.simulation import Simulation
from services.config.predict.testkit import (
    HASH,
    INSTALL,
    KEY,
    SERVICE,
    RandomConfig,
    butane,
    check,
    cloud,
    file,
    messages,
    unit,
)


def user(name, **more):
    return {"name": name, "ssh_authorized_keys": [KEY], **more}


def link(path, target, **more):
    return {"path": path, "target": target, **more}


REJECTED = {
    'the user "Ana Example": invalid user name': butane(users=[user("Ana Example")]),
    'the user " ann": invalid user name': butane(users=[user(" ann")]),
    'the user "123"': butane(users=[user("123")]),
    "at most 32 characters": butane(groups=[{"name": "g" * 33}]),
    'the group "a b"': butane(users=[user("ann", groups=["a b"])]),
    'the group "4242" does not exist': butane(users=[user("ann", groups=["4242"])]),
    "the UID 1000 already belongs to core": butane(users=[user("ann", uid=1000)]),
    "the UID 1001 already belongs to ann": butane(users=[user("ann"), user("bob", uid=1001)]),
    "the GID 27 already belongs to sudo": butane(groups=[{"name": "dev", "gid": 27}]),
    "primary group of core": butane(groups=[{"name": "core", "should_exist": False}]),
    "(gecos) contains a colon": butane(users=[user("ann", gecos="a:b")]),
    "the shell bash is not an absolute path": butane(users=[user("ann", shell="bash")]),
    "/data/ann cannot be created": butane(users=[user("ann", home_dir="/data/ann")]),
    "user app does not exist": butane(files=[file("/etc/app.conf", user={"name": "app"})]),
    'did you mean "docker"': butane(directories=[{"path": "/etc/a", "group": {"name": "dokcer"}}]),
    "/etc/ssh is a directory": butane(files=[file("/etc/ssh", overwrite=True)]),
    "/etc/hosts is not a directory": butane(files=[file("/etc/hosts/a")]),
    "/etc/hosts exists and `overwrite` is not set": butane(files=[file("/etc/hosts")]),
    "/home/core/.bashrc exists": butane(files=[file("/home/core/.bashrc")]),
    "/etc/os-release/a is on the read-only system": butane(links=[link("/etc/os-release/a", "b")]),
    "another file system": butane(links=[link("/opt/cat", "/usr/bin/cat", hard=True)]),
    "hard link does not exist": butane(links=[link("/etc/a", "/etc/b", hard=True)]),
}


@pytest.mark.parametrize("expected", REJECTED)
def test_what_a_machine_rejects_is_an_error(expected):
    result = check(REJECTED[expected])
    assert any(f.level is Level.ERROR and expected in f.text for f in result.findings), result
    assert result.exit_status == 1 and not result.as_json()["valid"]
    assert result.lines()[-1].startswith("rejected: ")


@pytest.mark.parametrize("config", [butane(users=[user("a\0b")]), butane(files=[file("/etc/a\0")])])
def test_a_nul_is_an_error_and_is_not_printed(config):
    assert check(config).exit_status == 1 and "\0" not in messages(config)


PARTLY_APPLIED = {
    "user app does not exist": cloud(write_files=[{"path": "/etc/a", "owner": "app"}]),
    "its source /etc/nothing does not exist": cloud(
        write_files=[{"path": "/etc/a", "source": {"uri": "file:///etc/nothing"}}]
    ),
    "visudo rejects": cloud(users=[user("ann", sudo="ALL=(ALL) NOPASSWD ALL")]),
    "WantedBy=multi-user is not a unit name": butane(
        units=[unit("a.service", f"{SERVICE}[Install]\nWantedBy=multi-user\n")]
    ),
    "it is an alias: enable dbus-broker.service": butane(
        units=[{"name": "dbus.service", "enabled": True}]
    ),
    "it is a template": cloud(
        coreos={"units": [{"name": "a@.service", "content": SERVICE, "command": "start"}]}
    ),
}


@pytest.mark.parametrize("expected", PARTLY_APPLIED)
def test_a_failing_step_of_a_config_that_is_still_applied(expected):
    result = check(PARTLY_APPLIED[expected])
    assert any(f.level is Level.ERROR and expected in f.text for f in result.findings), result
    assert result.exit_status == 1 and result.as_json()["valid"]


@pytest.mark.parametrize(
    "command",
    [
        "useradd -r app",
        "id app || /usr/sbin/useradd app -G docker",
        "useradd -c 'An application' -mg users app",
        ["useradd", "-m", "app"],
        ["sh", "-c", "useradd app"],
    ],
)
def test_bootcmd_can_create_an_owner(command):
    assert not messages(cloud(bootcmd=[command], write_files=[{"path": "/etc/a", "owner": "app"}]))


@pytest.mark.parametrize(
    ("groups", "level", "ending"),
    [
        (["sudo"], Level.WARNING, "add systemd-journal, docker, fleet to the list"),
        (["docker"], Level.WARNING, "add systemd-journal, fleet to the list"),
        (["docker", "fleet", "systemd-journal"], Level.INFO, "leaves adm, sudo, wheel"),
    ],
)
def test_the_rights_that_core_loses_with_its_groups_are_named(groups, level, ending):
    (finding,) = check(butane(users=[user("core", groups=groups)])).findings
    assert finding.level is level and finding.text.endswith(ending)


def test_a_finding_has_the_line_of_its_entry():
    text = f"""variant: fcos
version: 1.5.0
# zed is new
passwd:
  users:
    - name: zed
      ssh_authorized_keys: [{KEY}]
      shell: /bin/zsh
    - name: Ana Example
"""
    assert [(f.line, f.level) for f in check(text).findings] == [(8, "warning"), (9, "error")]


@pytest.mark.parametrize("text", ["", "\n \n", "#cloud-config\n", butane()])
def test_a_config_without_effect_gets_a_warning(text):
    assert [finding.level for finding in check(text).findings] == [Level.WARNING]


@pytest.mark.parametrize(
    ("text", "summary"),
    [
        (
            butane(directories=[{"path": "/etc/a"}], units=[unit("a.service", SERVICE)]),
            "applied on the first boot: 1 directory, 1 unit",
        ),
        (
            butane(directories=[{"path": "/etc/a"}, {"path": "/etc/b"}], groups=[{"name": "g"}]),
            "applied on the first boot: 1 group, 2 directories",
        ),
        (
            cloud(
                manage_etc_hosts="localhost",
                ssh_authorized_keys=[KEY],
                users=[user("core")],
                runcmd=["true"],
                coreos={"update": {"reboot-strategy": "off"}, "oem": {"id": "x"}},
            ),
            "applied on every boot: 1 user, update settings, runcmd",
        ),
    ],
)
def test_the_summary_counts_only_what_the_config_lists(text, summary):
    assert check(text).summary == summary


def test_json_shows_the_config_without_secrets():
    remote = {
        "source": "https://ann:secret1@example.org/a?token=secret2",
        "http_headers": [{"name": "Authorization", "value": "secret3"}],
    }
    result = check(
        butane(
            users=[user("ann", password_hash=HASH)],
            files=[file("/etc/a", "secret4", mode=0o600), {"path": "/etc/b", "contents": remote}],
            units=[unit("a.service", f"{SERVICE}Environment=A=secret5\n")],
        )
    )
    output = result.as_json()
    assert (output["valid"], output["findings"]) == (True, [])
    assert output["config"]["users"][0]["has_password"]
    assert [(f["path"], f["mode"]) for f in output["config"]["files"]] == [
        ("/etc/a", "0600"),
        ("/etc/b", None),
    ]
    assert "secret" not in json.dumps(output) and HASH not in json.dumps(output)
    shown = json.dumps(result.as_json(contents=True))
    assert [n for n in range(1, 6) if f"secret{n}" in shown] == [4, 5] and HASH not in shown


def test_on_a_machine_its_own_files_count_and_do_not_change(tmp_path):
    (tmp_path / "etc").mkdir()
    (tmp_path / "etc/passwd").write_text("app:x:7:7::/:/bin/sh\n")
    (tmp_path / "etc/b").write_text("mine")
    text = butane(files=[file("/etc/a", user={"name": "app"}), file("/etc/b")])
    findings = ctl.check(text.encode(), LocalMachine(tmp_path), Context()).findings
    errors = [finding.text for finding in findings if finding.level is Level.ERROR]
    assert errors == ["/etc/b exists and `overwrite` is not set"]
    assert sorted(path.name for path in (tmp_path / "etc").iterdir()) == ["b", "passwd"]


def test_the_time_is_linear_in_the_size_of_a_config():
    config = {
        "ignition": {"version": "3.4.0"},
        "storage": {"files": [{"path": f"/etc/cron.d/{n}"} for n in range(1000)]},
        "passwd": {"users": [{"name": f"u{n}", "sshAuthorizedKeys": [KEY]} for n in range(100)]},
        "systemd": {
            "units": [
                {"name": f"u{n}.service", "enabled": True, "contents": SERVICE + INSTALL}
                for n in range(400)
            ]
        },
    }
    started = time.process_time()
    assert check(json.dumps(config)).exit_status == 0
    assert time.process_time() - started < 15


@pytest.mark.costly
def test_random_configs_have_an_error_if_they_are_rejected():
    results = [check(RandomConfig(seed).text()) for seed in range(100)]
    for result in results:
        assert result.summary or any(f.level is Level.ERROR for f in result.findings)
        json.dumps(result.as_json(contents=True))
    assert 20 < sum(result.exit_status == 0 for result in results) < 90


def _kinds(machine, paths):
    return [node and node.kind for node in map(machine.node, paths)]


def _random_state(rng):
    def path():
        return "/var/" + "/".join(rng.choices("abc", k=rng.randint(1, 3)))

    def some(make):
        return tuple(make() for _ in range(rng.randint(0, 3)))

    def any_link():
        if rng.random() < 0.3:
            return Link(path(), path(), hard=True, overwrite=True)
        return Link(path(), rng.choice(["a", "b/c", "c", "."]), overwrite=rng.random() < 0.5)

    return DesiredState(
        directories=some(lambda: Directory(path(), 0o750, overwrite=rng.random() < 0.5)),
        files=some(lambda: File(path(), rng.randbytes(2), 0o640, overwrite=rng.random() < 0.5)),
        links=some(any_link),
    )


@pytest.mark.parametrize("seed", range(100))
def test_the_simulation_changes_files_as_the_applier_does(tmp_path, seed):
    rng = random.Random(seed)
    (tmp_path / "var").mkdir()
    machine = LocalMachine(tmp_path)
    for _ in range(2):
        state, simulation = _random_state(rng), Simulation(machine)
        steps = plan(state, simulation).steps
        predicted = list(execute(steps, simulation))
        paths = [item.path for item in (*state.directories, *state.files, *state.links)]
        expected = _kinds(simulation, paths)
        assert len(perform(steps, atomic=False, root=tmp_path)) == len(predicted)
        assert _kinds(Simulation(machine), paths) == expected
