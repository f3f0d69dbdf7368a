"""Make labs wait for one another when the user's inotify instances would run out.

A lab is a few test systems, each with its own systemd. Linux allows each user 128 instances by
default, and a system takes about 14. So all of a user's processes share a number of *slots*, one
for each system that fits. The rules are:

- A process starts its first system once five slots are free, and takes three of them. Three are
  enough for most labs, and the other two leave room for a lab to grow to five systems. If there are
  fewer than five slots in all, the process waits until all of them are free.
- For its fourth system, a process takes two more slots at once, or none. Otherwise two labs of five
  systems could each take four of eight slots, and wait for each other.
- From the sixth system on, each takes one more slot.
- A process that has systems running waits at most ten minutes for more slots, and then starts the
  next system without them.
- A process frees its slots when its last system ends.

For example, a server has nine slots. Two test processes take three each. A third process finds only
three free, and waits until one of the two has finished. A desktop that uses 60 instances has only
four slots, so one lab runs at a time there.

A slot is a Unix socket with an abstract name, so the kernel frees it however its process ends.
"""

import os
import random
import socket
import sys
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

PER_SYSTEM = 14
USUAL_LAB = 3
LARGE_LAB = 5
HINT = "sudo sysctl fs.inotify.max_user_instances=1024"

_LIMITS = ("/proc/sys/fs/inotify/max_user_instances", "/proc/sys/user/max_inotify_instances")
"""The limit of the host, and that of this user namespace."""
_POLL_S = 0.5
_LONGEST_WAIT_TO_GROW_S = 600.0


def limit() -> int:
    """Return how many instances this user may have."""
    return min(int(Path(path).read_text()) for path in _LIMITS if os.path.exists(path))


def capacity() -> int:
    """Return how many systems fit beside this user's other programs. It is at least one."""
    return max(1, (limit() - _used_outside_labs()) // PER_SYSTEM)


def _used_outside_labs() -> int:
    """Count the instances of this user's processes. Those of labs are in other PID namespaces."""
    own_namespace = os.readlink("/proc/self/ns/pid")
    count = 0
    for process in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):  # The process has ended, or is not ours to look at.
            is_ours = process.stat().st_uid == os.geteuid()
            if is_ours and os.readlink(process / "ns/pid") == own_namespace:
                count += sum(map(_is_inotify, (process / "fd").iterdir()))
    return count


def _is_inotify(descriptor: Path) -> bool:
    try:
        return os.readlink(descriptor) == "anon_inode:inotify"
    except FileNotFoundError:
        return False


class Slots:
    """The slots of one process. All instances with the same `name` share the capacity."""

    def __init__(self, name: str, count_capacity: Callable[[], int] = capacity) -> None:
        self._name = name
        self._count_capacity = count_capacity
        self._held: list[socket.socket] = []
        self._running = 0
        self._mutex = threading.Lock()

    @contextmanager
    def for_system(self) -> Iterator[None]:
        """Wait until another system fits, and keep its slot until the block ends."""
        self._wait()
        try:
            yield
        finally:
            with self._mutex:
                self._running -= 1
                if not self._running:
                    self._release(keep=0)

    def _wait(self) -> None:
        total = self._count_capacity()
        deadline = time.monotonic() + _LONGEST_WAIT_TO_GROW_S
        has_told = False
        while True:
            with self._mutex:
                has_waited_to_grow = self._running and time.monotonic() > deadline
                if self._make_room(total) or has_waited_to_grow:
                    self._running += 1
                    return
            if not has_told:
                has_told = True
                print(
                    f"note: waiting for another lab, because only {total} systems fit into this"
                    f" user's {limit()} inotify instances\nhint: {HINT}",
                    file=sys.stderr,
                )
            # Two processes that look for slots at the same moment may each get too few. A random
            # delay keeps them from colliding again.
            time.sleep(_POLL_S * random.uniform(0.5, 1.5))

    def _make_room(self, total: int) -> bool:
        """Return whether another system may start now."""
        if not self._running:
            # Take five slots to see that they are free, and then keep only three.
            is_admitted = self._take(min(LARGE_LAB, total), total)
            self._release(keep=USUAL_LAB if is_admitted else 0)
            return is_admitted
        has_all_slots = len(self._held) >= total  # Then waiting cannot help.
        return has_all_slots or self._grow(total)

    def _grow(self, total: int) -> bool:
        """Get a slot for another system of a running lab, and return whether there is one.

        If the process has no spare slot, it grows to five slots, or beyond five by one. If it
        cannot get all of those, it gives back the new ones.
        """
        before = len(self._held)
        if self._running < before:
            return True
        if self._take(min(max(LARGE_LAB, before + 1), total), total):
            return True
        self._release(keep=before)
        return False

    def _take(self, wanted: int, total: int) -> bool:
        """Take free slots until this process has `wanted` of them. Return whether it has."""
        for number in range(total):
            if len(self._held) >= wanted:
                break
            slot = socket.socket(socket.AF_UNIX)
            try:
                slot.bind(f"\0{self._name}-{number}")
            except OSError:
                slot.close()
            else:
                self._held.append(slot)
        return len(self._held) >= wanted

    def _release(self, keep: int) -> None:
        while len(self._held) > keep:
            self._held.pop().close()


SLOTS = Slots(f"strake-lab-{os.geteuid()}")
