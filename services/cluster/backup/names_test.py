"""The DNS names of the units that machines keep after a restore on blank members."""

from services.cluster.dns.catalog import Catalog
from services.cluster.dns.testkit import ONE, TWO
from services.fleet.model import Assignment, FleetMachine, JobState
from services.fleet.registry import Item, changes
from services.fleet.unit_state import UnitState


def keep(catalog, machine, *units):
    puts = [*changes.join(FleetMachine(machine, "192.0.2.1", kept=units), 0).puts]
    for unit in units:
        puts += changes.report(UnitState(unit, machine, "h", "loaded", "active", "running"), 0).puts
    for key, value in puts:
        catalog.apply(Item(key, value, 1))


def test_a_machine_is_believed_once_and_takes_no_assigned_name():
    catalog = Catalog()
    keep(catalog, ONE, "new.service")
    assert not catalog.record(("new.service", ONE))
    catalog.is_restored = True
    keep(catalog, TWO)
    keep(catalog, ONE, "new.service", "db.service")
    keep(catalog, ONE, "new.service", "db.service", "later.service")
    assigned = changes.encode_assignment(Assignment(JobState.LAUNCHED), "")
    catalog.apply(Item(f"placed/{TWO}/db.service", assigned, 2))
    named = [n for n in ("new", "db", "later") if catalog.record((f"{n}.service", ONE))]
    assert named == ["new"]
