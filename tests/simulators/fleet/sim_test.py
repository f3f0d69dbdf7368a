"""Invariant tests under simulated faults. The seed in a test's ID reproduces its run."""

from __future__ import annotations

import pytest

from services.fleet.model import CutOff
from tests.simulators.fleet.faults import LOSSES, Scenario, other_version
from tests.simulators.fleet.machine import HEARTBEAT_S
from tests.simulators.fleet.world import TTL_S


# With 9, two reports of one unit are in flight. With 136, an agent is killed while it stops units.
@pytest.mark.parametrize(
    "seed", [0, 9, 136, *(pytest.param(seed, marks=pytest.mark.costly) for seed in range(1, 6))]
)
def test_random_faults(seed):
    scenario = Scenario(seed)
    scenario.play(60)
    assert scenario.world.violations == []
    assert scenario.convergence_errors() == []


@pytest.mark.parametrize("seed", range(4))
def test_update_causes_no_downtime(seed):
    scenario = Scenario(seed)
    world = scenario.world
    for name, unit in world.units.items():
        requirements = unit.requirements
        if requirements.cut_off is CutOff.KEEP and not requirements.is_global:
            world.must_stay_up.add(name)
    for name in sorted(world.must_stay_up):
        world.submit(other_version(world.units[name]))
    world.run(60)
    assert world.must_stay_up
    assert world.violations == []
    assert scenario.convergence_errors() == []


@pytest.mark.costly
@pytest.mark.parametrize("seed", range(3))
@pytest.mark.parametrize("loss", LOSSES)
def test_failover_time_after_losing_a_machine(loss, seed):
    scenario = Scenario(seed)
    # A machine that can still send may renew its lease once more.
    late = HEARTBEAT_S if loss == "inbound traffic dropped" else 0
    assert scenario.lose_machine(LOSSES[loss]) <= TTL_S + late + 2
    assert scenario.world.violations == []
    assert scenario.convergence_errors() == []


@pytest.mark.costly
@pytest.mark.parametrize("seed", range(3))
@pytest.mark.parametrize("fault", [Scenario.registry_outage, Scenario.kill_agents])
def test_units_survive_a_control_plane_outage(fault, seed):
    scenario = Scenario(seed)
    before = scenario.starts()
    fault(scenario)
    assert scenario.starts() == before
    assert scenario.world.violations == []
    assert scenario.convergence_errors() == []


@pytest.mark.costly
@pytest.mark.parametrize("seed", range(3))
def test_unit_changes_during_leader_failovers(seed):
    scenario = Scenario(seed)
    scenario.kill_leaders()
    assert scenario.world.violations == []
    assert scenario.convergence_errors() == []
