import errno
import json
import shutil

import pytest

from services.config import ctl
from services.config.group_config import boot, file_copies
from services.config.group_config.__main__ import render
from services.config.group_config.testkit import PowerCut
from services.config.provision import Provisioner
from services.config.sources.metadata import Metadata

KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIOMqqnkVzrm0SdG6UOoqKLsabgH5C9okWi0dh2l9GKJl"
UNIT = "[Service]\nExecStart=/bin/web\n[Install]\nWantedBy=multi-user.target\n"
LINK = "/etc/systemd/system/multi-user.target.wants/web.service"


def config(files=(), units=(), **keys):
    entries = [{"path": path, "content": text} for path, text in dict(files).items()]
    return "#cloud-config\n" + json.dumps(
        {"write_files": entries, "coreos": {"units": units}} | keys
    )


def butane(**sections):
    return "variant: flatcar\nversion: 1.0.0\n" + "".join(
        f"{name}: {json.dumps(value)}\n" for name, value in sections.items()
    )


def web(extra="", **fields):
    return {"name": "web.service", "enable": True, "content": extra + UNIT} | fields


def unit_commands(system):
    return [line for line in system.log if line.endswith((".service", ".socket"))]


def reboot(system):
    shutil.rmtree(system.root / "run")
    system.log.clear()
    with system.store.locked():
        boot.restore_files(system.store, system)


def apply_platform(system, text):
    provisioner = Provisioner(system.machine, print, root=system.root)
    provisioner.apply_user_data(Metadata(user_data=text.encode()))
    return provisioner


def test_leaving_the_last_group_restores_the_machine(system):
    system.write("/etc/motd", "own\n")
    before = system.snapshot()
    files = {
        "/etc/motd": "$private_ipv4",
        "/etc/a/b/c": "",
        "/etc/sysctl.d/x.conf": "vm.swappiness=1",
    }
    drop_in = [{"name": "a.conf", "content": "[Unit]"}]
    text = config(files, [web(drop_ins=drop_in)], ssh_authorized_keys=[KEY])
    assert system.apply(text).state == "applied"
    assert system.read("/etc/motd") == "10.0.0.7"
    assert KEY in system.read("/var/lib/strake/keys/cluster/core")
    assert system.store.live.slot(LINK).is_symlink() and "web.service" in system.started
    system.write("/proc/sys/vm/swappiness", "1\n")
    assert system.apply(config(files | {"/etc/motd": "2"}, [web()])).state == "applied"
    assert system.read("/var/lib/strake/keys/cluster/core") is None
    assert "systemctl restart web.service" in system.log

    assert system.apply().state == "applied"
    assert system.snapshot() == before and "web.service" not in system.started
    assert not (system.store.directory / "state.json").exists()


def test_only_what_has_changed_is_touched(system):
    job = {"name": "job.service", "command": "start", "content": "[Service]\nType=oneshot\n"}
    units = [web("[Service]\nEnvironmentFile=/etc/web.env\n"), job]
    system.apply(config({"/etc/web.env": "A=1", "/etc/other": "1"}, units))
    assert unit_commands(system) == ["systemctl start job.service", "systemctl start web.service"]
    inode = system.store.live.slot("/etc/web.env").stat().st_ino
    system.apply(config({"/etc/web.env": "A=1", "/etc/other": "2"}, units))
    assert system.log == [] and system.store.live.slot("/etc/web.env").stat().st_ino == inode
    system.apply(config({"/etc/web.env": "A=2", "/etc/other": "2"}, units))
    assert system.log == ["systemctl restart web.service"]


def test_a_later_group_wins(system):
    first = config({"/etc/a": "1", "/etc/b": "1"}, [web()])
    second = butane(
        storage={"files": [{"path": "/etc/a", "contents": {"inline": "2"}}]},
        systemd={"units": [{"name": "web.service", "mask": True}]},
    )
    assert system.apply(first, second).state == "applied"
    assert (system.read("/etc/a"), system.read("/etc/b")) == ("2", "1")
    assert "web.service" not in system.started
    system.apply(first)
    assert system.read("/etc/a") == "1" and "web.service" in system.started


