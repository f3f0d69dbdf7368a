"""The formats of a unit's state. The expected bytes are those of base 2027-01-05."""

import json
from dataclasses import replace

import pytest

from services.fleet.model import Health, Outcome, Resources
from services.fleet.unit_state import UnitState

PLAIN = UnitState("a.service", "m", "h", "loaded", "active", "running")
FULL = replace(
    PLAIN,
    since=5.0,
    used=Resources(0.5, 64, 7, frozenset({443, 80})),
    outcome=Outcome.CRASH_LOOP,
    cause="it exits",
    restarts=2,
    health=Health.UNHEALTHY,
    address="10.1.0.2",
    ports=("http:80/tcp",),
    last_run=3.0,
    has_volumes=True,
)
USED = '"used":{"cpu":0.5,"memory":64,"disk":7,"ports":[80,443]'
STORED = '{"hash":"h","load":"loaded","active":"active","sub":"running"'
SENT = (
    '"name":"a.service","hash":"h","machineID":"m","systemdLoadState":"loaded",'
    '"systemdActiveState":"active","systemdSubState":"running"'
)


def compact(fields):
    return json.dumps(fields, separators=(",", ":"))


@pytest.mark.parametrize(
    ("state", "rest"),
    [
        (PLAIN, "}"),
        (replace(PLAIN, has_volumes=False), ',"used":{"details":{"has_volumes":false}}}'),
        (
            FULL,
            f',"since":5.0,{USED},"details":{{"outcome":"crash-loop","cause":"it exits",'
            '"restarts":2,"health":"unhealthy","address":"10.1.0.2","ports":["http:80/tcp"],'
            '"last_run":3.0,"has_volumes":true}}}',
        ),
    ],
)
def test_what_is_stored(state, rest):
    assert compact(state.to_registry()) == STORED + rest
    assert UnitState.from_registry("a.service", "m", json.loads(STORED + rest)) == state


def test_what_is_sent():
    assert compact(replace(PLAIN, has_volumes=False).to_api()) == f'{{"since":0.0,{SENT}}}'
    assert compact(FULL.to_api()) == (
        f'{{"since":5.0,{SENT},{USED}}},"outcome":"crash-loop","cause":"it exits","restarts":2,'
        '"health":"unhealthy","hasVolumes":true}'
    )


def test_a_client_gets_all_that_is_sent():
    received = UnitState.from_api(json.loads(compact(FULL.to_api())))
    assert received == replace(FULL, address="", ports=(), last_run=0.0)


def test_a_client_ignores_what_a_newer_server_adds():
    assert UnitState.from_api(PLAIN.to_api() | {"new": 1, "outcome": "new"}) == PLAIN


def test_fleet_1_0_does_not_tell_since_when():
    assert UnitState.from_api(json.loads(f"{{{SENT}}}")) == replace(PLAIN, knows_since=False)
