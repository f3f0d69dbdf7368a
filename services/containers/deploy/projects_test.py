"""Deployments of Compose projects: their directories, their order and their limits."""

import json
from dataclasses import replace

import pytest
import yaml

from services.containers.api.errors import ApiError, Conflict
from services.containers.client import Host, parse_locator, projects
from services.containers.deploy import (
    images,
    on_hosts,
    project_results,
    relocation,
    rollout,
    source,
    testkit_histories,
    undo,
)
from services.containers.deploy.request import DeployRequest
from services.containers.deploy.testkit import FakeHosts
from services.containers.model import data_rules
from services.containers.model.data_rules import Override

DATABASE = {"db": {"volumes": ["./data:/data"]}}
TO_TWO = {"hosts": "one two", "moves": {"shop": Host("two")}}


@pytest.fixture
def hosts(monkeypatch):
    fake = FakeHosts()
    monkeypatch.setattr(images, "copy_image", fake.copy_image)
    monkeypatch.setattr(rollout, "copy_volume", fake.copy_volume)
    monkeypatch.setattr(undo, "copy_volume", fake.copy_volume)
    return fake


@pytest.fixture
def deploy(hosts, tmp_path):
    client = hosts

    def deploy(services, checkout="a", hosts="one", name="shop", **options):
        document = {
            "services": {key: {"image": "app:1", **fields} for key, fields in services.items()},
            "volumes": {"rows": None},
            "networks": {"edge": {"external": True}},
        }
        path = tmp_path / checkout / "compose.yaml"
        path.parent.mkdir(exist_ok=True)
        path.write_text(yaml.safe_dump(document, sort_keys=False))
        file = source.read(str(path), name=name)
        order = DeployRequest(
            file.description,
            "",
            list(map(Host, hosts.split())),
            origin=file.origin,
            has_chosen_name=True,
            **options,
        )
        client.changes.clear()
        return on_hosts.deploy(client, order, client.said.append)

    return deploy


def test_a_directory_moves_only_as_a_copy(hosts, deploy, tmp_path):
    deploy(DATABASE)
    path = str(tmp_path / "a/data")
    hosts.one.directories[path] = "1,2,"
    with pytest.raises(Conflict, match="is empty") as raised:
        deploy(DATABASE, **TO_TWO)
    assert "copy the data" in raised.value.hint and not hosts.changes
    hosts.two.directories[path] = "1,"
    assert any("is older" in text for text in deploy(DATABASE, dry_run=True, **TO_TWO).warnings)
    hosts.two.directories[path] = "1,2,"
    deploy(DATABASE, **TO_TWO)
    assert hosts.names()[1] == ["shop-db-1"]


@pytest.mark.parametrize("is_removed", [False, True])
def test_a_second_checkout_starts_empty_only_on_request(hosts, deploy, tmp_path, is_removed):
    deploy(DATABASE)
    hosts.one.directories[str(tmp_path / "a/data")] = "1,"
    deploy(DATABASE, remove=is_removed)
    with pytest.raises(Conflict, match="b/data on one is empty"):
        deploy(DATABASE, "b", dry_run=True)
    deploy(DATABASE, "b", overrides={Override.ALLOW_EMPTY})
    assert hosts.changes[-1] == "one PUT /container/shop-db-1"


def test_a_volume_of_docker_engine_is_not_passed_over(hosts, deploy):
    hosts.one.docker_volumes = ["shop_rows"]
    hosts.one.directories["/var/lib/docker/volumes/shop_rows/_data"] = "1,"
    with pytest.raises(Conflict, match="shop_rows on one is empty"):
        deploy({"db": {"volumes": ["rows:/data"]}})
    hosts.one.volumes["shop_rows"] = "1,"
    deploy({"db": {"volumes": ["rows:/data"]}})


def test_the_volume_of_a_failed_first_deployment_is_not_missed(hosts, deploy):
    services = {"db": {"volumes": ["rows:/data"]}}
    with pytest.raises(ApiError):
        deploy(services | {"web": {"image": "bad:1"}})
    del hosts.one.volumes["shop_rows"]
    assert deploy(services).warnings == []


def test_services_start_before_any_is_awaited_and_stop_in_reverse(hosts, deploy):
    job = {"job": {"condition": "service_completed_successfully"}}
    services = {"web": {"depends_on": job}, "job": {"depends_on": ["db"]}, "db": {}, "cache": {}}
    deploy(services)
    assert [line.split()[0] for line in hosts.said[:4]] == ["create", "create", "wait", "run"]
    assert hosts.one.containers["shop-web-1"].container.after == ("shop-db-1",)
    assert projects.members(hosts, parse_locator("one/shop"))[-1].name == "shop-web-1"
    deploy(services, remove=True)
    assert hosts.changes[0] == "one DELETE /container/shop-web-1"


