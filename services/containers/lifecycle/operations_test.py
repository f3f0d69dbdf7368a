"""The life of containers, through the command line."""

import errno
import json
import threading

import pytest

from services.containers.api.messages import Request
from services.containers.api.routes import handle
from services.containers.lifecycle import operations, store
from services.lib import files

WEB = "install web:1 web -p 80:8080 --start"


def test_an_unchanged_install_restarts_nothing(host):
    assert host.gear(WEB, "A=1") == "Container web is running, with ports 80:8080\n"
    before = host.snapshot()
    assert "is unchanged" in host.gear(WEB, "A=1")
    assert "is unchanged" in host.gear("install web:1 web -p 80:8080")
    assert (host.snapshot(), host.events) == (before, ["start web"])


def test_only_started_containers_come_back_after_a_reboot(host):
    host.gear("install web:1 a b --start")
    host.gear("install web:1 c d")
    host.gear("install web:1 e f -p 80 --socket-activated --start")
    host.gear("stop b f")
    host.gear("start c")
    host.reboot()
    assert host.active == {"ctr-a.service", "ctr-c.service", "ctr-e.socket"}
    assert host.gear("list-units -q").split() == ["a", "c", "e"]
    assert host.gear("list-units -aq").split() == list("abcdef")


def test_a_moved_tag_is_a_change_and_can_be_rolled_back(host):
    host.gear(WEB, "A=1")
    host.images["web:1"] = host.images["web:2"]
    host.gear("restart web")
    assert host.image_of("web") == "web:1"
    host.gear(WEB, "A=2")
    assert host.running["web"] == ("web:2", "A=2\n")
    assert len(host.pinned) == 2
    host.gear("rollback web")
    assert host.running["web"] == ("web:1", "A=1\n")
    host.gear("rollback web")
    assert host.running["web"] == ("web:2", "A=2\n")


def test_an_image_id_selects_the_image_and_keeps_the_name(host):
    body = {"image": "web:1", "ImageId": host.images["web:2"], "started": True}
    answer = handle(Request("PUT", "/container/web", body=json.dumps(body).encode()))
    assert (answer.data["Image"], host.image_of("web")) == ("web:1", "web:2")


@pytest.mark.parametrize("flags", ["", "--socket-activated"])
@pytest.mark.parametrize(
    ("image", "reason"),
    [
        ("crash", "it exited"),
        ("deaf --health-timeout 1", "after 1 s, it does not listen on port 80"),
        ("sick --health-timeout 1 --health-cmd x", "after 1 s, its health command fails"),
    ],
)
@pytest.mark.usefixtures("_quick_clock")
def test_an_unhealthy_replacement_without_data_is_undone(host, image, reason, flags):
    host.gear(WEB, "A=1")
    before = host.snapshot()
    error = host.gear(f"install {image} web -p 80:9090 {flags} A=2", status=1)
    assert error == f"error: web keeps its previous version: {reason}"
    assert host.snapshot() == before


@pytest.mark.usefixtures("_quick_clock")
def test_a_slow_container_with_data_keeps_running_until_it_is_rolled_back(host):
    host.gear(f"{WEB} -v /data")
    error = host.gear("install sick web -v /data --health-cmd x", status=1)
    assert "keeps running: after 60 s" in error and "gear rollback web" in host.stderr
    host.reboot()
    assert host.image_of("web") == "sick"
    host.gear("rollback web")
    assert host.image_of("web") == "web:1"


@pytest.mark.usefixtures("_quick_clock")
def test_the_start_period_of_an_image_counts(host):
    check = {"Test": ["CMD", "x"], "StartPeriod": 180 * 10**9, "Retries": 1}
    host.configs["sick"] = host.configs[host.images["sick"]] = {"Healthcheck": check}
    assert "after 240 s" in host.gear("install sick web --start", status=1)


def test_a_start_does_not_mistake_a_waiting_unit_for_a_running_one(host):
    host.gear(WEB)
    host.running["web"] = ("crash", "")
    host.gear("start web")
    assert host.image_of("web") == "web:1"


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("install nope x", "the image nope is not on this host and cannot be pulled"),
        ("install crash x --start -v /data A=1", "x was not installed: it exited"),
        ("install web:1 x -p 80:8080", "port 8080 is taken by the container web"),
        ("install web:1 x -p 80:22", "port 22 is taken by another program"),
        ("install web:1 x y -p 80:81", "cannot share port 81"),
        ("install web:1 x y%n", "not a valid"),
        ("install web:1 x --slice huge", "there is no slice huge"),
        ("install web:1 x -v /missing:/data", "/missing does not exist"),
        ("install web:1 x --env-id typo", "there is no environment typo"),
        ("install web:1 x --env-file /missing", "cannot be read"),
        ("install web:1 x --socket-activated", "needs a port"),
        ("rollback web", "web has no previous version"),
        *((f"{verb} x", "there is no container x") for verb in ("start", "stop", "status", "logs")),
    ],
)
def test_bad_input_changes_nothing(host, line, message):
    host.gear(WEB)
    host.busy_ports.add(22)
    before = host.snapshot()
    assert message in host.gear(line, status=1)
    assert host.snapshot() == before


def test_a_foreign_unit_is_neither_replaced_nor_deleted(host):
    path = host.root / "etc/containers/systemd/ctr-web.container"
    path.parent.mkdir(parents=True)
    path.write_text("[Container]\n")
    assert "is not gear's" in host.gear(WEB, status=1)
    host.gear("delete web")
    assert path.exists()


