"""How a program loads its modules, runs its tasks and waits for others.

The parts, from top to bottom:

    compiled  an import hook that loads mypyc-compiled modules in place of their Python sources
    launcher  starts a command of the image quickly
    locks     locks between processes, with flock(2)
    retry     exponential backoff: how long to wait before the next attempt
    tasks     asyncio tasks, streams and child processes that never outlive their owner
"""