def test_fleet_settings_add_to_the_platforms(system):
    directory = "/run/systemd/system/fleet.service.d"
    system.write(f"{directory}/20-cloudinit.conf", "platform")
    system.apply(*(config(coreos={"fleet": s}) for s in ({"agent_ttl": "9s"}, {"metadata": "a=b"})))
    assert system.read(f"{directory}/20-cloudinit.conf") == "platform"
    assert system.read(f"{directory}/30-cluster-config.conf").count("FLEET_") == 2
    assert unit_commands(system) == ["systemctl restart fleet.service"]


def test_an_appended_line_is_added_once_and_removed_again(system):
    system.write("/etc/hosts", "own\n")
    for line in ("a\n", "b\n"):
        system.apply(config(write_files=[{"path": "/etc/hosts", "append": True, "content": line}]))
        assert system.read("/etc/hosts") == f"own\n{line}"


def test_a_file_can_become_a_directory_and_move_between_sections(system):
    path = "/etc/systemd/system/web.service.d/a.conf"
    system.apply(config({"/etc/x": "file", path: "[Unit]"}, [web()]))
    drop_in = [{"name": "a.conf", "content": "[Unit]"}]
    assert system.apply(config({"/etc/x/y": "y"}, [web(drop_ins=drop_in)])).state == "applied"
    assert system.read("/etc/x/y") == "y" and system.read(path) == "[Unit]" and system.log == []
    assert system.apply(config({"/etc/x": "file"})).state == "applied"
    assert system.read("/etc/x") == "file"


def test_a_unit_for_another_target_is_not_started_and_loses_its_old_link(system):
    system.apply(config(units=[web()]))
    result = system.apply(config(units=[web(content=UNIT.replace("multi-user", "shutdown"))]))
    assert not system.store.live.slot(LINK).is_symlink() and "web.service" not in system.started
    assert result.notes == ["web.service is not started now: it starts with shutdown.target"]


def test_instances_follow_their_template(system):
    def template(text):
        return [
            web(text, name="web@.service", enable=False),
            {"name": "web@1.service", "enable": True},
        ]

    system.apply(config(units=template("")))
    system.apply(config(units=template("# new\n")))
    assert unit_commands(system) == ["systemctl restart web@1.service"]


BAD = {
    "web.service has failed (exit status 3)": config(units=[web("# fails\n")]),
    "web.service has failed": config({"/etc/new/file": ""}, [web("# fails later\n")]),
    "web.service has ended and was restarted": config(units=[web("# loops\n")]),
    "health check /etc/strake/health.d/x exited": config({"/etc/strake/health.d/x": "exit 1"}),
    "no contact with the cluster": config({"/etc/cut-off": "", "/etc/a": "2"}),
    "fleetd does not answer": config(units=[{"name": "fleet.service", "mask": True}]),
    "runcmd failed": config(users=[{"name": "app", "groups": ["sudo"]}], runcmd=["false"]),
    "fs_setup is refused": config(fs_setup=[{"device": "/dev/vdb"}]),
    "/etc/passwd is not a directory": config({"/etc/passwd/x": ""}),
}


@pytest.mark.parametrize("reason", BAD)
def test_a_bad_config_is_reverted(system, reason):
    system.apply(config({"/etc/a": "1"}, [web()]))
    before, state = system.snapshot(), system.store.state()
    result = system.apply(BAD[reason])
    assert result.state == "failed" and reason in result.detail
    assert (system.snapshot(), system.store.state()) == (before, state)
    assert {"fleet.service", "web.service"} <= system.started.keys()
    assert not system.store.trial.exists()