def test_a_dependent_restarts_on_request_also_in_a_rollback(hosts, deploy):
    front = {"front": {"depends_on": {"app": {"restart": True}}}}
    deploy({"app": {}, **front})
    for rollback in (False, True):
        deploy({"app": {"image": "app:2"}, **front}, rollback=rollback)
        assert hosts.changes[1:] == ["one POST /container/shop-front-1/restart"]


def test_the_containers_of_another_profile_are_left_alone(hosts, deploy, monkeypatch):
    services = {"web": {}, "debug": {"profiles": ["two"]}}
    monkeypatch.setenv("COMPOSE_PROFILES", "one, two")
    deploy(services)
    monkeypatch.delenv("COMPOSE_PROFILES")
    deploy(services)
    assert not hosts.changes and hosts.one.containers.pop("shop-debug-1")
    assert list(deploy(services).deployed.components) == ["web"]


def test_replicas_share_a_range_of_ports_and_long_names_are_shortened(hosts, deploy):
    for _ in range(2):
        deploy({"w" * 60: {"scale": 2, "ports": ["8081-8082:80"]}})
    ports = [str(installed.container.ports[0]) for installed in hosts.one.containers.values()]
    assert (ports, hosts.changes) == (["80:8081", "80:8082"], [])


@pytest.mark.parametrize("order", [("a", "b"), ("b", "a")])
def test_a_name_that_leads_to_two_projects_is_named(deploy, order):
    files = {
        "a": {"web": {"networks": ["default", "edge"]}, "api": {}},
        "b": {"api": {"networks": ["edge"]}},
    }
    first, second = (deploy(files[name], name=name).warnings for name in order)
    assert not first and second[0].startswith("in a-web-1, the name api leads to both")


@pytest.mark.costly
def test_what_can_be_deployed_can_be_updated(hosts, deploy, tmp_path):
    (tmp_path / "conf").write_text("x" * 42_000)

    def services(tag, count=10):
        return {
            f"s{n}": {"image": f"app:{tag}", "volumes": ["../conf:/conf:ro"]} for n in range(count)
        }

    with pytest.raises(Conflict, match="two versions of shop take"):
        deploy(services(1, 200), hosts="two", dry_run=True)
    for tag in (1, 2):
        deploy(services(tag))
    assert len(json.dumps(hosts.one.records["shop"])) > 1 << 20


def test_no_history_of_a_project_loses_a_row():
    assert testkit_histories.search(range(12), 15).keys() == testkit_histories.EVENTS


def test_the_histories_notice_when_directories_are_not_checked(monkeypatch):
    monkeypatch.setattr(relocation.Relocations, "_earlier_places", lambda *_: ())
    with pytest.raises(AssertionError, match="lacks confirmed rows"):
        testkit_histories.search(range(12), 15)


@pytest.mark.parametrize(
    ("fault", "problem"),
    [
        (lambda facts: replace(facts, is_left_behind=False), "lacks confirmed rows"),
        (lambda facts: replace(facts, contents=data_rules.Contents()), "is refused"),
    ],
)
def test_the_histories_find_a_wrong_verdict(monkeypatch, fault, problem):
    judge = data_rules.judge
    monkeypatch.setattr(data_rules, "judge", lambda facts: judge(fault(facts)))
    with pytest.raises(AssertionError, match=problem):
        testkit_histories.search(range(40), 15)


def test_a_fixed_address_is_kept_from_the_services_that_start_earlier(hosts, deploy):
    deploy({"a": {}, "b": {"networks": {"default": {"ipv4_address": "10.9.0.250"}}}})
    networks = [
        installed.container.settings.networks[0] for installed in hosts.one.containers.values()
    ]
    assert [network.reserved for network in networks] == [("10.9.0.250",), ()]


def test_a_warning_about_the_file_is_given_once(hosts, deploy):
    deploy({"a": {}, "b": {}}, warnings=["compose.yaml:3: ignored"])
    assert hosts.said[0] == "warning: compose.yaml:3: ignored"
    (warning,) = deploy({"a": {"user": "b"}}, warnings=["compose.yaml:4: ignored"]).warnings
    assert warning.startswith("shop-b-1 has left the file")


def test_two_databases_of_one_file_do_not_share_a_directory(deploy):
    database = {"volumes": ["rows:/var/lib/postgresql/data"]}
    with pytest.raises(Conflict, match="shop-old-1 also writes"):
        deploy({"old": database, "new": database})


