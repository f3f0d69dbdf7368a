"""Never: more systems run than fit. In the end: every lab has run, whatever the order."""

import ctypes
import os
import random
import threading
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest

from tools.lab import inotify


@pytest.fixture(autouse=True)
def _quick_polls(monkeypatch):
    monkeypatch.setattr(inotify, "_POLL_S", 0.002)


@pytest.mark.parametrize("capacity", [5, 7, 9, 12])
@pytest.mark.parametrize("seed", range(3))
def test_labs_of_many_processes_take_turns(capacity, seed):
    name, dice = str(uuid.uuid4()), random.Random(seed)
    mutex, running, counts = threading.Lock(), set(), []

    def lab(size):
        slots = inotify.Slots(name, lambda: capacity)
        with ExitStack() as stack:
            for _ in range(size):
                stack.enter_context(slots.for_system())
                system = object()
                with mutex:
                    running.add(system)
                    counts.append(len(running))
                stack.callback(running.remove, system)
                time.sleep(0.001)

    sizes = [dice.randint(1, inotify.LARGE_LAB) for _ in range(12)]
    with ThreadPoolExecutor(len(sizes)) as pool:
        list(pool.map(lab, sizes))
    assert len(counts) == sum(sizes)
    assert max(counts) <= capacity


def test_labs_that_fit_do_not_wait(capsys):
    name = str(uuid.uuid4())
    with ExitStack() as stack:
        for slots in (inotify.Slots(name, lambda: 9) for _ in range(2)):
            for _ in range(inotify.USUAL_LAB):
                stack.enter_context(slots.for_system())
    assert capsys.readouterr().err == ""


def test_a_lab_that_is_alone_never_waits(capsys):
    slots = inotify.Slots(str(uuid.uuid4()), lambda: 2)
    with ExitStack() as stack:
        for _ in range(6):
            stack.enter_context(slots.for_system())
    assert capsys.readouterr().err == ""


def test_the_instances_of_other_programs_count(monkeypatch):
    monkeypatch.setattr(inotify, "limit", lambda: 128)
    with ExitStack() as stack:
        for _ in range(2 * inotify.PER_SYSTEM):
            stack.callback(os.close, ctypes.CDLL(None).inotify_init())
        assert inotify.capacity() <= 128 // inotify.PER_SYSTEM - 2
