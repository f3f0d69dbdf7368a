"""Deployments keep track of data, and of the way back."""

import pytest

from services.containers.api.errors import ApiError, Conflict, Invalid, Unreachable
from services.containers.client import Host
from services.containers.deploy import images, rollout, undo
from services.containers.deploy.testkit import FakeHosts, component
from services.containers.model.data_rules import Override
from services.containers.model.names import volume_name

DB = component("db", 5432, Volumes=["/data"])
WEB, BAD = component("web", 80, to="db"), component("bad", to="web")
VOLUME = volume_name("db-1", "/data")
TO_TWO = {"db-1": Host("two")}


@pytest.fixture
def hosts(monkeypatch):
    fake = FakeHosts()
    monkeypatch.setattr(images, "copy_image", fake.copy_image)
    monkeypatch.setattr(rollout, "copy_volume", fake.copy_volume)
    monkeypatch.setattr(undo, "copy_volume", fake.copy_volume)
    return fake


def named(*containers, prefix=""):
    return {"Name": "app", "IdPrefix": prefix, "Containers": list(containers)}


def actions(report):
    return {step["Id"]: step["Action"] for step in report.steps if step["Action"] != "keep"}


@pytest.mark.parametrize("old", ["/srv/db:/data", "/srv:/data", "rows:/data"])
def test_a_container_stops_before_its_successor_gets_its_data(hosts, old):
    hosts.deploy(named(DB | {"Volumes": [old]}), "one")
    new = old.replace("/srv:", "/srv/db:")
    hosts.deploy(
        named(DB | {"Volumes": [new]}, prefix="shop-"), "one two" if old != new else "two one"
    )
    assert hosts.changes[:2] == ["one PUT /container/db-1/stopped", "one PUT /container/shop-db-1"]


def test_a_container_with_a_directory_stops_before_it_starts_on_another_host(hosts):
    hosts.deploy(file := [DB | {"Volumes": ["/srv/db:/data"]}])
    hosts.deploy(file, moves=TO_TWO)
    assert hosts.changes[:2] == ["one PUT /container/db-1/stopped", "two PUT /container/db-1"]


def test_a_container_that_gives_up_a_volume_stops_first(hosts):
    cache = component("cache", to="db")
    hosts.deploy([DB | {"Volumes": []}, cache | {"Volumes": ["rows:/data"]}], "one")
    hosts.deploy([DB | {"Volumes": ["rows:/data"]}, cache], "one")
    assert hosts.changes[0] == "one PUT /container/cache-1/stopped"


def test_a_second_deployment_does_not_get_the_data_directory_of_a_database(hosts):
    hosts.deploy([database := DB | {"Volumes": ["/srv/db:/data"]}], "one")
    with pytest.raises(Conflict, match="db-1 on one also writes to /srv/db"):
        hosts.deploy({"IdPrefix": "shop-", "Containers": [database]}, "one")


def test_a_renamed_container_does_not_start_empty_unasked(hosts):
    hosts.deploy(named(DB), "one")
    with pytest.raises(Conflict, match="its new /data is empty") as raised:
        hosts.deploy(named(DB, prefix="x-"))
    assert f'"{VOLUME}:/data"' in raised.value.hint
    hosts.deploy(named(DB | {"Volumes": [f"{VOLUME}:/data"]}, prefix="x-"), "two one")
    assert (hosts.names()[0], list(hosts.one.volumes)) == (["x-db-1"], [VOLUME])
    hosts.deploy(named(DB, prefix="y-"), "one", overrides={Override.ALLOW_EMPTY})
    assert len(hosts.one.volumes) == 2


def write_on_two(hosts, *, then_fail=False):
    def before_request(line):
        if line.endswith("/container/bad-1") and "PUT" in line:
            hosts.two.volumes[VOLUME] = "newer"
        if then_fail and line.startswith("one PUT /volume"):
            raise ApiError("the disk is full")

    hosts.before_request = before_request


def test_an_undo_brings_back_what_was_written_after_a_move(hosts):
    hosts.deploy([DB, WEB], "one")
    write_on_two(hosts)
    with pytest.raises(ApiError) as raised:
        hosts.deploy([DB, WEB, BAD], moves=TO_TWO)
    assert raised.value.message.endswith("was rolled back")
    assert hosts.one.volumes[VOLUME] == "newer" and hosts.one.containers["db-1"].running


