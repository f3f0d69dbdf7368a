"""A single simulation run, from bootstrap to the final liveness check."""

from __future__ import annotations

from dataclasses import dataclass
from random import Random

from services.etcd.raft.errors import RaftError
from tests.simulators.raft import clients
from tests.simulators.raft.host import ignore_expected
from tests.simulators.raft.invariants import SafetyError
from tests.simulators.raft.plan import Plan
from tests.simulators.raft.world import World

_RECOVERY_TICKS = 150
_RECOVERY_ROUNDS = 6


@dataclass(frozen=True, slots=True)
class Result:
    """The statistics of a run: the number of entries applied and of safety checks performed."""

    seed: int
    applied: int
    checks: int


def run_seed(seed: int, *, ticks: int, recover: bool) -> Result:
    """Simulate `ticks` ticks with faults. With `recover`, then check that the cluster recovers.

    Raises SafetyError, or a RaftError from a node, with a note that gives the seed.
    """
    random = Random(seed)
    world = World(Plan.draw(random, ticks), random)
    try:
        world.start_faults(clients.random_action)
        world.run(ticks)
        if recover:
            _recover(world)
    except (SafetyError, RaftError) as error:
        error.add_note(f"seed {seed}, {ticks} ticks, {world.plan}")
        raise
    return Result(seed, world.oracle.highest_applied, world.oracle.checks)


def _recover(world: World) -> None:
    """Stop the faults, and check that all remaining members catch up and apply a new entry."""
    world.stop_faults()
    for _ in range(_RECOVERY_ROUNDS):
        world.stop_removed_hosts()
        world.run(_RECOVERY_TICKS)
        target = world.oracle.highest_applied + 1
        for host in world.hosts.values():
            if host.is_leader:
                _propose_on(world, host.id)
        world.run(_RECOVERY_TICKS)
        if _converged(world, target):
            return
    if not _blocked_by_former_leader(world):
        raise SafetyError("no progress after fault injection stopped")


def _blocked_by_former_leader(world: World) -> bool:
    """Return whether a former leader that is no longer a voter has the longest log.

    A member that has not learned that the configuration change is complete still needs the former
    leader's vote. The former leader rejects the request because its own log is longer. This is a
    known liveness limitation when a leader removes or demotes itself and its last messages are
    lost. The leader may have stepped down immediately (`Config.step_down_on_removal`), or may have
    continued to lead and appended entries that no other node has.
    """
    newest = max(world.hosts.values(), key=lambda host: host.machine)
    longest = max(world.hosts.values(), key=lambda host: host.disk.storage.last_index())
    return longest.id not in newest.node.status().config.voters.incoming


def _propose_on(world: World, node: int) -> None:
    host = world.hosts[node]
    try:
        clients.propose(world, host)
    except RaftError as error:
        ignore_expected(error)
    world.pump(host)


def _converged(world: World, target: int) -> bool:
    leaders = [host for host in world.hosts.values() if host.is_leader]
    if not leaders:
        return False
    leader = max(leaders, key=lambda host: host.node.hard_state.term)
    machines = {world.hosts[node].machine for node in leader.members}
    return len(machines) == 1 and machines.pop()[0] >= target
