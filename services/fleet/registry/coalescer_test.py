"""Tests for request coalescing."""

import asyncio
import random

import pytest

from services.fleet.registry.coalescer import Coalescer
from services.lib.runtime import tasks
from services.lib.runtime.tasks import cancel


class SlowDoubler:
    """A batch function that doubles its inputs once `proceed` is set."""

    def __init__(self):
        self.batches, self.proceed = [], asyncio.Event()

    async def __call__(self, numbers):
        self.batches.append(list(numbers))
        await self.proceed.wait()
        if 13 in numbers:
            raise ValueError("13")
        return [2 * number for number in numbers]


def run(test):
    async def body():
        slow = SlowDoubler()
        async with asyncio.timeout(60):
            await test(slow, Coalescer(slow))

    tasks.run(body())


async def start_calls(slow, coalescer, *numbers):
    """Start one call per number, with the first already in flight when the others arrive."""
    started = [asyncio.create_task(coalescer(numbers[0]))]
    while not slow.batches:
        await asyncio.sleep(0)
    started += [asyncio.create_task(coalescer(number)) for number in numbers[1:]]
    await asyncio.sleep(0)
    return started


def test_concurrent_calls_share_a_batch():
    async def test(slow, coalescer):
        started = await start_calls(slow, coalescer, 1, 2, 3, 4)
        slow.proceed.set()
        assert await asyncio.gather(*started) == [2, 4, 6, 8]
        assert await coalescer(5) == 10
        assert slow.batches == [[1], [2, 3, 4], [5]]

    run(test)


def test_cancelling_a_caller_does_not_affect_others():
    async def test(slow, coalescer):
        first, second, third = await start_calls(slow, coalescer, 1, 2, 3)
        first.cancel()
        second.cancel()
        slow.proceed.set()
        assert await third == 6

    run(test)


def test_error_reaches_every_caller_in_the_batch():
    async def test(slow, coalescer):
        first, *others = await start_calls(slow, coalescer, 1, 13, 3)
        slow.proceed.set()
        assert await first == 2
        for task in others:
            with pytest.raises(ValueError, match="13"):
                await task
        assert await coalescer(5) == 10

    run(test)


def test_the_batch_ends_with_its_last_caller():
    async def test(slow, coalescer):
        await cancel(*await start_calls(slow, coalescer, 1, 2))
        assert asyncio.all_tasks() == {asyncio.current_task()}
        slow.proceed.set()
        assert await coalescer(5) == 10
        assert slow.batches == [[1], [5]]

    run(test)


@pytest.mark.parametrize("seed", range(30))
def test_every_caller_that_is_not_cancelled_gets_its_own_result(seed):
    async def double(numbers):
        for _ in range(rng.randrange(4)):
            await asyncio.sleep(0)
        return [2 * number for number in numbers]

    async def body():
        coalescer, calls, cancelled = Coalescer(double), [], set()
        for _ in range(200):
            if (choice := rng.random()) < 0.2:
                calls.append(asyncio.create_task(coalescer(len(calls))))
            elif choice < 0.4 and calls and calls[-1].cancel():
                cancelled.add(len(calls) - 1)
            else:
                await asyncio.sleep(0)
        assert not (await asyncio.wait(calls, timeout=60))[1]
        assert all(calls[n].result() == 2 * n for n in set(range(len(calls))) - cancelled)
        assert asyncio.all_tasks() == {asyncio.current_task()}

    rng = random.Random(seed)
    tasks.run(body())
