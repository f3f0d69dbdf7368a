"""Commands from the CoreOS, Flatcar and Fedora CoreOS docs work verbatim."""

import time

from tests.compatibility.manuals import run_steps
from tools.lab import Backend, Lab


def test_documented_commands_work(way: Backend) -> None:
    clock = time.time() - time.monotonic()
    with Lab(way) as lab:
        assert list(run_steps(lab.start("one"), print)) == []
    # Nothing that runs in the guest may change the host's clock.
    assert abs(time.time() - time.monotonic() - clock) < 60