def test_what_was_failing_before_is_not_blamed(system):
    system.write("/etc/strake/health.d/old", "exit 1")
    system.write("/etc/systemd/system/web.service", "# fails\n")
    system.started["web.service"] = 0
    result = system.apply(config(units=[{"name": "web.service", "command": "start"}]))
    assert result.state == "applied"
    assert [note.startswith("as before") for note in result.notes] == [True, True]


@pytest.mark.parametrize(("crashes", "outcome"), [(1, "applied"), (2, "failed")])
def test_one_crash_of_fleetd_is_not_blamed(system, monkeypatch, crashes, outcome):
    units = system.units

    def crashing(names):
        states = units(names)
        if "fleet.service" in states and system.time:
            states["fleet.service"] |= {"NRestarts": str(crashes)}
            if system.time < 2:
                states["fleet.service"] |= {"ActiveState": "activating", "SubState": "auto-restart"}
        return states

    monkeypatch.setattr(system, "units", crashing)
    assert system.apply(config({"/etc/a": "1"})).state == outcome


def test_a_full_disk_is_not_the_configs_fault(system, monkeypatch):
    monkeypatch.setattr(system.store, "free_bytes", lambda: 0)
    assert system.apply(config({"/etc/a": "1"})).state == "postponed"


def test_no_config_is_judged_while_etcd_is_away(system):
    system.write("/etc/cut-off", "")
    assert system.apply(config({"/etc/a": "1"})).state == "postponed"
    assert system.read("/etc/a") is None


@pytest.mark.parametrize("error", [PowerCut(), OSError(errno.ENOSPC, "No space left on device")])
def test_an_interruption_at_any_copy_leaves_the_old_config(system, monkeypatch, error):
    system.write("/etc/c", "own")
    system.apply(config({"/etc/a": "1", "/etc/c": "1", "/run/r": "1"}))
    reboot(system)
    before, copy, remaining = system.snapshot(), file_copies.copy, [0]

    def failing(source, target):
        remaining[0] -= 1
        if remaining[0] == 0:
            raise error
        copy(source, target)

    monkeypatch.setattr(file_copies, "copy", failing)
    for count in range(1, 100):
        remaining[0] = count
        try:
            result = system.apply(config({"/etc/a": "2", "/etc/b": "2", "/run/r": "2"}))
        except PowerCut:
            reboot(system)
            result = system.store.result()
        if result.state == "applied":
            break
        assert result.serial == system.serial and system.snapshot() == before
    assert count > 8 and system.read("/etc/c") == "own"


def test_an_unconfirmed_unit_does_not_survive_a_reboot(system):
    def cut(argv):
        if "start" in argv:
            raise PowerCut

    system.on_run = cut
    with pytest.raises(PowerCut):
        system.apply(config(units=[web()]))
    system.on_run = lambda _: None
    reboot(system)
    assert not system.store.live.slot(LINK).is_symlink()
    assert "systemctl stop web.service" in system.log
    assert "the machine restarted" in system.store.result().detail


def test_the_platforms_config_writes_beneath_the_clusters(system):
    apply_platform(system, config({"/etc/a": "p1", "/run/a": "p1", "/etc/same": "x"}))
    system.apply(config({"/etc/a": "c", "/run/a": "c", "/etc/same": "x"}))
    reboot(system)
    report = apply_platform(
        system, config({"/etc/a": "p2", "/run/a": "p2", "/etc/same": "y"})
    ).report
    assert [system.read(path) for path in ("/etc/a", "/run/a", "/etc/same")] == ["c", "c", "x"]
    assert "/etc/a is set by the cluster's config, which takes precedence" in report.notes
    system.apply()
    assert [system.read(path) for path in ("/etc/a", "/run/a", "/etc/same")] == ["p2", "p2", "y"]


