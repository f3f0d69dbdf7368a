import json

import pytest

from services.health.workloads import containers
from services.health.workloads.judge import Phase
from services.lib.machine.workloads import Kind, Workload

BEFORE, BOOT, AFTER = "1970-01-01T00:01:00Z", 100, "1970-01-01T00:02:00Z"


def test_a_container_that_is_removed_during_the_listing_hides_no_other():
    outputs = iter(["db job", json.dumps([{"Id": "db"}]), "db"])
    assert containers.inspect_all(lambda *_, **__: next(outputs)) == [{"Id": "db"}]


@pytest.mark.parametrize("kind", [Kind.PODMAN, Kind.DOCKER])
@pytest.mark.parametrize(
    ("policy", "stopped_at", "phase"),
    [
        ("always", BEFORE, Phase.DOWN),
        ("always", AFTER, Phase.NOT_EXPECTED),
        ("unless-stopped", BEFORE, Phase.NOT_EXPECTED),
    ],
)
def test_a_stop_excuses_a_container_for_as_long_as_its_policy_says(kind, policy, stopped_at, phase):
    state = {"Status": "exited", "StoppedByUser": True, "Error": "", "ExitCode": 0}
    found = {
        "State": state | {"StartedAt": BEFORE, "FinishedAt": stopped_at},
        "HostConfig": {"RestartPolicy": {"Name": policy}},
        "Config": {"Labels": None},
    }
    engine = containers.EngineView(kind, "", {"db": found}, BOOT)
    assert engine.observe(Workload(kind, "db", must_start=True), 50).phase is phase
