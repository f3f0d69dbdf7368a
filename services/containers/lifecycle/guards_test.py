"""Changes on one host keep data, or say what they do to it."""

import itertools
import json
import signal
from types import SimpleNamespace

import pytest

from services.containers.api import routes
from services.containers.api.errors import Conflict
from services.containers.api.messages import Request
from services.containers.host import systemd
from services.containers.lifecycle import guards, store
from services.lib import proc

DB = "install web:1 db --start"


def test_a_volume_that_is_no_longer_mounted_is_named(host):
    host.configs["web:2"] = {"Volumes": {"/other": {}}}
    host.gear(f"{DB} -v rows:/data")
    host.gear("install web:2 db")
    assert "warning: db no longer mounts rows, which keeps the data of /data" in host.stderr
    assert "rows" in host.held()


def test_what_a_container_needs_is_held_until_it_is_deleted(host):
    host.gear(f"{DB} -v /data")
    host.gear("install web:2 db -v /data")
    host.gear("stop db")
    assert host.held() == {*host.volumes, host.images["web:1"], host.images["web:2"]}
    host.gear("delete --volumes db")
    assert (host.held(), host.volumes, host.pinned) == (set(), set(), set())


@pytest.mark.parametrize("command", ["start db", "restart db", f"{DB} -v rows:/data"])
def test_a_volume_that_has_been_removed_is_named(host, command):
    host.gear("install web:1 db -v rows:/data")
    host.gear("start db")
    host.gear("stop db")
    host.volumes.clear()
    host.gear(command)
    assert "warning: the volume rows has been removed" in host.stderr


def test_a_volume_that_another_container_has_taken_over_is_not_deleted(host):
    host.gear(f"{DB} -v /data")
    (volume,) = host.volumes
    host.gear(f"install web:1 new -v {volume}:/data")
    host.gear("delete --volumes db")
    assert host.volumes == {volume}


def test_variables_go_with_a_warning_unless_another_container_uses_them(host):
    host.gear("set-env shared URL=x SECRET=y")
    host.gear("install web:1 a --env-id shared")
    assert "remove SECRET, URL from" in host.gear("install web:1 b --env-id shared R=1", status=1)
    host.gear("install web:1 a --env-id shared URL=z")
    assert "warning: a loses the variables SECRET" in host.stderr


def test_a_rollback_keeps_what_set_env_has_changed_since(host):
    host.gear(f"{DB} PASSWORD=old MODE=a")
    host.gear(f"{DB} MODE=b")
    host.gear("set-env db PASSWORD=rotated NEW=k")
    host.gear("rollback db")
    assert host.variables_of("db") == "MODE=a\nNEW=k\nPASSWORD=rotated\n"


def test_latest_follows_the_rollback_of_a_push(host):
    for commit, image in (("a" * 12, "web:1"), ("b" * 12, "web:2")):
        host.images[f"localhost/web:{commit}"] = host.images["localhost/web:latest"] = host.images[
            image
        ]
        host.gear(f"install localhost/web:{commit} web --start")
    host.gear("rollback web")
    host.gear("install localhost/web:latest web -p 80")
    assert host.image_of("web") == "web:1"


def test_status_shows_the_image_that_an_interrupted_change_has_left(host):
    host.gear(DB)
    record = (path := host.root / "var/lib/gear/containers/db.json").read_text()
    host.gear("install web:2 db")
    path.write_text(record)
    assert "Image: web:2" in host.gear("status db")
    assert "gear clean --repair" in host.stderr
    assert "web:2" in host.gear("list-units")


@pytest.mark.parametrize("command", ["stop db", "delete db", "restart db", "install web:2 db"])
def test_a_container_that_had_to_be_killed_is_reported(host, monkeypatch, command):
    host.gear(f"{DB} --stop-timeout 30")
    clock = SimpleNamespace(monotonic=itertools.count(0, 31).__next__, time=lambda: 0)
    monkeypatch.setattr(guards, "time", clock)
    host.journal = "StopSignal SIGTERM failed to stop container ctr-db, resorting to SIGKILL"
    host.gear(command)
    assert "warning: db was killed, because it had not stopped after 30 s" in host.stderr


def test_words_after_two_dashes_are_the_command(host):
    host.gear("install web:1 worker --start -- celery worker --queue=a B=1")
    assert store.names() == ["worker"]
    assert "$image celery worker --queue=a B=1 }" in " ".join(
        host.definition("worker").replace("\\\n", "").split()
    )


def test_ports_in_dockers_order_get_a_warning(host):
    host.configs["web:1"] = {"ExposedPorts": {"80/tcp": {}}}
    for command in ("install web:1 web -p 8081:80 --start", "status web"):
        host.gear(command)
        assert "you may mean 80:8081" in host.stderr


