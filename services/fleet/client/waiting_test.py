"""Tests for waiting until a unit has stopped."""

from types import SimpleNamespace

import pytest

from services.fleet.api.schema import state_json
from services.fleet.client.errors import FleetError
from services.fleet.client.waiting import Wait, for_stopped
from services.fleet.model import Outcome
from services.fleet.unit_state import UnitState


def stopping(sub, **details):
    stored = UnitState("web.service", "m1", "h", "loaded", "deactivating", sub, **details)
    return UnitState.from_api(state_json(stored))


def client_that_sees(*readings):
    """Return a client whose cache gives one of the readings at each poll, and the unread ones."""
    unread = list(readings)
    cache = SimpleNamespace(
        states=lambda names: {"web.service": unread.pop(0)}, wait=lambda seconds: None
    )
    return SimpleNamespace(cache=cache, machines_by_id={}), unread


@pytest.mark.parametrize("gone", [False, True])
@pytest.mark.parametrize(
    "state",
    [
        pytest.param(stopping("stop-sigterm"), id="no cause"),
        pytest.param(stopping("auto-restart"), id="stopped between two restarts"),
        pytest.param(
            stopping("stop-post", outcome=Outcome.CRASH_LOOP, cause="its program exits"),
            id="cleaning up after a crash",
        ),
    ],
)
def test_waits_for_a_unit_that_is_on_its_way_down(state, gone):
    client, unread = client_that_sees([state], [state], [])
    for_stopped(client, Wait(), ["web.service"], gone)
    assert not unread


@pytest.mark.parametrize("gone", [False, True])
def test_stop_that_failed_ends_the_wait(gone):
    # Released agents word it like this.
    client, _ = client_that_sees([stopping("dead", cause="it cannot be stopped: podman hangs")])
    with pytest.raises(FleetError, match=r"still running on .*it cannot be stopped: podman hangs"):
        for_stopped(client, Wait(), ["web.service"], gone)