def test_the_platforms_config_does_not_start_what_the_cluster_has_stopped(system, monkeypatch):
    system.write("/etc/systemd/system/web.service", UNIT)
    system.apply(config(units=[{"name": "web.service", "command": "stop"}]))
    units = [{"name": name, "command": "start"} for name in ("web.service", "fleet.service")]
    provisioner, commands = apply_platform(system, config(units=units)), []
    monkeypatch.setattr(
        "services.config.apply.perform._run", lambda step: commands.append(step.argv)
    )
    provisioner.run_commands()
    assert commands == [("systemctl", "start", "fleet.service")]


def test_scripts_run_when_they_change_and_bootcmd_at_each_boot(system):
    keys = {"bootcmd": ["a"], "runcmd": ["b"], "units": [web(command="start")]}
    result = system.apply(config({"/etc/a": "1"}, **keys))
    assert (system.log[0], system.log[-1]) == ("bootcmd", "runcmd")
    assert "the effects of runcmd cannot be undone" in result.notes
    system.write("/etc/a", "edited by runcmd")
    system.apply(config({"/etc/a": "1", "/etc/b": ""}, **keys))
    assert system.log == []
    reboot(system)
    assert boot.start_units(system.store, system, lambda: None) == []
    assert system.log[-2:] == ["bootcmd", "systemctl start web.service"]
    assert system.read("/etc/a") == "edited by runcmd"


def test_a_new_address_is_applied_at_boot_without_etcd(system):
    system.apply(config({"/etc/a": "$private_ipv4"}))
    system.known_addresses = {"private_ipv4": "10.0.0.8"}
    del system.started["fleet.service"]
    boot.start_units(system.store, system, lambda: None)
    assert system.read("/etc/a") == "10.0.0.8"


def test_accounts_go_back_to_what_they_were(system):
    before = [system.read(f"/etc/{name}") for name in ("passwd", "group")]
    users = [{"name": "app", "groups": ["sudo"]}, {"name": "core", "passwd": "$6$a$b"}]
    assert system.apply(config(users=users, groups=[{"ops": ["core"]}])).state == "applied"
    assert "$6$" not in " ".join(system.log)
    assert "core:$6$a$b:" in system.read("/etc/shadow") and ":app\n" in system.read("/etc/group")
    system.apply(config({"/etc/a": ""}, users=users, groups=[{"ops": ["core"]}]))
    assert system.log == [] and system.read("/etc/sudoers.d/00-app")
    assert system.apply().state == "applied"
    assert [system.read(f"/etc/{name}") for name in ("passwd", "group")] == before
    assert "core:*:" in system.read("/etc/shadow")


def test_a_home_is_not_moved(system):
    result = system.apply(butane(passwd={"users": [{"name": "core", "home_dir": "/var/core"}]}))
    assert "home of the existing user core cannot be changed" in result.detail


def templated(system, text='{{getv "/app/x"}}', dest="/run/app.conf", extra=""):
    resource = f"""[template]
        {extra}
        src = "a.tmpl"
        dest = "{dest}"
        keys = ["/app"]
        check_cmd = "! grep -q bad {{{{.src}}}}"
        reload_cmd = "test ! -e {system.root}/busy && echo >>{system.root}/reloads"
    """
    return config({"/etc/confd/conf.d/a.toml": resource, "/etc/confd/templates/a.tmpl": text})


def set_key(system, value):
    system.keys = {} if value is None else {"/app/x": value}
    render(system.store, system)
    return system.read("/run/app.conf"), len(system.read("/reloads") or "")


def test_a_template_follows_its_key_and_keeps_its_last_good_file(system):
    assert system.apply(templated(system)).state == "applied"
    assert "key does not exist" in system.store.template_problems()[0]
    assert set_key(system, None) == (None, 0)
    assert "line 1: key does not exist: /app/x" in system.store.template_problems()[0]
    assert set_key(system, "$(touch x) {{.}}") == ("$(touch x) {{.}}", 1)
    assert set_key(system, "2") == set_key(system, "2") == ("2", 2)
    assert set_key(system, "bad") == ("2", 2)
    assert "check_cmd exited with status 1" in ctl.cluster_json(system.store)["templates"][0]
    system.write("/etc/cut-off", "")
    reboot(system)
    assert set_key(system, "3") == ("2", 2)
    system.store.live.slot("/etc/cut-off").unlink()
    system.apply()
    assert system.read("/run/app.conf") is None


