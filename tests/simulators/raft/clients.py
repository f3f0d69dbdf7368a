"""The simulated workload: client requests and operator actions."""

from __future__ import annotations

from services.etcd.raft.confchange import ChangeSingle, ChangeType, ConfChangeV2, Transition
from services.etcd.raft.errors import RaftError
from tests.simulators.raft.host import Host, ignore_expected
from tests.simulators.raft.world import World


def random_action(world: World) -> None:
    """Perform one random client or operator action on a running host."""
    up = [host for host in world.hosts.values() if host.up]
    if not up:
        return
    leaders = [host for host in up if host.is_leader]
    host = world.random.choice(leaders if leaders and world.random.random() < 0.5 else up)
    if world.random.random() < world.plan.campaign_share:
        world.force_campaigns(up)
        return
    if world.random.random() < world.plan.change_share:
        _change(world, leaders)
        return
    kind = world.random.random()
    try:
        if kind < world.plan.read_share:
            read(world, host)
        elif kind < 0.95 - world.plan.compact_share:
            propose(world, host)
        elif kind < 0.95:
            _compact(world, host)
        elif kind < 0.99:
            _transfer(world, host)
        else:
            host.node.forget_leader()
    except RaftError as error:
        ignore_expected(error)
    world.pump(host)


def propose(world: World, host: Host) -> None:
    """Propose a few entries with random data that identifies them.

    Raises ProposalDroppedError if the proposal is dropped.
    """
    sizes = [world.random.randrange(1, 40) for _ in range(world.random.choice((1, 1, 4)))]
    host.node.propose(*(world.random.randbytes(size) for size in sizes))


def read(world: World, host: Host) -> None:
    """Request a read, and record the highest index applied anywhere at this time."""
    context = world.random.randbytes(8)
    host.reads[context] = world.oracle.highest_applied
    host.node.read_index(context)


def _compact(world: World, host: Host) -> None:
    if not host.writing:
        host.compact(keep=world.random.choice((0, 3, 10)))


def _transfer(world: World, host: Host) -> None:
    host.node.transfer_leader(world.random.choice(list(world.hosts)))


def _change(world: World, leaders: list[Host]) -> None:
    if not leaders:
        return
    leader = world.random.choice(leaders)
    change = _draw_change(world, leader)
    if change is None:
        return
    try:
        leader.node.propose_conf_change(change)
    except RaftError as error:
        ignore_expected(error)
    world.pump(leader)


def _draw_change(world: World, leader: Host) -> ConfChangeV2 | None:
    """Draw a random configuration change. Return None if it would remove all voters."""
    random = world.random
    state = leader.node.conf_state
    if state.voters_outgoing:
        return ConfChangeV2()
    count = min(len(world.hosts), random.choice((1, 1, 2, 3)))
    nodes = random.sample(list(world.hosts), count)
    singles = tuple(ChangeSingle(random.choice(_KINDS), node) for node in nodes)
    non_voters = {single.node for single in singles if single.type is not ChangeType.ADD_NODE}
    if non_voters >= set(state.voters):
        return None
    return ConfChangeV2(singles, random.choice(list(Transition)))


_KINDS = (
    ChangeType.ADD_NODE,
    ChangeType.ADD_NODE,
    ChangeType.REMOVE_NODE,
    ChangeType.ADD_LEARNER_NODE,
)
