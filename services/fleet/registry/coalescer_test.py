"""Calls that are made together."""

import asyncio

import pytest

from services.fleet.registry.coalescer import Coalescer


class Slow:
    """Answers with the double, when it may."""

    def __init__(self):
        self.asked, self.may = [], asyncio.Event()

    async def __call__(self, numbers):
        self.asked.append(list(numbers))
        await self.may.wait()
        if 13 in numbers:
            raise ValueError("13")
        return [2 * number for number in numbers]


def run(test):
    async def body():
        slow = Slow()
        async with asyncio.timeout(60):
            await test(slow, Coalescer(slow))

    asyncio.run(body())


async def begun(slow, joined, *numbers):
    """The first is under way when the others come."""
    tasks = [asyncio.create_task(joined(numbers[0]))]
    while not slow.asked:
        await asyncio.sleep(0)
    tasks += [asyncio.create_task(joined(number)) for number in numbers[1:]]
    await asyncio.sleep(0)
    return tasks


def test_who_comes_meanwhile_goes_together():
    async def test(slow, joined):
        tasks = await begun(slow, joined, 1, 2, 3, 4)
        slow.may.set()
        assert await asyncio.gather(*tasks) == [2, 4, 6, 8]
        assert await joined(5) == 10
        assert slow.asked == [[1], [2, 3, 4], [5]]

    run(test)


def test_who_leaves_takes_nobody_along():
    async def test(slow, joined):
        first, second, third = await begun(slow, joined, 1, 2, 3)
        first.cancel()
        second.cancel()
        slow.may.set()
        assert await third == 6

    run(test)


def test_all_hear_of_an_error():
    async def test(slow, joined):
        first, *others = await begun(slow, joined, 1, 13, 3)
        slow.may.set()
        assert await first == 2
        for task in others:
            with pytest.raises(ValueError, match="13"):
                await task
        assert await joined(5) == 10

    run(test)