def test_a_failed_reload_is_repeated(system):
    system.apply(templated(system))
    system.write("/busy", "")
    assert set_key(system, "1") == ("1", 0)
    assert "reload_cmd exited" in system.store.template_problems()[0]
    (system.root / "busy").unlink()
    assert set_key(system, "1") == ("1", 1) and system.store.template_problems() == []


def test_a_new_template_that_fails_its_check_fails_the_config(system):
    system.keys = {"/app/x": "1"}
    system.apply(templated(system))
    result = system.apply(templated(system, "bad"), config(coreos={"fleet": {"agent_ttl": "9s"}}))
    assert "systemctl restart fleet.service" not in system.log
    assert result.state == "failed" and "check_cmd" in result.detail
    assert set_key(system, "1") == ("1", 1)


def test_a_template_names_its_owner(system, monkeypatch):
    owners = []
    monkeypatch.setattr("os.geteuid", lambda: 0)
    monkeypatch.setattr("os.fchown", lambda _, *ids: owners.append(ids))
    monkeypatch.setattr(system.machine, "uid", {"core": 500}.get)
    system.keys = {"/app/x": "1"}
    assert system.apply(templated(system, extra='owner = "core"\ngid = 27')).state == "applied"
    assert (500, 27) in owners
    result = system.apply(templated(system, extra='owner = "nginx"'))
    assert result.state == "failed" and "the user nginx does not exist" in result.detail


def test_a_link_does_not_lead_a_template_into_the_units(system):
    (system.root / "etc/units").symlink_to("systemd/system")
    system.apply(templated(system, dest="/etc/units/a.service"))
    set_key(system, "[Service]")
    assert system.read("/etc/systemd/system/a.service") is None
    assert "could run commands as root" in system.store.template_problems()[0]


def test_status_shows_the_layers_and_the_last_failure(system):
    assert ctl.cluster_json(system.store) == {}
    system.apply(config({"/etc/a": ""}))
    system.apply(config(runcmd=["false"]))
    state = ctl.status_json(ctl.Report(), [], {}) | {"cluster": ctl.cluster_json(system.store)}
    assert ctl.status_lines(state)[1:] == [
        "cluster: g=0 (revision 1)",
        "  the last config failed and was reverted: runcmd failed",
    ]


def test_a_config_that_cuts_off_the_clusters_services_is_reverted(system):
    def block(argv):
        system.blocked["api"] = (
            "the workers cannot reach it" if "web.service" in system.started else ""
        )

    system.blocked, system.on_run = {"api": "", "dns": "broken before", "gone": ""}, block
    result = system.apply(config(units=[web()]))
    assert result.detail == "the config cuts the machine off: the workers cannot reach it"
    assert "web.service" not in system.started
    system.blocked["api"] = ""
    system.on_run = lambda _: system.read("/etc/a") and system.blocked.pop("gone", None)
    assert system.apply(config({"/etc/a": "a"})).state == "applied"


def test_the_result_says_whether_a_config_may_have_changed_fleets_metadata(system):
    def concerns(text):
        return system.apply(text).concerns_metadata

    assert not concerns(config({"/etc/db.env": "role=db"}, runcmd=["true"]))
    assert not concerns(config(coreos={"fleet": {"agent_ttl": "9s"}}))
    assert concerns(config(runcmd=["echo metadata=a=b >>/etc/fleet/fleet.conf"]))
    assert concerns(config(coreos={"fleet": {"metadata": "a=b"}}))
    assert concerns(config())  # It takes the last one back.
    assert not concerns(config())