def test_data_that_cannot_come_back_is_named_and_found_by_the_next_run(hosts):
    hosts.deploy([DB, WEB], "one")
    write_on_two(hosts, then_fail=True)
    with pytest.raises(ApiError, match=f"the current data of {VOLUME} is on two"):
        hosts.deploy([DB, WEB, BAD], moves=TO_TWO)
    assert not hosts.one.containers["db-1"].running
    hosts.before_request = lambda line: None
    hosts.deploy([DB, WEB], "one")
    assert hosts.one.volumes[VOLUME] == "newer"


@pytest.mark.parametrize("volume", ["/data", "rows:/data", "/srv/db:/data"])
def test_a_removed_instance_returns_to_its_data(hosts, volume):
    hosts.deploy(file := [DB | {"Volumes": [volume]}])
    hosts.deploy(file, "one", remove=True)
    hosts.deploy(file, "two one")
    assert hosts.names()[0] == ["db-1"]


def test_data_on_a_host_that_is_not_named_is_fetched_or_awaited(hosts):
    hosts.deploy([DB])
    hosts.one.volumes[VOLUME] = "rows"
    hosts.deploy([DB], "one", remove=True)
    hosts.one.is_up = False
    with pytest.raises(Unreachable, match="one"):
        hosts.deploy([DB], "two")
    hosts.one.is_up = True
    hosts.deploy([DB], "two")
    assert hosts.two.volumes == {VOLUME: "rows"}


def test_volumes_that_no_record_explains_are_not_guessed_at(hosts):
    hosts.one.volumes[VOLUME] = hosts.two.volumes[VOLUME] = "rows"
    with pytest.raises(Conflict, match="one and two each have a volume"):
        hosts.deploy([DB])
    hosts.deploy([DB], moves=TO_TWO)
    assert hosts.deploy([DB]).warnings == []


@pytest.mark.parametrize("named_at_the_move", ["one two", "two"])
def test_an_outdated_copy_is_used_only_on_request(hosts, named_at_the_move):
    hosts.deploy([DB])
    hosts.deploy([DB], named_at_the_move, moves=TO_TWO)
    hosts.two.is_up = False
    with pytest.raises(Conflict, match=f"{VOLUME} on one is an outdated copy"):
        hosts.deploy([DB], "one", abandoned=[Host("two")])
    report = hosts.deploy([DB], "one", abandoned=[Host("two")], overrides={Override.USE_OUTDATED})
    assert "is now the current one" in report.warnings[-1]
    assert hosts.deploy([DB], "one").warnings == []


def test_containers_that_share_a_volume_stay_and_move_together(hosts):
    file = [component(name, Volumes=["uploads:/up"]) for name in "ab"]
    hosts.deploy(file)
    assert hosts.names()[0] == ["a-1", "b-1"]
    hosts.one.volumes["uploads"] = "files"
    with pytest.raises(Conflict, match="they share the volume uploads"):
        hosts.deploy(file, moves={"a-1": Host("one"), "b-1": Host("two")})
    hosts.deploy(file, moves={"b-1": Host("two")})
    assert (hosts.names()[1], hosts.two.volumes) == (["a-1", "b-1"], {"uploads": "files"})


def test_a_deployment_that_an_older_gear_has_split_keeps_running_with_a_warning(hosts):
    hosts.deploy([component(name, Volumes=["uploads:/up:ro"]) for name in "ab"])
    report = hosts.deploy([component(name, Volumes=["uploads:/up"]) for name in "ab"])
    assert hosts.names()[:2] == [["a-1"], ["b-1"]]
    assert report.warnings == ["one and two each have a volume uploads, with different data"]


def test_an_undo_keeps_the_previous_version(hosts):
    for version in (1, 2):
        hosts.deploy([DB | {"Image": f"db:{version}"}, WEB], "one")
    with pytest.raises(ApiError):
        hosts.deploy([DB | {"Image": "db:3"}, WEB, BAD], "one")
    assert hosts.one.previous["db-1"]["Image"] == "db:1"


