import asyncio

from services.fleet.scoped_tasks import Periods
from services.lib.runtime import tasks
from services.lib.runtime.tasks import cancel


def test_work_runs_once_in_each_period():
    async def test():
        periods, seen = Periods(), asyncio.Queue()

        async def work(value):
            seen.put_nowait(f"start {value}")
            try:
                await asyncio.Event().wait()
            finally:
                seen.put_nowait(f"end {value}")

        task = asyncio.create_task(periods.run(work))
        periods.begin(1)
        assert await seen.get() == "start 1"
        periods.begin(2)
        assert [await seen.get(), await seen.get()] == ["end 1", "start 2"]
        periods.end()
        assert await seen.get() == "end 2"
        await cancel(task)

    tasks.run(asyncio.wait_for(test(), 60))
