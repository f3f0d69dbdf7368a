"""Faults of the network. They need a network namespace for each member."""

from collections.abc import Sequence

from services.lib import proc
from tests.faults.inject.injection import Injection
from tests.faults.processes import Member
from tests.harness.scenario import expect


async def isolate(fault: Injection) -> None:
    """Partition a member from all other members and from the clients."""
    await _while(fault, ["ip link set eth0 down"], ["ip link set eth0 up"])


async def isolate_from_peers(fault: Injection) -> None:
    """Partition a member from the other members, while clients still reach it."""
    await _cut(fault, fault.others)


async def cut_link(fault: Injection) -> None:
    """Partition two members from each other. Both still reach the others and the clients."""
    await _cut(fault, [fault.random.choice(fault.others)])


async def delay_packets(fault: Injection) -> None:
    """Queue a member's packets for up to a second."""
    await _throttle(fault, "rate 100kbit burst 3k latency 1s")


async def drop_packets(fault: Injection) -> None:
    """Drop the packets of a member that exceed a low rate."""
    await _throttle(fault, "rate 50kbit burst 1600 limit 1600")


async def _throttle(fault: Injection, parameters: str) -> None:
    """Use a token bucket filter, because some kernels lack netem."""
    await _while(
        fault, [f"tc qdisc add dev eth0 root tbf {parameters}"], ["tc qdisc del dev eth0 root"]
    )


async def _cut(fault: Injection, peers: Sequence[Member]) -> None:
    await _while(
        fault,
        [f"ip route add blackhole {peer.host}" for peer in peers],
        [f"ip route del blackhole {peer.host}" for peer in peers],
    )


async def _while(fault: Injection, begin: Sequence[str], end: Sequence[str]) -> None:
    namespace = fault.victim.prefix
    expect(bool(namespace), f"{fault.victim.name} has no network namespace")
    for command in begin:
        proc.run([*namespace, *command.split()])
    await fault.hold()
    for command in end:
        proc.run([*namespace, *command.split()])
