from dataclasses import replace

import pytest

from services.containers.api.errors import (
    ApiError,
    Conflict,
    Forbidden,
    Invalid,
    NotFound,
    Unreachable,
)
from services.containers.client import LOCAL, Host
from services.containers.deploy import builds, file_format, images, rollout, undo
from services.containers.deploy.description import Build
from services.containers.deploy.testkit import FakeHosts, component, image_id
from services.containers.model.link import parse_links

WEB, DB = component("web", 8080, to="db"), component("db", 5432, Volumes=["/data"])
APP = [WEB, DB]
PORT_80 = [{"Internal": 8080, "External": 80}]


@pytest.fixture
def hosts(monkeypatch):
    fake = FakeHosts()
    monkeypatch.setattr(images, "copy_image", fake.copy_image)
    monkeypatch.setattr(rollout, "copy_volume", fake.copy_volume)
    monkeypatch.setattr(undo, "copy_volume", fake.copy_volume)
    return fake


@pytest.fixture
def volume(hosts):
    """Deploy APP, and give its database some data."""
    hosts.deploy(APP)
    (name,) = hosts.two.volumes
    hosts.two.volumes[name] = "orders"
    return name


def actions(report):
    return {step["Id"]: step["Action"] for step in report.steps if step["Action"] != "keep"}


def test_targets_start_first_and_links_are_complete_at_the_first_start(hosts):
    hosts.two.listening.add(4000)
    hosts.deploy(APP)
    assert hosts.changes == ["two PUT /container/db-1", "one PUT /container/web-1"]
    assert hosts.one.links("web-1") == ["127.0.0.1:5432:10.0.0.2:4002"]


def test_a_link_on_one_host_needs_no_address(hosts):
    hosts.deploy(APP, "")
    assert hosts.one.links("web-1") == ["127.0.0.1:5432:localhost:4002"]


@pytest.mark.parametrize("named", ["one two", "localhost 10.0.0.1", "core@two one two", ""])
@pytest.mark.parametrize("random", [False, True])
def test_the_original_file_changes_nothing_from_another_machine(hosts, named, random):
    file = {"Containers": APP, "RandomizeIds": random}
    hosts.deploy(file, "localhost two")
    hosts.here = hosts.two
    assert actions(hosts.deploy(file, named, file_name="copy")) == {}
    assert hosts.changes == []


def test_the_result_can_be_applied_again_and_edited(hosts):
    result = file_format.to_json(hosts.deploy(APP).deployed)
    assert actions(hosts.deploy(result, "")) == {}
    result["Instances"][1] |= {"On": "one", "Image": "db:2"}
    report = hosts.deploy(result)
    assert actions(report) == {"db-1": "move", "web-1": "relink"}
    assert report.warnings == ["db-1 runs the Image of its container db, not db:2"]


def test_a_result_takes_over_containers_without_a_record(hosts):
    result = file_format.to_json(hosts.deploy(APP).deployed)
    hosts.one.records.clear()
    hosts.two.records.clear()
    with pytest.raises(Conflict, match="db-1 that is not in the deployment"):
        hosts.deploy(APP)
    assert actions(hosts.deploy(result)) == {}


def test_scaling_relinks_and_deletes_last(hosts):
    hosts.deploy(APP)
    assert actions(hosts.deploy([WEB, DB | {"Count": 2}])) == {"db-2": "create", "web-1": "relink"}
    assert hosts.one.links("web-1")[1] == "127.0.0.1:5433:localhost:4002"
    hosts.deploy(APP)
    assert hosts.changes == ["one POST /containers/links", "one DELETE /container/db-2"]
    assert len(hosts.one.links("web-1")) == 1


@pytest.mark.parametrize(("affinity", "on_two"), [("", []), ("distribute", ["web-3", "web-4"])])
def test_only_distribute_moves_instances_to_a_new_host(hosts, affinity, on_two):
    file = [component("web", Count=4, Affinity=affinity)]
    hosts.deploy(file, "one")
    hosts.deploy(file)
    assert hosts.names()[1] == on_two
    assert actions(hosts.deploy(file)) == {}


def test_what_was_changed_by_hand(hosts, volume):
    first = [WEB | {"Environment": [{"Name": "OLD", "Value": "1"}]}, DB]
    hosts.deploy(first)
    hosts.one.containers["web-1"].variables["SECRET"] = "x"
    hosts.one._change("web-1", links=parse_links(["25:mail:25"]))
    hosts.two._change("db-1", started=False)
    assert actions(hosts.deploy(APP)) == {"db-1": "start", "web-1": "update"}
    assert hosts.one.containers["web-1"].variables == {"SECRET": "x"}
    assert [link.split(":")[2] for link in hosts.one.links("web-1")] == ["10.0.0.2", "mail"]
    del hosts.two.containers["db-1"]
    assert actions(hosts.deploy(APP, "two one")) == {"db-1": "create"}
    assert "db-1" in hosts.two.containers