@pytest.mark.parametrize("writes", range(4))
def test_a_disk_that_fills_up_changes_nothing(host, monkeypatch, writes):
    host.gear(WEB, "A=1")
    before, write, room = host.snapshot(), files.write, iter(range(writes))

    def limited(path, data, mode):
        if next(room, None) is None:
            raise OSError(errno.ENOSPC, "No space left on device")
        write(path, data, mode=mode)

    monkeypatch.setattr(files, "write", limited)
    assert "No space left" in host.gear("install web:2 web -p 80:8080 A=2", status=1)
    assert host.snapshot() == before
    assert "will start at the next boot" in host.gear("stop web", status=1)
    assert not host.running
    host.gear("delete web")
    assert not host.snapshot()[0]


def test_ctrl_c_undoes_the_change(host):
    host.gear(WEB)
    before = host.snapshot()

    def interrupt(unit):
        host.before_start = lambda unit: None
        raise KeyboardInterrupt

    host.before_start = interrupt
    host.gear("install web:2 web -p 80:8080", status=130)
    assert host.snapshot() == before


@pytest.mark.parametrize(("flags", "image"), [("-v /data", "sick"), ("", "web:1")])
@pytest.mark.usefixtures("_ctrl_c_while_waiting")
def test_ctrl_c_leaves_a_slow_container_running_if_it_has_data(host, flags, image):
    host.gear(f"{WEB} {flags}")
    host.gear(f"install sick web {flags} --health-cmd x", status=130)
    assert ("to go back: gear rollback web" in host.stderr) == bool(flags)
    assert host.image_of("web") == image
    host.reboot()
    assert host.image_of("web") == image


def test_concurrent_installs_get_different_ports_and_users(host):
    body = b'{"Image": "web:1", "Isolate": true, "Ports": [{"Internal": 80}]}'
    requests = [Request("PUT", f"/container/c{n}", body=body) for n in range(6)]
    threads = [threading.Thread(target=handle, args=(request,)) for request in requests]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    containers = [record.container for record in store.records()]
    assert len({it.ports for it in containers}) == len({it.first_uid for it in containers}) == 6


def test_links_change_without_a_restart_and_survive_an_install(host):
    host.gear(WEB)
    host.gear(f"{WEB} -n 5432:db:5432")
    assert host.events == ["start web", "link 1"]
    host.gear("install web:2 web")
    assert store.get("web").container.links
    operations.set_links("web", (), print)
    assert host.events[2:] == ["start web", "link 0"]


def test_volumes_outlive_a_container_until_they_are_asked_for(host):
    host.gear(f"{WEB} -v /data,mine:/other A=1")
    host.gear("delete web")
    assert host.snapshot()[:5] == ({}, {}, set(), {}, set())
    assert len(host.volumes) == 2
    host.gear("install crash web --start -v /data", status=1)
    assert len(host.volumes) == 2
    host.gear("purge --volumes")
    assert host.volumes == {"mine"}


def test_a_shared_environment_reaches_all_of_its_containers(host):
    host.gear("set-env shared A=1 B=2")
    host.gear("install web:1 a b --env-id shared --start")
    host.gear("set-env a B=3")
    assert (host.gear("env shared"), host.variables_of("b")) == ("A=1\nB=3\n", "A=1\nB=2\n")
    host.gear("restart b")
    assert host.variables_of("b") == "A=1\nB=3\n"
    host.gear("set-env shared --reset C=4")
    host.gear("purge")
    assert host.gear("env shared") == "C=4\n"


def test_values_are_private_and_in_no_unit(host):
    host.gear(WEB, "A=hidden", "B=hidden\nlines")
    files = [(path, str(text)) for path, text in host.snapshot()[0].items()]
    holders = [path for path, text in files if "hidden" in text or "aGlkZGVu" in text]
    assert len(holders) == 3
    assert {path.stat().st_mode & 0o777 for path in holders} == {0o600}


def test_status_reports_what_was_chosen(host):
    host.gear("install web:1 web -p 80:0 --start --health-cmd true")
    (status,) = json.loads(host.gear("status web --json"))
    assert status["Ports"] == [{"Internal": 80, "External": 4000}]
    assert (status["Health"], status["ImageId"]) == ("healthy", host.images["web:1"])
    assert "Active: active (running)" in host.gear("status web")


def test_isolation_maps_only_the_file_systems_that_can_be_mapped(host):
    for path in ("etc/app", "srv"):
        (host.root / path).mkdir(parents=True)
    host.gear(f"{WEB} --isolate -v /etc/app:/conf:ro,/srv:/srv")
    assert "warning: /etc/app cannot be ID-mapped" in host.stderr
    assert "=/etc/app:/conf:ro " in host.definition("web")
    assert "=/srv:/srv:rw,idmap " in host.definition("web")


def test_a_link_to_an_unknown_name_changes_nothing_unless_it_is_forced(host):
    host.gear("install web:1 web -n 5432:db:5432")
    before = host.snapshot()
    error = host.gear("link -n 5432:unknown:5432 web", status=1)
    assert error == "error: cannot link web to unknown: the name cannot be resolved"
    assert host.snapshot() == before
    assert "-> unknown:5432" in host.gear("link --force -n 5432:unknown:5432 web")
    assert "-> db:25" in host.gear("link -n 5432:unknown:5432,25:db:25 web")


def test_install_warns_of_a_link_to_an_unknown_name(host):
    host.gear("install web:1 web -n 5432:unknown:5432")
    assert "warning: the name unknown cannot be resolved" in host.stderr
