"""For every test: its CPU time is recorded, it may not be skipped, and it has a time limit.

Every test depends on this file, so a change to it or to one of its plugins runs them all again. The
plugins therefore import nothing else of the project.
"""

import gc
import os
import sys

pytest_plugins = [
    "tests.plugins.cpu_time",
    "tests.plugins.costly",
    "tests.plugins.no_skips",
    "tests.plugins.signals",
    "tests.plugins.time_limit",
    "tests.plugins.unit_tests",
]

# Neither a test nor a build that it starts may reach Debian's snapshot archive.
os.environ["STRAKE_DEBIAN_SNAPSHOT"] = "off"

# Hypothesis takes seconds to compute its Unicode tables. Its default directory is in the sandbox,
# so every batch would do that again. The virtual environment outlasts the sandboxes.
if sys.prefix != sys.base_prefix:
    os.environ.setdefault("HYPOTHESIS_STORAGE_DIRECTORY", os.path.join(sys.prefix, "hypothesis"))


def pytest_sessionstart() -> None:
    """Pause the garbage collector, which finds little to free while the tests are imported."""
    gc.disable()


def pytest_collection_finish() -> None:
    """Keep the garbage collector from scanning the imported modules again and again."""
    gc.freeze()
    gc.enable()
