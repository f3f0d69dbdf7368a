from dataclasses import replace

import pytest

from services.cluster.dns.catalog import Catalog
from services.cluster.dns.testkit import ONE, TWO, record
from services.fleet.model import Assignment, FleetMachine, Health, JobState
from services.fleet.registry import Item, changes
from services.fleet.unit_state import UnitState

RUNNING = UnitState("web.service", ONE, "h", "loaded", "active", "running")
WEB = "web.service", ONE


def put(catalog, key, value):
    catalog.apply(Item(key, value, 1))


def join(catalog, **fields):
    put(catalog, *changes.join(FleetMachine(ONE, "192.0.2.1", **fields), 0).puts[0])


def report(catalog, **fields):
    put(catalog, *changes.report(replace(RUNNING, **fields), 0).puts[0])


def assign(catalog, unit="web.service", machine=ONE, desired=JobState.LAUNCHED):
    put(catalog, f"placed/{machine}/{unit}", changes.encode_assignment(Assignment(desired), ""))


@pytest.fixture
def catalog():
    found = Catalog()
    join(found)
    assign(found)
    report(found)
    return found


def test_the_address_is_the_reported_one_or_the_machines(catalog):
    assert catalog.record(WEB) == record("web.service", "web", "192.0.2.1")
    report(catalog, address="10.244.1.2", ports=("http:80/tcp",))
    assert catalog.record(WEB) == record("web.service", "web", "10.244.1.2", "http:80")


@pytest.mark.parametrize(
    "event",
    [
        lambda catalog: report(catalog, active="failed"),
        lambda catalog: report(catalog, sub="exited"),
        lambda catalog: report(catalog, health=Health.STARTING),
        lambda catalog: report(catalog, health=Health.UNHEALTHY),
        lambda catalog: report(catalog, address="not an address"),
        lambda catalog: put(catalog, f"states/{ONE}/web.service", b"["),
        lambda catalog: put(catalog, f"machines/{ONE}", None),
        lambda catalog: put(catalog, f"placed/{ONE}/web.service", None),
        lambda catalog: assign(catalog, desired=JobState.INACTIVE),
    ],
)
def test_a_record_disappears(catalog, event):
    catalog.changed.clear()
    event(catalog)
    assert catalog.changed == {WEB} and catalog.record(WEB) is None


@pytest.mark.parametrize("vouched", [(), (WEB,)])
def test_a_unit_without_an_assignment_has_a_record_only_if_it_had_one(vouched):
    catalog = Catalog(vouched)
    join(catalog, kept=("web.service",))
    report(catalog)
    assert (catalog.record(WEB) is not None) == bool(vouched)


def test_the_exact_spelling_owns_a_label_even_while_it_is_down(catalog):
    copy = "a_b@X.service", ONE
    assign(catalog, copy[0])
    report(catalog, name=copy[0])
    assert catalog.record(copy).name == "x.a-b"
    catalog.changed.clear()
    assign(catalog, "a-b.service", TWO)
    assert copy in catalog.changed and catalog.record(copy).name.startswith("x.a-b-")
