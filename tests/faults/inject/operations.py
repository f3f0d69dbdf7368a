"""What an operator does to a running cluster. A step without a response is checked and repeated."""

import shutil

import grpc

from services.etcd.api import rpc_pb2
from services.etcd.client import methods
from tests.faults.inject import hosts
from tests.faults.inject.injection import Injection, Testbed, retry, until_healthy
from tests.faults.processes import Member
from tests.harness import ports


async def compact(fault: Injection) -> None:
    """Compact the history that the watchers have received."""
    request = rpc_pb2.CompactionRequest(revision=fault.bed.watched(), physical=True)

    async def is_compacted() -> bool:
        try:
            await fault.bed.call(fault.victim, methods.COMPACT, request)
        except grpc.aio.AioRpcError as error:
            return "has been compacted" in (error.details() or "")
        return True

    await retry(is_compacted, "the history is compacted")


async def defragment(fault: Injection) -> None:
    """Defragment a member."""
    request = rpc_pb2.DefragmentRequest()
    await retry(
        lambda: fault.bed.call(fault.victim, methods.DEFRAGMENT, request), "it is defragmented"
    )


async def move_leader(fault: Injection) -> None:
    """Transfer the leadership to another member."""
    await _make_leader(fault.bed, fault.random.choice(await _followers(fault.bed)))


async def switch_release(fault: Injection) -> None:
    """Update a member, or roll it back, and make it the leader."""
    fault.victim.program = None if fault.victim.program else fault.bed.other_release
    await hosts.restart(fault)
    await _make_leader(fault.bed, fault.victim)


async def replace_member(fault: Injection) -> None:
    """Remove a member, add it again as a learner without data, and promote it."""
    bed = fault.bed
    victim = fault.victim
    witness = fault.others[0]

    async def entry() -> rpc_pb2.Member | None:
        return await _entry(bed, witness, victim.peer_url, linearizable=True)

    async def is_removed() -> bool:
        if listed := await entry():
            await bed.call(
                witness, methods.MEMBER_REMOVE, rpc_pb2.MemberRemoveRequest(ID=listed.ID)
            )
        return not listed

    async def is_added() -> bool:
        if not await entry():
            request = rpc_pb2.MemberAddRequest(peerURLs=[victim.peer_url], isLearner=True)
            await bed.call(witness, methods.MEMBER_ADD, request)
        return all([await _entry(bed, other, victim.peer_url) for other in fault.others])

    async def is_promoted() -> bool:
        listed = await entry()
        if listed and listed.isLearner:
            await bed.call(
                witness, methods.MEMBER_PROMOTE, rpc_pb2.MemberPromoteRequest(ID=listed.ID)
            )
        return listed is not None and not listed.isLearner

    await retry(is_removed, f"{victim.name} is removed")
    victim.kill()
    shutil.rmtree(victim.data_dir / "member")
    await retry(is_added, f"{victim.name} is added")
    fault.cluster.start(victim, state="existing")
    await retry(is_promoted, f"{victim.name} is promoted")


async def missed_change(fault: Injection) -> None:
    """While one member is down, give another a new peer URL and make it the leader."""
    bed = fault.bed
    absent, moved = fault.random.sample(await _followers(bed), 2)
    witness = next(member for member in fault.cluster.members if member not in (absent, moved))
    absent.kill()
    old_url = moved.peer_url
    moved.peer_port = ports.reserve_one()

    async def is_updated() -> bool:
        if listed := await _entry(bed, witness, old_url):
            request = rpc_pb2.MemberUpdateRequest(ID=listed.ID, peerURLs=[moved.peer_url])
            await bed.call(witness, methods.MEMBER_UPDATE, request)
        return not listed

    await retry(is_updated, f"{moved.name} has a new peer URL")
    moved.kill()
    fault.cluster.start(moved)
    await _make_leader(bed, moved)
    fault.cluster.start(absent)


async def _entry(
    bed: Testbed, asked: Member, peer_url: str, linearizable: bool = False
) -> rpc_pb2.Member | None:
    request = rpc_pb2.MemberListRequest(linearizable=linearizable)
    listed = (await bed.call(asked, methods.MEMBER_LIST, request)).members
    return next((member for member in listed if peer_url in member.peerURLs), None)


async def _followers(bed: Testbed) -> list[Member]:
    leader = await bed.leader()
    return [member for member in bed.cluster.members if member is not leader]


async def _make_leader(bed: Testbed, member: Member) -> None:
    async def leads() -> bool:
        status = await bed.call(member, methods.STATUS, rpc_pb2.StatusRequest())
        if status.leader == status.header.member_id:
            return True
        request = rpc_pb2.MoveLeaderRequest(targetID=status.header.member_id)
        await bed.call(await bed.leader(), methods.MOVE_LEADER, request)
        return False

    await until_healthy(member)
    await retry(leads, f"{member.name} is the leader")
