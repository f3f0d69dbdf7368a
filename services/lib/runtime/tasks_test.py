import asyncio
import os
import subprocess
import sys

import pytest

from services.lib.runtime import tasks


@pytest.mark.parametrize("turns", range(4))
def test_run_returns_while_a_forgotten_task_starts_a_child(turns):
    program = f"""
import asyncio
from services.lib.runtime import tasks
async def main():
    asyncio.create_task(asyncio.create_subprocess_exec("sleep", "0.05"))
    for _ in range({turns}):
        await asyncio.sleep(0)
tasks.run(main())
"""
    variables = {**os.environ, "PYTHONPATH": os.pathsep.join(sys.path)}
    subprocess.run([sys.executable, "-c", program], check=True, timeout=120, env=variables)


@pytest.mark.parametrize("turns", range(1, 10))
@pytest.mark.parametrize("stdin", [None, b"x" * 200_000], ids=["no input", "input"])
def test_a_cancelled_process_is_gone(turns, stdin, monkeypatch):
    started = []

    class Popen(subprocess.Popen):
        def __init__(self, *args, **options):
            super().__init__(*args, **options)
            started.append(self.pid)

    async def main():
        async with tasks.running(tasks.run_process(["sleep", "600"], stdin)):
            for _ in range(turns):
                await asyncio.sleep(0)
        assert asyncio.all_tasks() == {asyncio.current_task()}
        with pytest.raises(ProcessLookupError):
            os.kill(started[0], 0)

    monkeypatch.setattr(subprocess, "Popen", Popen)
    asyncio.run(main())


def test_a_process_gets_its_input_and_gives_its_output():
    data = b"x" * 500_000
    done = tasks.run(tasks.run_process(["sh", "-c", "cat; echo no >&2; exit 3"], data))
    assert (done.returncode, done.stdout, done.stderr) == (3, data, b"no\n")


def test_a_process_that_is_missing_or_slow_is_an_error():
    with pytest.raises(FileNotFoundError):
        tasks.run(tasks.run_process(["/absent"]))
    with pytest.raises(TimeoutError):
        tasks.run(tasks.run_process(["sleep", "600"], timeout=0.01))


def test_cleanup_finishes_although_the_owner_is_cancelled_too():
    async def main():
        cleaning, release, events = asyncio.Event(), asyncio.Event(), []

        async def work():
            try:
                await asyncio.Event().wait()
            finally:
                cleaning.set()
                await release.wait()
                events.append("clean")

        owner = tasks.Owner()
        owner.start(work())
        stopping = asyncio.create_task(owner.cancel())
        await cleaning.wait()
        stopping.cancel()
        asyncio.get_running_loop().call_soon(release.set)
        await asyncio.wait([stopping])
        assert stopping.cancelled()
        assert events == ["clean"]

    asyncio.run(main())


def test_the_first_error_ends_the_other_tasks():
    async def fail():
        raise KeyError

    async def main():
        with pytest.raises(KeyError):
            await tasks.until_first_error(asyncio.Event().wait(), fail())
        assert asyncio.all_tasks() == {asyncio.current_task()}

    asyncio.run(main())
