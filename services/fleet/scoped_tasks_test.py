import asyncio

from services.fleet.scoped_tasks import TaskScope
from services.lib.runtime import tasks
from services.lib.runtime.tasks import cancel


def test_work_runs_once_in_each_period():
    async def test():
        scope, seen = TaskScope(), asyncio.Queue()

        async def work(value):
            seen.put_nowait(f"start {value}")
            try:
                await asyncio.Event().wait()
            finally:
                seen.put_nowait(f"end {value}")

        task = asyncio.create_task(scope.run(work))
        scope.begin(1)
        assert await seen.get() == "start 1"
        scope.begin(2)
        assert [await seen.get(), await seen.get()] == ["end 1", "start 2"]
        scope.end()
        assert await seen.get() == "end 2"
        await cancel(task)

    tasks.run(asyncio.wait_for(test(), 60))
