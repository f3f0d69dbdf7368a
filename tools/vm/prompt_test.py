import math
import socket
import time
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pytest

from tools.vm.errors import VmError, VmTimeout
from tools.vm.prompt import wait_login
from tools.vm.serial import Serial
from tools.vm.spec import Accel, DirectBoot, VmSpec

STALLED = "[ 22.6] rcu: \tPossible timer handling issue on cpu=0 timer-softirq=20\n"
SOON = 0.2


@dataclass
class Guest:
    """A fake guest that writes the next text on each boot. It also acts as its own monitor."""

    boots: list[str]
    accel: Accel = Accel.TCG
    resets: int = 0
    while_busy: list[str] = field(default_factory=list)
    """What it writes after each look at its disk, which is in use until this list is empty."""
    wires: tuple[socket.socket, socket.socket] = field(default_factory=socket.socketpair)

    def __post_init__(self) -> None:
        self.console = Serial(self.wires[0], time.monotonic())
        self.monitor: Any = self
        self.spec = VmSpec("t", DirectBoot(Path("/k"), ""), accel=self.accel)
        self.start()

    def start(self) -> None:
        before = self.console.mark()
        self.wires[1].sendall(self.boots.pop(0).encode() + b"\nwritten\n")
        self.console.wait_for("^written", 60, before)

    def disk_idle_seconds(self) -> float:
        if not self.while_busy:
            return math.inf
        self.wires[1].sendall(self.while_busy.pop(0).encode())
        return 0

    def reset(self) -> None:
        self.resets += 1
        self.start()


@pytest.fixture
def guests() -> Iterator[list[Guest]]:
    made: list[Guest] = []
    yield made
    for guest in made:
        guest.console.close()
        guest.wires[1].close()


@pytest.mark.parametrize(
    ("boots", "accel", "resets"),
    [
        pytest.param(["box login: "], Accel.TCG, 0, id="prompt"),
        pytest.param(["box login: [  OK  ] Finished x"], Accel.TCG, 0, id="message-behind-it"),
        pytest.param([STALLED, "box login: "], Accel.TCG, 1, id="lost-timer"),
        pytest.param([STALLED, STALLED, "box login: "], Accel.TCG, 2, id="lost-twice"),
        pytest.param(["", "box login: "], Accel.TCG, 1, id="silence"),
        pytest.param([STALLED + "box login: "], Accel.KVM, 0, id="kvm-recovers"),
    ],
)
def test_prompt_is_found(guests: list[Guest], boots: list[str], accel: Accel, resets: int) -> None:
    guest = Guest(boots, accel)
    guests.append(guest)
    wait_login(guest, idle_timeout=SOON)  # type: ignore[arg-type]
    assert guest.resets == resets


def test_a_second_wait_ignores_the_boot_that_hung(guests):
    guest = Guest([STALLED, "box login: ", "box login: "])
    guests.append(guest)
    for _ in range(2):
        wait_login(guest, idle_timeout=SOON)
    assert guest.resets == 1


def test_a_slow_machine_that_uses_its_disk_is_not_reset(guests: list[Guest]) -> None:
    guest = Guest([""], while_busy=["", "", "box login: \n", ""])
    guests.append(guest)
    wait_login(guest, idle_timeout=SOON)  # type: ignore[arg-type]
    assert guest.resets == 0


def test_a_machine_that_only_uses_its_disk_times_out(guests: list[Guest]) -> None:
    guest = Guest([""], Accel.KVM, while_busy=[""] * 20)
    guests.append(guest)
    with pytest.raises(VmTimeout):
        wait_login(guest, idle_timeout=SOON)  # type: ignore[arg-type]
    assert guest.while_busy


@pytest.mark.parametrize(
    ("boots", "accel"),
    [
        pytest.param(["Last login: Thu Dec 17"] * 4, Accel.TCG, id="somebody-logged-in"),
        pytest.param([STALLED], Accel.KVM, id="stalled-under-kvm"),
        pytest.param([STALLED] * 4, Accel.TCG, id="stalls-again-and-again"),
    ],
)
def test_missing_prompt_times_out(guests: list[Guest], boots: list[str], accel: Accel) -> None:
    guest = Guest(boots, accel)
    guests.append(guest)
    with pytest.raises(VmTimeout):
        wait_login(guest, idle_timeout=SOON)  # type: ignore[arg-type]


@pytest.mark.parametrize(
    "shown",
    ["[ 1.0] Kernel panic - not syncing: VFS", "You are in emergency mode.", "Shell> "],
    ids=["panic", "emergency", "firmware"],
)
def test_fatal_patterns_abort_the_wait(guests: list[Guest], shown: str) -> None:
    guest = Guest([f"{shown}\nbox login: "])
    guests.append(guest)
    with pytest.raises(VmError, match="instead of"):
        wait_login(guest)  # type: ignore[arg-type]
    wait_login(guest, fatal=())  # type: ignore[arg-type]
