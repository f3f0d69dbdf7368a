import subprocess
import sys

import pytest

from tests.plugins import signals

BATCH = """
import signal

def handler(number, frame):
    pass

def test_sets_a_handler():
    signal.signal(signal.SIGINT, handler)

def test_follows():
    assert signal.getsignal(signal.SIGINT) is not handler
"""


@pytest.mark.costly
def test_a_handler_does_not_reach_the_next_test(tmp_path):
    batch = tmp_path / "batch_test.py"
    batch.write_text(BATCH)

    def run(*options):
        command = [sys.executable, "-m", "pytest", *options, batch]
        return subprocess.run(command, capture_output=True, text=True).stdout

    assert "1 failed, 1 passed" in run()
    assert "2 passed" in run("-p", signals.__name__)
