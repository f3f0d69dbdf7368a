"""The changeover from Quadlet files, limited deployments, and the directories that gear makes."""

import json
import os

import pytest

from services.containers.deploy import routes
from services.containers.host import network
from services.containers.repositories import push
from services.containers.units import syntax
from services.lib.systemd import machine_id

FILE = """
services:
  web: {image: "registry.example/app", restart: always, network_mode: none, depends_on: %s}
  worker: {image: "registry.example/app", restart: always, network_mode: none}
  migrate: {image: "registry.example/app", command: [migrate], network_mode: none, %s}
"""
NEEDS = "{migrate: {condition: service_completed_successfully}}"


@pytest.fixture
def deploy(host, monkeypatch):
    def image(name):
        return {"Id": host.images.get(name, name), "Created": 0, "Built": False}

    monkeypatch.setattr(routes, "_image", image)
    monkeypatch.setattr(network, "host_ports", set)
    monkeypatch.setattr(machine_id, "find", lambda: "machine")
    monkeypatch.setenv("XDG_STATE_HOME", str(host.root))
    monkeypatch.chdir(host.root)
    publish(host, "web:1")

    def deploy(more="", status=0):
        (host.root / "compose.yaml").write_text(FILE % (NEEDS, more))
        return host.gear("up -d -p shop", status=status)

    return deploy


def publish(host, version):
    host.registry["registry.example/app"] = host.images["registry.example/app"] = host.images[
        version
    ]


def test_an_update_of_one_service_runs_the_migration_first(host, deploy):
    deploy()
    publish(host, "web:2")
    host.events.clear()
    host.gear("update web")
    assert host.events == ["run migrate", "start shop-web-1"]
    assert (host.image_of("shop-web-1"), host.image_of("shop-worker-1")) == ("web:2", "web:1")
    host.gear("rollback web")
    assert host.image_of("shop-web-1") == "web:1" and "had left" not in host.stderr
    host.gear("update --scheduled shop-web-1")
    assert host.image_of("shop-web-1") == "web:1"


def test_a_scheduled_update_leaves_a_stopped_service_alone(host, deploy):
    deploy()
    host.docker_stop("shop-web-1")
    publish(host, "web:2")
    host.gear("update --scheduled shop-web-1")
    assert host.image_of("shop-web-1") is None


@pytest.mark.parametrize("command", ["install web:2 web", "rollback web", "clean --repair"])
def test_only_a_start_ends_a_docker_stop(host, command):
    host.gear("install web:2 web --start")
    host.gear("install web:1 web")
    host.docker_stop("web")
    host.gear(command)
    host.reboot()
    assert not host.running and "At boot: stopped" in host.gear("status web")
    host.gear("start web")
    host.reboot()
    assert host.image_of("web")


def test_an_edit_that_an_update_leaves_out_is_named(host, deploy):
    deploy()
    host.gear("update")
    assert "differs" not in host.stderr
    (host.root / "compose.yaml").write_text(FILE % (NEEDS, "environment: {A: b}"))
    host.gear("update")
    assert "compose.yaml differs from what is deployed" in host.stderr


def test_a_service_cannot_be_installed_past_its_project(host, deploy):
    deploy()
    assert "belongs to the Compose project" in host.gear("install web:2 shop-web-1", status=1)


@pytest.mark.parametrize("mount", ["/etc/timezone:/etc/timezone", "/srv/conf:/conf:ro"])
def test_a_missing_path_that_is_only_read_is_named_and_not_made(host, deploy, mount):
    source = mount.partition(":")[0]
    assert f"{source} does not exist" in deploy(f'volumes: ["{mount}"]', status=1)
    assert not (host.root / source[1:]).exists()


def test_a_new_directory_belongs_to_a_numeric_user(host, deploy, monkeypatch):
    owners = []
    monkeypatch.setattr(os, "chown", lambda *arguments: owners.append(arguments))
    deploy('user: "1000:50", volumes: ["/srv/data:/data"]')
    assert owners == [(host.root / "srv/data", 1000, 50)]