def test_a_compose_file_leads_to_its_containers(deploy, tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path))
    services = {"web": {"depends_on": ["db"]}, "db": {}}
    for options in ({}, TO_TWO):
        project_results.update(deploy(services, **options), "compose.yaml")
    assert project_results.locators("./compose.yaml") == ["two/shop-db-1", "two/shop-web-1"]
    second = project_results.update(deploy(services, name="test"), "compose.yaml")
    with pytest.raises(ApiError, match="several names"):
        project_results.locators("compose.yaml")
    project_results.update(deploy(services, hosts="two", remove=True), "compose.yaml")
    assert project_results.locators("compose.yaml") == project_results.locators(second)


def test_a_job_does_not_write_beside_the_version_that_it_upgrades(hosts, deploy):
    def services(image):
        own = {"image": image, "volumes": ["rows:/data"]}
        job = {"job": {"condition": "service_completed_successfully", "restart": True}}
        return {"job": own, "db": own | {"depends_on": job}, "web": {"depends_on": job}}

    deploy(services("db:1"))
    deploy(services("db:2"))
    assert hosts.changes[0] == "one PUT /container/shop-db-1/stopped"
    assert hosts.changes[-1] == "one POST /container/shop-web-1/restart"
    with pytest.raises(ApiError, check=lambda error: "was rolled back" in error.message):
        deploy(services("bad:1"))
    assert hosts.one.containers["shop-db-1"].running


def test_a_second_change_over_needs_a_current_copy_of_dockers_volume(hosts, deploy):
    services = {"db": {"volumes": ["rows:/data"]}}
    deploy(services)
    deploy(services, remove=True)
    hosts.one.docker_volumes = ["shop_rows"]
    hosts.one.volumes["shop_rows"] = "1,"
    hosts.one.directories["/var/lib/docker/volumes/shop_rows/_data"] = "1,2,"
    with pytest.raises(Conflict, match="is an outdated copy"):
        deploy(services)
    hosts.one.volumes["shop_rows"] = "1,2,"
    deploy(services)


def test_a_renamed_project_starts_no_second_server(deploy):
    services = {"db": {"volumes": ["/srv/rows:/undeclared"]}}
    deploy(services)
    with pytest.raises(Conflict, match="shop-db-1 on one also writes"):
        deploy(services, name="store")


@pytest.mark.parametrize(("old", "new"), ["ab", "ba"])
def test_a_port_passes_to_another_service_and_back(hosts, deploy, old, new):
    def services(owner):
        return {name: {"ports": ["80:80"] if name == owner else []} for name in "ab"}

    deploy(services(old))
    with pytest.raises(ApiError, check=lambda error: "was rolled back" in error.message):
        deploy(services(new) | {"c": {"image": "bad:1", "depends_on": ["a", "b"]}})
    assert hosts.one.containers[f"shop-{old}-1"].container.ports
    deploy(services(new))
    assert hosts.one.containers[f"shop-{new}-1"].container.ports


def test_a_new_start_order_does_not_run_a_finished_service(hosts, deploy):
    deploy({"db": {}, "seed": {"depends_on": ["db"]}})
    seed = hosts.one.containers["shop-seed-1"]
    finished = replace(seed.container, has_finished=True, started=False)
    hosts.one.containers["shop-seed-1"] = seed._replace(container=finished, running=False)
    deploy({"db": {"scale": 2}, "seed": {"depends_on": ["db"]}})
    assert hosts.changes == ["one PUT /container/shop-db-2"]


def test_a_write_at_the_stop_is_named(hosts, deploy):
    def flush(request):
        if request.endswith("/stopped"):
            hosts.one.directories["/a"] = "1,2,"

    deploy({"db": {"volumes": ["/a:/data"]}})
    hosts.one.directories |= {"/a": "1,", "/b": "1,"}
    hosts.before_request = flush
    deploy({"db": {"volumes": ["/b:/data"]}})
    assert any(line.endswith("/b on one is older") for line in hosts.said)


def test_a_version_that_has_never_served_leaves_the_old_place_current(hosts, deploy):
    deploy({"db": {"volumes": ["/a:/data"]}})
    hosts.one.directories |= {"/a": "1,", "/b": "1,junk"}
    hosts.request(Host("one"), "PUT", "/container/shop-db-1/stopped")
    with pytest.raises(ApiError, match="is unhealthy"):
        deploy({"db": {"image": "bad:1", "restart": "always", "volumes": ["/b:/data"]}})
    deploy({"db": {"volumes": ["/a:/data"]}})
    assert hosts.one.containers["shop-db-1"].running


def test_a_job_with_a_health_check_does_not_run_for_ever(hosts, deploy):
    check = {"healthcheck": {"test": "test -f /tmp/done"}}
    deploy({"job": {"command": "migrate", **check}, "db": check})
    policies = [installed.container.settings.restart for installed in hosts.one.containers.values()]
    assert sorted(policies) == ["always", "on-failure"]
    assert hosts.one.containers["shop-db-1"].container.settings.restart == "always"
