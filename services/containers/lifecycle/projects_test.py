"""What the users of Compose type, through the real commands."""

from collections import Counter

import pytest

from services.containers.host import systemd
from services.containers.lifecycle.testkit_histories import HostHistory
from services.containers.links import runtime as links

SHOP = """
services:
  db: {{image: "{}", container_name: rows, healthcheck: {{test: ok}}, volumes: ["rows:/data"]}}
  web:
    image: web:1
    restart: always
    depends_on: [db]
    environment: [VERSION]
    volumes: ["media:/media", "both:/both"]
volumes: {{rows: , media: {{external: true, name: shop_media}}, both: }}
"""


@pytest.fixture
def deploy(host):
    def deploy(*flags, image="web:1", top="", directory="shop", status=0):
        file = host.root / directory / "compose.yaml"
        file.parent.mkdir(exist_ok=True)
        file.write_text(top + SHOP.format(image))
        return host.gear(f"deploy {file}", *flags, status=status)

    host.volumes.add("shop_media")
    with HostHistory(host, 0, Counter()).simulated():
        yield deploy


def test_commands_take_a_project_or_a_service(host, deploy):
    deploy()
    assert not host.stderr
    host.gear("install web:1 other --start")
    assert host.gear("ps -q shop").split() == ["shop-db-1", "shop-web-1"]
    for name in ("db", "shop-db", "rows"):
        assert host.gear(f"restart {name}") == "Container shop-db-1 is restarted\n"
    assert host.gear("restart shop").count("is restarted") == 2
    assert host.events[-2:] == ["start shop-db-1", "start shop-web-1"]
    assert "there is no container" in host.gear("ps nothing", status=1)
    host.registry["web:1"] = host.images["web:1"] = host.images["web:2"]
    host.gear("update shop")
    assert (host.image_of("shop-web-1"), host.image_of("other")) == ("web:2", "web:1")


def test_a_container_name_is_podmans_name_also_for_those_that_wait(host, deploy):
    deploy()
    assert "--name=rows " in host.definition("shop-db-1")
    assert "after=shop-db-1\n" in host.definition("shop-web-1")
    assert "rows is taken by shop-db-1" in deploy("--name=second", status=1)


@pytest.mark.parametrize("is_removed", [False, True])
def test_a_removal_takes_only_the_projects_own_volumes(host, deploy, is_removed):
    deploy()
    host.gear("install web:2 other --start -v shop_both:/both")
    if is_removed:
        host.gear("delete shop")
    assert "would remove the volume shop_rows" in deploy("--remove", "--volumes", "--dry-run")
    assert "will remove the volume shop_rows" in host.gear("delete --volumes shop")
    assert (host.volumes, list(host.running)) == ({"shop_media", "shop_both"}, ["other"])


@pytest.mark.usefixtures("_quick_clock")
def test_a_slow_service_keeps_running_and_the_error_has_the_way_back(host, deploy):
    deploy()
    assert "keeps running: after 900 s" in deploy("--timeout=900", image="sick", status=1)
    assert host.image_of("shop-db-1") == "sick"
    host.gear(host.stderr.rpartition(": gear ")[2])
    assert host.image_of("shop-db-1") == "web:1"


@pytest.mark.parametrize("is_first", [False, True])
@pytest.mark.usefixtures("_ctrl_c_while_waiting")
def test_ctrl_c_leaves_a_slow_service_running(host, deploy, is_first):
    if not is_first:
        deploy()
    assert "keeps running: the command was interrupted" in deploy(image="sick", status=1)
    assert (host.image_of("shop-db-1"), host.events[-1]) == ("sick", "start shop-db-1")
    host.gear(host.stderr.rpartition(": gear ")[2])
    assert host.image_of("shop-db-1") == (None if is_first else "web:1")


@pytest.mark.usefixtures("_quick_clock", "deploy")
def test_a_release_step_after_a_slow_service_runs_in_the_next_deployment(host):
    file = host.root / "compose.yaml"
    text = """
name: shop
services:
  db: {{image: "{}", healthcheck: {{test: ok}}, volumes: [/data]}}
  migrate: {{image: "web:1", command: {}, depends_on: [db]}}
  web: {{image: "web:1", depends_on: {{migrate: {{condition: service_completed_successfully}}}}}}
"""
    file.write_text(text.format("web:1", "first"))
    host.gear(f"deploy {file}")
    file.write_text(text.format("sick", "second"))
    host.gear(f"deploy {file}", status=1)
    assert "run second" not in host.events
    host.running["shop-db-1"] = ("web:2", "")
    for _ in range(2):
        host.gear(f"deploy {file}")
        assert host.events.count("run second") == 1