@pytest.mark.parametrize("others", [[], [component("mailer")]])
def test_another_application_with_the_same_file_name_is_no_new_version(hosts, others):
    hosts.deploy([component("web"), *others], origin="/blog/app.json")
    with pytest.raises(Conflict, match="web belongs to the deployment app"):
        hosts.deploy([component("web", Image="store:1")], origin="/store/app.json")
    assert (
        hosts.deploy([component("web", Image="new:1")], origin="/blog/app.json").deployed.name
        == "app"
    )


def test_variables_from_set_env_are_applied_and_missed(hosts):
    hosts.deploy([component("w")], "one")
    hosts.one.containers["w-1"].variables["SECRET"] = "s"
    hosts.one.pending.add("w-1")
    report = hosts.deploy([component("w", Count=2)], "one")
    assert actions(report) == {"w-1": "update", "w-2": "create"}
    assert report.warnings[0].startswith("w-2 lacks SECRET")


def test_release_steps_run_once_for_a_new_version_and_never_for_an_old_one(hosts):
    def file(version):
        web = WEB | {"Image": f"web:{version}", "Count": 2, "Release": ["migrate"]}
        return [component("other"), web, component("seed", Once=True, DependsOn=["db"]), DB]

    for version in (1, 1, 2):
        hosts.deploy(file(version), "one")
    assert sorted(hosts.one.ran) == ["seed-1", "seed-1", "web-1", "web-1"]
    assert "seed-1" not in hosts.one.containers
    hosts.one.ran.clear()
    assert "does not undo" in hosts.deploy(file(2), "one", rollback=True).warnings[0]
    for named_hosts in ("one two", "two"):
        hosts.deploy(file(1), named_hosts)
    assert hosts.names()[0] == []
    assert hosts.one.ran + hosts.two.ran == []


def test_a_failed_release_step_switches_nothing(hosts):
    hosts.deploy([DB, WEB], "one")
    with pytest.raises(ApiError, match="bad-1 exited"):
        hosts.deploy([DB, WEB | {"Image": "web:2"}, component("bad", Once=True)], "one")
    assert hosts.changes == ["one POST /container/bad-1/run"]


def test_an_older_host_is_refused(hosts):
    hosts.two.level = 2
    with pytest.raises(Conflict, match="gear on two is too old"):
        hosts.deploy([DB, WEB])
    assert hosts.changes == []


def test_a_record_without_homes_still_finds_the_current_copy(hosts):
    hosts.deploy([DB])
    hosts.deploy([DB], moves=TO_TWO)
    hosts.two.volumes[VOLUME] = "newer"
    for host in (hosts.one, hosts.two):
        del host.records["app"]["Homes"]
    hosts.deploy([DB], "one")
    assert hosts.one.volumes[VOLUME] == "newer"


def test_a_link_goes_to_a_bound_address_but_not_to_loopback(hosts):
    def file(address):
        ports = [
            {"Internal": 5432, "Address": address},
            {"Internal": 53, "External": 53, "Protocol": "udp"},
        ]
        return [DB | {"PublicPorts": ports}, WEB]

    hosts.deploy(file("10.0.0.1"), "one")
    assert hosts.one.links("web-1") == ["127.0.0.1:5432:10.0.0.1:4000"]
    assert actions(hosts.deploy(file("10.0.0.1"), "one")) == {}
    with pytest.raises(Invalid, match="cannot reach its address"):
        hosts.deploy(file("127.0.0.1"), "one")


def test_a_rename_is_rolled_back_although_the_old_host_is_gone(hosts):
    hosts.deploy(named(component("web")), "one two")
    hosts.deploy(named(component("web"), prefix="x-"), "two")
    hosts.one.is_up = False
    hosts.deploy(named(component("web")), "two", rollback=True, abandoned=[Host("one")])
    assert hosts.names()[1] == ["web-1"]


def test_a_container_that_is_renamed_after_its_removal_does_not_start_empty_unasked(hosts):
    hosts.deploy(named(DB), "one")
    hosts.one.volumes[VOLUME] = "rows"
    hosts.deploy(named(DB), "one", remove=True)
    with pytest.raises(Conflict, match=f"has its data in {VOLUME} on one"):
        hosts.deploy(named(DB, prefix="x-"), "one")