def test_a_release_step_runs_once_before_the_switch(host):
    for _ in range(2):
        host.gear("install web:1 a b --start --release migrate")
    assert host.events == ["run migrate", "start a", "start b"]
    error = host.gear("install web:2 a b --release false", status=1)
    assert error == "error: a keeps its previous version: its release step exited with status 1"
    host.gear("install web:2 a --release migrate")
    host.gear("rollback a")
    assert host.events[3:] == ["run false", "run migrate", "start a", "start a"]


def test_ctrl_c_lets_a_release_step_end(host, monkeypatch):
    def run(argv, **options):
        if argv[-1] == "migrate":
            signal.raise_signal(signal.SIGINT)
        return host.run(argv, **options)

    host.gear("install web:1 a --start")
    monkeypatch.setattr(proc, "run", run)
    host.gear("install web:2 a --release migrate", status=130)
    assert "sudo podman stop gear-release-a" in host.stderr
    assert (host.events[-1], host.image_of("a")) == ("run migrate", "web:1")


def test_a_release_step_does_not_write_beside_the_old_version(host):
    host.gear(f"{DB} -v /data")
    host.gear("install web:2 db -v /data --release false", status=1)
    assert host.events[1:] == ["stop ctr-db.service", "run false", "start db"]
    assert host.image_of("db") == "web:1"


def test_a_scheduled_update_follows_a_tag_but_not_back_into_a_failure(host):
    host.gear(f"{DB} --auto-update -p 80:8080")
    assert "ctr-db:update.timer" in host.loaded
    for image, status, runs in (
        ("crash", 1, "web:1"),
        ("crash", 0, "web:1"),
        ("web:2", 0, "web:2"),
    ):
        host.registry["web:1"] = host.images[image]
        host.gear("update --scheduled db", status=status)
        assert host.image_of("db") == runs
    host.gear("rollback db")
    assert "stays at" in host.gear("update --scheduled db")
    assert "is updated" in host.gear("update db")


def test_a_secret_is_private_and_its_change_restarts_the_container(host, tmp_path):
    for text in ("hidden", "hidden", "other"):
        (tmp_path / "key").write_text(text)
        host.gear(f"{DB} --secret key={tmp_path}/key")
    assert host.events == ["start db"] * 2
    (status,) = json.loads(host.gear("status db --json"))
    assert status["Secrets"] == [{"Name": "/run/secrets/key"}]
    assert "b3RoZXI" not in host.definition("db")


def test_an_older_gear_can_read_every_record_that_it_would_obey(host):
    def stored():
        document = json.loads((host.root / "var/lib/gear/containers/db.json").read_text())
        return document["Format"], document["Previous"]

    host.gear(f"{DB} -- serve")
    assert stored() == (2, None)
    host.gear(DB)
    assert stored() == (1, None)
    assert store.get("db").previous.settings.command == ("serve",)


def test_an_open_network_is_not_taken_for_an_internal_one(host):
    body = {"Image": "web:1", "Networks": [{"Name": "back", "Internal": True}]}
    host.networks["back"] = False
    with pytest.raises(Conflict, match="cannot make it internal"):
        routes.handle(Request("PUT", "/container/db", body=json.dumps(body).encode()))
    host.networks["back"] = True
    host.gear(f"{DB} --network back -p 80:80")
    assert "back was created as internal" in host.stderr
    assert "published ports do not work" in host.stderr


def test_a_temporary_stop_ends_with_a_start_or_a_reboot(host):
    host.gear(DB)
    for resume in (lambda: host.gear("start db"), host.reboot):
        routes.handle(Request("PUT", "/container/db/stopped", {"temporary": "1"}))
        assert host.image_of("db") is None
        resume()
        assert host.image_of("db") == "web:1"


def test_an_install_names_the_image_that_a_failed_update_has_left(host):
    host.gear(DB)
    host.registry["web:1"] = host.images["crash"]
    host.gear("update db", status=1)
    host.images["web:1"] = host.images["crash"]
    host.gear(f"{DB} A=1", status=1)
    assert "with which an update has failed" in host.stderr


def test_ctrl_c_during_a_stop_ends_the_command_before_its_next_step(host, monkeypatch):
    host.gear(DB)
    host.gear("install web:1 web --start")
    stop = systemd.stop

    def interrupted(*units, **options):
        signal.raise_signal(signal.SIGTERM)
        stop(*units, **options)

    monkeypatch.setattr(systemd, "stop", interrupted)
    host.gear("stop db web", status=130)
    assert (host.image_of("db"), host.image_of("web")) == (None, "web:1")
