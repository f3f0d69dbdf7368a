"""Corrects the system clock from the clock of the Hyper-V host, on Azure.

Azure has no NTP server of its own. It provides the host's time as a PTP clock, which
systemd-timesyncd cannot use. strake-host-clock.timer runs this program until timesyncd has reached
a server.
"""

from __future__ import annotations

import ctypes
import os
import sys
import time
from collections.abc import Callable

_DEVICE = "/dev/ptp_hyperv"
_SAMPLES = 5
_MAX_SLEW_NS = 400_000_000
"""A larger offset is stepped, as timesyncd does. Slewing this much takes about 13 minutes."""
_EARLIEST_NS = 1_700_000_000 * 10**9
"""Until the host has sent its first sample, the clock reads as a date long before this one."""


def offset(host: Callable[[], int], system: Callable[[], int]) -> int:
    """Return by how many nanoseconds the host is ahead, from the quickest of several readings.

    Raises:
        ValueError: the host's clock is not set.
    """
    samples = []
    for _ in range(_SAMPLES):
        before = system()
        reading = host()
        after = system()
        if reading < _EARLIEST_NS:
            raise ValueError("the host has not provided its time")
        samples.append((abs(after - before), reading - (before + after) // 2))
    return min(samples)[1]


def correct(nanoseconds: int, step: Callable[[int], None], slew: Callable[[int], None]) -> None:
    """Correct a large offset at once, and a small one gradually, so that time does not go back."""
    if abs(nanoseconds) > _MAX_SLEW_NS:
        step(nanoseconds)
        print(f"stepped the clock by {nanoseconds / 1e9:+.3f} s")
    else:
        slew(nanoseconds)


def _step(nanoseconds: int) -> None:
    time.clock_settime_ns(time.CLOCK_REALTIME, time.time_ns() + nanoseconds)


def _slew(nanoseconds: int) -> None:
    delta = (ctypes.c_long * 2)(*divmod(nanoseconds // 1000, 10**6))  # struct timeval
    if ctypes.CDLL(None, use_errno=True).adjtime(delta, None):
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))


def main() -> int:
    """Correct the clock once."""
    try:
        with open(_DEVICE, "rb", buffering=0) as device:
            clock = ~device.fileno() << 3 | 3  # FD_TO_CLOCKID of clock_gettime(2)
            correct(offset(lambda: time.clock_gettime_ns(clock), time.time_ns), _step, _slew)
    except (OSError, ValueError) as error:
        print(f"cannot set the clock from {_DEVICE}: {error}", file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
