import signal
import subprocess
import sys

from services.etcd.ctl.v2.commands.interrupt import exit_on_interrupt

# Another thread gets the signal, so the read goes on, as after a signal that came just before it.
BLOCKED = """
import os, signal, threading
from services.etcd.ctl.v2.commands.interrupt import exit_on_interrupt

with exit_on_interrupt():
    threading.Timer(0.1, signal.raise_signal, [signal.SIGINT]).start()
    os.read(os.pipe()[0], 1)
"""


def test_an_interrupt_ends_a_call_that_it_did_not_interrupt():
    assert subprocess.run([sys.executable, "-c", BLOCKED], timeout=60).returncode == 0


def test_the_block_leaves_signals_as_they_were():
    before = signal.getsignal(signal.SIGINT)
    with exit_on_interrupt():
        assert signal.getsignal(signal.SIGINT) is not before
    assert signal.getsignal(signal.SIGINT) is before
