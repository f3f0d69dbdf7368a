"""The API, through `fleetctl list-endpoints`."""

import json
import re

import pytest

from services.cluster.ctl.__main__ import main as fleetctl
from services.cluster.dns import routes
from services.cluster.dns.testkit import ONE, loaded_zone, record
from services.fleet.api.handler import Api
from services.fleet.api.inprocess import serving
from services.fleet.api.memory_backend import MemoryBackend

ZONE = loaded_zone(
    record("api@1.service", "1.api", "10.244.1.3", "http:80"),
    record("web.service", "web", "10.244.1.2"),
)


@pytest.fixture(scope="module")
def url():
    with serving(Api(MemoryBackend(()), more_routes=routes.create(ZONE))) as found:
        yield found


@pytest.fixture
def listed(url, capsys):
    def run(*arguments):
        status = fleetctl([f"--endpoint={url}", "list-endpoints", *arguments])
        return status, *(re.sub(r"\t+", " ", text) for text in capsys.readouterr())

    return run


def test_a_template_selects_its_instances(listed):
    row = "1.api.cluster.internal 10.244.1.3 http:80/tcp api@1.service 11111111...\n"
    assert listed("--no-legend", "api") == listed("--no-legend", "api@") == (0, row, "")


def test_json(listed):
    (row,) = json.loads(listed("--json", "web")[1])
    assert (row["target"], row["machineID"]) == ("11111111.web.cluster.internal", ONE)


def test_a_unit_without_an_endpoint_is_an_error(listed):
    status, _, error = listed("gone")
    assert status == 1 and "fleetctl explain gone.service" in error
