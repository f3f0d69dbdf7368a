"""Faults of processes and of the machines that they run on."""

import asyncio
import signal
from contextlib import suppress

from tests.faults import shifted_clock
from tests.faults.inject.injection import RECOVERY_SECONDS, Injection, retry
from tests.faults.v2_stub import V2Stub
from tests.harness.scenario import expect

_JUMP_SECONDS = 30 * 86400
_PROBE_SECONDS = 6


async def kill(fault: Injection) -> None:
    """Kill a member with SIGKILL."""
    fault.victim.kill()
    await fault.hold()
    fault.cluster.start(fault.victim)


async def kill_two(fault: Injection) -> None:
    """Cut the power of two members, a majority of three, and start them one by one."""
    victims = [fault.random.choice(fault.others), fault.victim]
    for member in victims:
        fault.bed.cut_power(member)
    for member in victims:
        await asyncio.sleep(fault.seconds / 2)
        fault.cluster.start(member)


async def power_cut(fault: Injection) -> None:
    """Cut the power of all members at once."""
    for member in fault.cluster.members:
        member.signal(signal.SIGKILL)
    for member in fault.cluster.members:
        fault.bed.cut_power(member)
    for member in fault.cluster.members:
        fault.cluster.start(member)


async def pause(fault: Injection) -> None:
    """Pause a member with SIGSTOP."""
    fault.victim.signal(signal.SIGSTOP)
    await fault.hold()
    fault.victim.signal(signal.SIGCONT)


async def suspend(fault: Injection) -> None:
    """Pause all members, as a suspended host would, then resume them one by one."""
    members = fault.random.sample(fault.cluster.members, len(fault.cluster.members))
    for member in members:
        member.signal(signal.SIGSTOP)
    await fault.hold()
    for member in members:
        member.signal(signal.SIGCONT)
        await asyncio.sleep(fault.random.uniform(0, 2))


async def restart(fault: Injection) -> None:
    """Stop a member gracefully with SIGTERM, and restart it immediately."""
    status = await asyncio.to_thread(fault.victim.stop, RECOVERY_SECONDS)
    expected = -signal.SIGTERM if fault.cluster.program.is_upstream else 0
    expect(status == expected, f"{fault.victim.name} exited with status {status} on SIGTERM")
    fault.cluster.start(fault.victim)


async def clock_jump(fault: Injection) -> None:
    """Move a member's wall clock by 30 days. That must be logged, and end no v2 key's TTL."""
    victim = fault.victim
    stub = V2Stub(victim.endpoint, fault.cluster.certificate)
    key = f"/clock/{victim.name}"

    async def has_key(method: str, parameters: dict[str, str]) -> bool:
        with suppress(OSError):
            response, _ = await stub.call(method, key, parameters, 5.0)
            expect(response.get("errorCode") != 100, "a wrong clock has expired a v2 key")
            return "node" in response
        return False

    async def is_logged() -> bool:
        return b"clock drift" in victim.log.read_bytes()

    await retry(lambda: has_key("PUT", {"value": "x", "ttl": "86400"}), "a v2 key is written")
    shifted_clock.set_offset(victim.data_dir, fault.random.choice((-1, 1, 1)) * _JUMP_SECONDS)
    await fault.hold()
    await retry(is_logged, "the wrong clock is logged")
    shifted_clock.set_offset(victim.data_dir, 0)
    await retry(lambda: has_key("GET", {"quorum": "true"}), "the v2 key is read")
    stub.close()
    await asyncio.sleep(_PROBE_SECONDS)  # Until then, the next wrong clock would have a majority.