def test_isolation_stays_until_the_file_ends_it(hosts):
    hosts.deploy(APP, isolate=True)
    assert actions(hosts.deploy(APP)) == {}
    assert actions(hosts.deploy([WEB | {"Isolate": False}, DB])) == {"web-1": "update"}


@pytest.mark.parametrize(
    ("file", "named", "error", "text"),
    [
        ([WEB | {"Image": "unknown:1"}, DB | {"Image": "db:2"}], "one two", NotFound, "unknown:1"),
        ([WEB | {"PublicPorts": PORT_80}, DB], "one two", Conflict, "80 on one is taken by anoth"),
        ([component("a", PublicPorts=PORT_80, Count=3), *APP], "one two", Conflict, "left for a-3"),
        (APP, "one two three", Unreachable, "three"),
    ],
)
def test_bad_input_changes_nothing(hosts, volume, file, named, error, text):
    hosts.one.listening.add(80)
    hosts.three.is_up = False
    records = dict(hosts.one.records)
    with pytest.raises(error, match=text):
        hosts.deploy(file, named)
    assert (hosts.changes, hosts.one.records) == ([], records)


def test_a_dry_run_stores_and_pulls_nothing(hosts):
    assert actions(hosts.deploy(APP, dry_run=True)) == {"db-1": "create", "web-1": "create"}
    assert (hosts.changes, hosts.one.records, hosts.one.images) == ([], {}, {})


def test_a_failed_first_run_leaves_only_what_may_have_been_written(hosts):
    with pytest.raises(ApiError) as raised:
        hosts.deploy([WEB | {"Image": "bad:1"}, DB])
    assert raised.value.message == "web-1 is unhealthy; the deployment was rolled back"
    (name,) = hosts.two.volumes
    assert hosts.names() == [[], [], []]
    assert f"undo: the new volume {name} stays on two" in hosts.said
    with pytest.raises(ApiError):
        hosts.deploy([component("bad")], "three", file_name="other")
    assert hosts.three.records == {}


CHANGED = [WEB | {"Count": 2}, DB | {"Image": "db:2"}]


@pytest.mark.parametrize("failure", [ApiError("it failed"), KeyboardInterrupt()])
@pytest.mark.parametrize("at", range(1, 5))
def test_a_failure_at_any_step_is_undone(hosts, volume, failure, at):
    before, seen = hosts.containers(), []

    def fail_once(request):
        if request.split()[1] != "GET" and ("/container" in request or "verify" in request):
            seen.append(request)
            if len(seen) == at:
                raise failure

    hosts.before_request = fail_once
    with pytest.raises(type(failure)):
        hosts.deploy(CHANGED, "one")
    assert (hosts.containers(), hosts.two.volumes[volume]) == (before, "orders")
    hosts.deploy(CHANGED, "one")
    assert hosts.one.volumes[volume] == "orders"


@pytest.mark.costly
@pytest.mark.parametrize("at", range(1, 16))
def test_the_next_run_finishes_what_a_killed_one_began(hosts, volume, at):
    seen = []

    def die(request):
        seen.append(request)
        if len([it for it in seen if "lease" not in it and "/deployments" not in it]) >= at:
            raise Unreachable("gone")

    hosts.before_request = die
    try:
        hosts.deploy(CHANGED, "one")
    except ApiError:
        assert seen
    hosts.before_request = lambda request: None
    hosts.deploy(CHANGED, "one")
    assert hosts.names() == [["db-1", "web-1", "web-2"], [], []]
    assert hosts.one.volumes[volume] == "orders"


def test_a_rollback_goes_by_image_id_and_toggles(hosts):
    def running():
        return hosts.one.containers["web-1"].container.image_id

    hosts.two.build("web:1", 1)
    hosts.deploy(APP)
    with pytest.raises(Conflict, match="no previous version"):
        hosts.deploy(APP, rollback=True)
    hosts.two.build("web:1", 2)
    hosts.deploy([WEB | {"Count": 2}, DB])
    hosts.deploy([WEB | {"Count": 2}, DB])
    assert running() == image_id("web:1 2")
    hosts.deploy(APP, "two", rollback=True)
    assert (running(), hosts.names()[:2]) == (image_id("web:1 1"), [["web-1"], ["db-1"]])
    hosts.deploy(APP, "two", rollback=True)
    assert running() == image_id("web:1 2")


def test_a_move_there_and_back_keeps_the_newest_data(hosts, volume):
    hosts.deploy(APP, "one")
    assert hosts.names() == [["db-1", "web-1"], [], []]
    assert hosts.two.records["app"]["Copies"] == [["10.0.0.2", volume]]
    hosts.one.volumes[volume] += " and more"
    hosts.deploy(APP, moves={"db-1": Host("two")})
    assert hosts.two.volumes[volume] == "orders and more"
    assert hosts.one.links("web-1") == ["127.0.0.1:5432:10.0.0.2:4002"]