@pytest.mark.usefixtures("_quick_clock")
def test_an_image_whose_pull_was_undone_is_not_tried_again_unasked(host, deploy, monkeypatch):
    deploy()
    host.registry["web:1"] = host.images["web:1"] = host.images["crash"]
    assert "rolled back" in deploy("--pull", status=1)
    monkeypatch.setenv("VERSION", "2")
    deploy()
    assert host.running["shop-web-1"] == ("web:1", "VERSION=2\n")


def test_a_project_that_has_a_name_with_capitals_keeps_its_volumes(host, deploy):
    deploy("--name=MyShop")
    assert "Nothing to change" in deploy(top="name: MyShop")
    assert "myshop_rows" not in host.volumes


def test_a_renamed_directory_leads_to_the_former_name(host, deploy):
    deploy()
    (host.root / "shop").rename(host.root / "store")
    deploy(directory="store", status=1)
    assert host.stderr.endswith("pass --name shop\n")
    deploy("--name=shop", directory="store")
    deploy(directory="store", status=1)
    assert host.stderr.endswith("pass --name shop\n")


def test_a_directory_that_is_renamed_after_a_removal_leads_to_the_former_name(host, deploy):
    deploy()
    host.gear("delete shop")
    (host.root / "shop").rename(host.root / "store")
    assert "pass --name shop" in deploy("--dry-run", directory="store") + host.stderr


def test_the_project_of_the_working_directory_is_the_default(host, deploy, monkeypatch):
    deploy()
    host.gear("install web:1 other --start")
    monkeypatch.chdir(host.root)
    assert "no container is named" in host.gear("stop", status=2)
    monkeypatch.chdir(host.root / "shop")
    assert "no container is named" in host.gear("delete", status=2)
    host.gear("stop")
    assert list(host.running) == ["other"]
    host.gear("start")
    assert host.gear("restart").count("is restarted") == 2


@pytest.mark.usefixtures("deploy")
def test_a_deployment_restarts_a_service_whose_mounted_file_was_replaced(host):
    def mount(unit):
        mounted.unlink(missing_ok=True)
        mounted.hardlink_to(config)

    config, mounted = host.root / "web.conf", host.root / "proc/shop-web-1/root/conf"
    config.write_text("one")
    mounted.parent.mkdir(parents=True)
    (host.root / "proc/shop-web-1/mountinfo").write_text("1 0 8:1 /web.conf /conf ro")
    host.before_start = mount
    file = host.root / "compose.yaml"
    file.write_text(
        '{name: shop, services: {web: {image: "web:1", volumes: [/web.conf:/conf:ro]}}}'
    )
    host.gear(f"deploy {file}")
    config.write_text("two")
    assert "Nothing to change" in host.gear(f"deploy {file}")
    config.unlink()
    config.write_text("three")
    host.gear("status shop")
    assert "/web.conf has been replaced" in host.stderr
    assert "(new /web.conf)" in host.gear(f"deploy {file}")
    assert mounted.read_text() == "three"


def test_the_file_of_the_working_directory_is_the_default(host, deploy, monkeypatch):
    deploy()
    monkeypatch.chdir(host.root)
    assert "has no compose.yaml" in host.gear("deploy", status=2)
    monkeypatch.chdir(host.root / "shop")
    assert "Nothing to change" in host.gear("deploy")


@pytest.mark.usefixtures("deploy")
def test_independent_services_start_beside_each_other(host, monkeypatch):
    calls = []
    monkeypatch.setattr(systemd, "await_job", lambda unit: calls.append(set(host.running)))
    monkeypatch.setattr(systemd, "restart", lambda unit: pytest.fail(f"{unit} is awaited alone"))
    file = host.root / "compose.yaml"
    service = '{image: "web:1", restart: always}'
    file.write_text(f"name: shop\nservices: {{a: {service}, b: {service}}}")
    host.gear(f"deploy {file}")
    assert calls == [{"shop-a-1", "shop-b-1"}] * 2


def test_a_link_is_a_deployment_that_can_be_rolled_back(host, deploy, monkeypatch):
    monkeypatch.setattr(links, "probe", lambda *_: [])
    monkeypatch.setattr(links, "check_host", lambda: None)
    deploy()
    host.events.clear()
    host.gear("link shop-web-1 -n 25:10.0.0.9:25")
    assert "Nothing to change" in deploy()
    host.gear("rollback web")
    host.gear("rollback shop")
    assert host.events == ["link 1", "link 0", "link 1"]


def test_up_without_dependencies_leaves_them_alone(host, deploy, monkeypatch):
    deploy()
    monkeypatch.chdir(host.root / "shop")
    monkeypatch.setenv("VERSION", "2")
    (host.root / "shop/compose.yaml").write_text(SHOP.format("web:2"))
    host.gear("up -d --no-deps web")
    assert (host.image_of("shop-db-1"), host.variables_of("shop-web-1")) == ("web:1", "VERSION=2\n")
    assert {"shop_rows", "shop_both"} <= host.held()
