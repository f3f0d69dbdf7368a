import random
from dataclasses import replace

import pytest

from services.containers.api.errors import Conflict, Invalid, Slow
from services.containers.deploy import file_format, fleet_cluster, on_fleet
from services.containers.deploy.request import DeployRequest
from services.containers.deploy.testkit import component
from services.fleet.api.__main__ import fake_machines
from services.fleet.api.handler import Api
from services.fleet.api.inprocess import serving
from services.fleet.api.memory_backend import MemoryBackend
from services.fleet.client import FleetError, waiting
from services.fleet.model import Health

WEB, DB = component("web", 8080, to="db"), component("db", 5432, Volumes=["/data"])


class Machines(MemoryBackend):
    """The image `bad:1` exits, and `slow:1` runs but is unhealthy."""

    def _state(self, unit, machine, restart):
        state = super()._state(unit, machine, restart)
        if "bad:1" in unit.contents:
            return replace(state, active="failed", sub="failed")
        return replace(state, health=Health.UNHEALTHY) if "slow:1" in unit.contents else state


class TwoMachines(fleet_cluster.FleetCluster):
    """fleet's real API, on simulated machines that have no DNS."""

    def domain(self):
        return "cluster.internal"

    def journal(self, name):
        return ["error: no such image"]


@pytest.fixture
def cluster(monkeypatch):
    monkeypatch.setattr(waiting, "MIN_HEALTHY_S", 0)
    with serving(Api(Machines(fake_machines(2)))) as url:
        monkeypatch.setenv("FLEETCTL_ENDPOINT", url)
        yield TwoMachines()


def deploy(cluster, *containers, **options):
    order = DeployRequest(file_format.from_json({"Containers": list(containers)}), "app", **options)
    steps = on_fleet.deploy(order, lambda line: None, cluster).steps
    return {step["Id"]: step["Action"] for step in steps if step["Action"] != "keep"}


def test_the_life_of_a_deployment(cluster):
    assert deploy(cluster, WEB, DB, dry_run=True) == {"db-1": "create", "web-1": "create"}
    assert cluster.units() == {}
    deploy(cluster, WEB, DB, isolate=True)
    first = cluster.units()
    assert "127.0.0.1:5432:_port5432._tcp.db-1.cluster.internal:0" in first["web-1.service"].text
    assert "SingleWriter=true" in first["db-1.service"].text
    assert first["gear-deployment-app.target"].desired_state == "inactive"
    assert deploy(cluster, WEB, DB) == {}
    changed = deploy(cluster, WEB | {"Count": 2, "Image": "web:2"}, DB)
    assert changed == {"web-1": "update", "web-2": "create"}
    assert deploy(cluster, WEB, DB, rollback=True) == {"web-1": "update", "web-2": "delete"}
    assert cluster.units()["web-1.service"] == first["web-1.service"]
    deploy(cluster, WEB, DB, remove=True)
    assert cluster.units() == {}


def test_a_failure_restores_all_units(cluster):
    deploy(cluster, DB)
    before = cluster.units()["db-1.service"]
    with pytest.raises(FleetError) as raised:
        deploy(cluster, WEB | {"Image": "bad:1"}, DB | {"Image": "db:2"})
    assert raised.value.message.startswith("web-1 did not start: no such image; the deployment")
    assert cluster.units()["db-1.service"] == before
    assert "web-1.service" not in cluster.units()


@pytest.mark.parametrize("is_first", [False, True])
def test_a_slow_unit_that_can_write_data_keeps_running(cluster, is_first):
    if not is_first:
        deploy(cluster, DB)
    with pytest.raises(Slow, match="keeps running") as raised:
        deploy(cluster, DB | {"Image": "slow:1"}, timeout=1, rollback_command="gear --rollback")
    assert raised.value.command == ("gear --remove" if is_first else "gear --rollback")
    assert "slow:1" in cluster.units()["db-1.service"].text
    steps = deploy(cluster, DB, remove=is_first, rollback=not is_first)
    assert steps == {"db-1": "delete" if is_first else "update"}


def test_ctrl_c_leaves_a_slow_unit_running(cluster, monkeypatch):
    def interrupt(*_):
        raise KeyboardInterrupt

    deploy(cluster, WEB, DB)
    monkeypatch.setattr(cluster, "await_healthy", interrupt)
    with pytest.raises(Slow, match="the command was interrupted"):
        deploy(cluster, WEB | {"Image": "slow:1"}, DB)
    assert "slow:1" in cluster.units()["web-1.service"].text


def test_a_unit_is_undone_if_it_exits_or_cannot_write_data(cluster):
    deploy(cluster, DB)
    for containers in ([DB | {"Image": "bad:1"}], [DB, component("page", Image="slow:1")]):
        with pytest.raises(FleetError, check=lambda error: "was rolled back" in error.message):
            deploy(cluster, *containers)
        assert deploy(cluster, DB) == {}


def test_variables_are_in_no_unit_file_and_come_back_with_their_version(cluster):
    def db(value, **fields):
        return DB | {"Environment": [{"Name": "A", "Value": value}], **fields}

    def variables():
        return cluster.variables("db-1.service", cluster.units()["db-1.service"].variables_id)

    first = 'secret "%n" $B\n[X-Fleet]'
    deploy(cluster, db(first))
    assert variables() == {"A": first}
    assert not any("secret" in u.text or "Record=" in u.text for u in cluster.units().values())
    assert deploy(cluster, db(first)) == {}
    with pytest.raises(FleetError):
        deploy(cluster, db("second", Image="bad:1"))
    assert variables() == {"A": first}
    assert deploy(cluster, db("second")) == {"db-1": "update"} and variables() == {"A": "second"}
    deploy(cluster, DB, rollback=True)
    assert variables() == {"A": first}


@pytest.mark.parametrize(
    ("fields", "error", "text"),
    [
        ({"Name": "mine"}, Conflict, "mine-1.service that is not in the deployment"),
        ({"Count": 3, "PublicPorts": [{"Internal": 1, "External": 80}]}, Conflict, "port 80"),
        ({"SocketActivation": True}, Invalid, "SocketActivation"),
        ({"Fleet": ["A=b\n[Service]"]}, Invalid, "not an option"),
        ({"Fleet": ["Memory=much"]}, FleetError, "db-1.service"),
    ],
)
def test_bad_input_changes_nothing(cluster, fields, error, text):
    cluster.put("mine-1.service", "[Service]\nExecStart=/bin/true\n")
    with pytest.raises(error, match=text):
        deploy(cluster, DB | fields)
    assert list(cluster.units()) == ["mine-1.service"]


def test_free_ports_avoid_those_that_gear_install_chooses(cluster):
    deploy(cluster, DB)
    assert "--publish=20000:5432" in cluster.units()["db-1.service"].text


def test_what_the_cluster_could_not_update_is_refused_by_the_dry_run(cluster):
    values = (random.Random(seed).randbytes(15_000).hex() for seed in range(10))
    variables = [{"Name": f"V{n}", "Value": value} for n, value in enumerate(values)]
    with pytest.raises(Conflict, match="two versions of app take"):
        deploy(
            cluster,
            *(component(name, Count=0, Environment=variables) for name in "abcd"),
            dry_run=True,
        )