@pytest.mark.parametrize("command", ["change-over", "restart web"])
def test_a_quadlet_file_is_no_fault_and_gives_way_to_a_service(host, command):
    host.gear("install web:1 web --start")
    files = host.snapshot()[0]
    host.gear("stop web")
    (host.root / "etc/systemd/system/ctr-web.service").unlink()
    (host.root / "etc/containers/gear/ctr-web.sh").unlink()
    (record,) = (path for path in files if path.name == "web.json")
    record.write_text(files[record])
    quadlet = host.root / "etc/containers/systemd/ctr-web.container"
    quadlet.parent.mkdir()
    quadlet.write_text(f"{syntax.header('web')}[Container]\nImage=sha256:{host.images['web:1']}\n")
    host.gear("status web")
    assert not host.stderr
    host.gear(command)
    assert host.snapshot()[0] == files


def test_new_variables_are_a_deployment_that_keeps_the_images(host, deploy):
    deploy()
    publish(host, "web:2")
    host.events.clear()
    host.gear("set-env shop-web-1 TOKEN=a")
    assert host.events == ["run migrate", "start shop-web-1"]
    assert host.running["shop-web-1"] == ("web:1", "TOKEN=a\n")
    host.gear("set-env web TOKEN=b")
    assert host.variables_of("shop-web-1") == "TOKEN=b\n"
    host.gear("rollback web")
    assert host.running["shop-web-1"] == ("web:1", "TOKEN=a\n")
    assert "TOKEN" not in host.gear("deploy --json --name shop")
    assert host.running["shop-web-1"] == ("web:2", "TOKEN=a\n")
    host.gear("update")
    assert "differs" not in host.stderr
    host.gear("set-env shop-web-1 --reset")
    assert host.variables_of("shop-web-1") == ""


def test_new_variables_do_not_start_a_stopped_service(host, deploy):
    deploy()
    host.docker_stop("shop-web-1")
    host.gear("set-env shop-web-1 TOKEN=a")
    assert "shop-web-1" not in host.running
    host.gear("start web")
    assert host.variables_of("shop-web-1") == "TOKEN=a\n"


def test_a_pushed_image_is_a_deployment_with_its_release_step(host, deploy, monkeypatch):
    deploy()
    host.events.clear()
    monkeypatch.setattr(push, "run_hook", lambda deploy: deploy("shop-web-1", "web:2"))
    host.gear("receive-push")
    assert host.events == ["run migrate", "start shop-web-1"]
    assert (host.image_of("shop-web-1"), host.image_of("shop-worker-1")) == ("web:2", "web:1")
    record = json.loads((host.root / "var/lib/gear/deployments/shop.json").read_text())
    assert record["Current"]["ImageIds"]["shop-migrate-1"] == host.images["web:2"]
    host.gear("rollback")
    assert host.image_of("shop-web-1") == "web:1"


def test_up_of_another_service_neither_runs_nor_drops_a_release_step(host, deploy):
    deploy()
    publish(host, "web:2")
    host.events.clear()
    host.gear("up -d -p shop worker")
    assert host.events == ["start shop-worker-1"]
    host.gear("update web")
    assert host.events[1:] == ["run migrate", "start shop-web-1"]


def test_up_replaces_an_unchanged_service_on_request(host, deploy):
    deploy()
    host.events.clear()
    assert "(--force-recreate)" in host.gear("up -d -p shop --force-recreate --no-deps web")
    assert host.events == ["run migrate", "start shop-web-1"]


def test_up_takes_profiles(host, deploy, monkeypatch):
    monkeypatch.setenv("COMPOSE_PROFILES", "")
    (host.root / "compose.yaml").write_text(FILE % ("[]", "profiles: [tools]"))
    assert "migrate" not in host.gear("config -p shop --services")
    assert "migrate" in host.gear("--profile tools config -p shop --services")


def test_the_volume_of_a_running_container_is_held(host):
    host.gear("install web:1 db --start -v rows:/data")
    host.docker_stop("db")
    assert "rows" in host.held()