def test_a_move_never_overwrites_another_volume(hosts, volume):
    hosts.one.volumes[volume] = "other data"
    with pytest.raises(Conflict, match="has a volume"):
        hosts.deploy(APP, "one")
    with pytest.raises(Invalid, match="no instance db"):
        hosts.deploy(APP, moves={"db": LOCAL})


def test_data_in_a_directory_of_the_host_needs_an_explicit_move(hosts):
    file = [WEB, DB | {"Volumes": ["/srv/db:/data"]}]
    hosts.deploy(file)
    with pytest.raises(Conflict, match="keeps data in /srv/db"):
        hosts.deploy(file, "one")
    assert "stays on two" in hosts.deploy(file, "one", moves={"db-1": LOCAL}).warnings[0]


def test_hand_made_links_follow_both_ends(hosts, volume):
    hosts.two._change("db-1", links=parse_links(["80:one:4000,25:localhost:25,53:dns:53"]))
    hosts.deploy(APP, "two three", moves={"web-1": Host("two"), "db-1": Host("three")})
    targets = [link.split(":", 2)[2] for link in hosts.three.links("db-1")]
    assert targets == ["10.0.0.2:4002", "10.0.0.2:25", "dns:53"]


def test_a_dead_host_must_be_abandoned_and_is_cleaned_when_it_returns(hosts, volume):
    hosts.two.is_up = False
    with pytest.raises(Unreachable) as raised:
        hosts.deploy(APP, "one")
    assert "--abandon two" in raised.value.hint
    assert "db-1 is abandoned" in hosts.deploy(APP, "one", abandoned=[Host("two")]).warnings[0]
    hosts.two.is_up = True
    hosts.deploy(APP)
    assert (hosts.names()[:2], hosts.two.volumes[volume]) == ([["db-1", "web-1"], []], "orders")


def test_a_renamed_container_takes_over_its_port(hosts):
    hosts.deploy([component("old", PublicPorts=PORT_80), DB], "one")
    before = hosts.containers()
    with pytest.raises(ApiError):
        hosts.deploy([component("bad", PublicPorts=PORT_80), DB], "one")
    assert hosts.containers() == before
    hosts.deploy([component("new", PublicPorts=PORT_80), DB], "one")
    assert hosts.names()[0] == ["db-1", "new-1"]


def test_other_applications_are_left_alone(hosts, volume):
    assert hosts.deploy([component("blog")]).deployed.name == "app.2"
    assert hosts.deploy({"IdPrefix": "b-", "Containers": APP}).deployed.name == "app.3"
    with pytest.raises(Conflict, match="web belongs to the deployment app"):
        hosts.deploy([component("web")], file_name="other")
    assert hosts.deploy([component("blog")]).deployed.name == "app.2"
    hosts.deploy(APP, "two", remove=True)
    assert hosts.names()[:2] == [["b-web-1", "blog-1"], ["b-db-1"]]
    deployed = sorted(name for name, it in hosts.one.records.items() if it["Current"])
    assert (deployed, hosts.two.volumes[volume]) == (["app.2", "app.3"], "orders")
    with pytest.raises(NotFound):
        hosts.deploy(APP, remove=True)


def test_a_damaged_record_blocks_only_its_deployment(hosts, volume):
    hosts.one.records["app"] = None
    hosts.deploy([component("blog")], file_name="blog")
    with pytest.raises(ApiError, match="app.json: the record is damaged"):
        hosts.deploy(APP)


def test_a_refused_copy_of_a_build_is_not_replaced_by_a_pull_of_the_same_name(hosts, monkeypatch):
    def refuse(*arguments):
        raise Forbidden("the signature policy refuses unsigned image archives")

    monkeypatch.setattr(images, "copy_image", refuse)
    hosts.two.build("web:1", 1)
    with pytest.raises(Forbidden, match="signature policy"):
        hosts.deploy(APP)
    assert "web:1" not in hosts.one.images
    hosts.two.images["web:1"]["Built"] = False
    hosts.deploy(APP)
    assert hosts.one.containers["web-1"].container.image_id == image_id("web:1")


def test_an_image_is_built_once_for_each_architecture(hosts, monkeypatch, tmp_path):
    def build(client, host, image, *_):
        target = hosts.named(host)
        built.append(target.architecture)
        target.build(image, len(built))
        return target.images[image]["Id"]

    def from_json(document):
        wanted = parse(document)
        own = {name: replace(it, build=Build(tmp_path)) for name, it in wanted.components.items()}
        return replace(wanted, components=own)

    built, parse = [], file_format.from_json
    monkeypatch.setattr(builds, "run", build)
    monkeypatch.setattr(file_format, "from_json", from_json)
    hosts.two.architecture = "aarch64"
    hosts.deploy([component("web", 8080, Count=3)], "one two three")
    one, two, three = ([it.container.image_id for it in on.values()] for on in hosts.containers())
    assert built == ["x86_64", "aarch64"]
    assert one == three != two
