"""Run unit tests again, under the image's Python.

Pants runs tests with Python 3.15. The image has the older Python of Debian's stable release,
and Debian's versions of PyYAML, cryptography and jeepney.
"""

import os
import tempfile
from pathlib import Path

from services.lib.proc import Completed, run

ROOT = Path(__file__).resolve().parents[2]
LEFT_OUT = (
    # It tests JavaScript.
    "services/fleet/api/web_page_test.py",
    # services/etcd/compiled_modules_test.py runs its tests under this Python.
    "services/lib/transport",
)


def run_python(python: Path, *arguments: str) -> Completed:
    """Run the result of `tests.harness.python.image_python` in the source tree."""
    env = {name: os.environ[name] for name in ("HOME", "XDG_CACHE_HOME") if name in os.environ}
    env |= {"PYTHONPATH": str(ROOT), "PYTHONPYCACHEPREFIX": str(python.parents[1] / "pycache")}
    return run([python, *arguments], cwd=ROOT, env=env, check=False)


def assert_passes(python: Path, path: str) -> None:
    """Run the tests in a file or directory."""
    options = ("-q", "-p", "no:cacheprovider", *(f"--ignore={each}" for each in LEFT_OUT))
    # The suites write gigabytes, which pytest would keep.
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as scratch:
        done = run_python(python, "-m", "pytest", *options, f"--basetemp={scratch}", path)
    assert done.returncode == 0, done.text[-20_000:] + done.stderr.decode()
