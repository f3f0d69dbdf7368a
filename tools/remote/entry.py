"""The program that runs on a worker: `entry.py STORE SPEC OUTPUT...`.

It runs the ordinary step driver, on a store that arrived with the action and already holds every
package. It is sent as a script, so it may import only the driver and the driver's imports.
"""

import os
import sys
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from services.lib.files import remove_tree
from tools.sandbox import step

CACHE_ENV = "STRAKE_WORKER_CACHE"
"""The variable in which a worker can name a directory that outlives the action."""


def main(store: Path, spec: Path, outputs: Sequence[str]) -> int:
    """Run a step, and fail unless it wrote all `outputs`, so that no server caches the result."""
    parsed = step.StepSpec.parse(spec.read_text())
    # Workers create the parents of the outputs, but a step expects an empty directory.
    if parsed.out.exists():
        remove_tree(parsed.out)
    store.mkdir(exist_ok=True)
    if cache := os.environ.get(CACHE_ENV):
        Path(cache, "tools").mkdir(exist_ok=True)
        (store / "tools").symlink_to(Path(cache, "tools"))
    status = step.main(["--store", str(store), "--spec", str(spec)])
    with suppress(ChildProcessError):
        os.wait()  # for the process that removes the driver's scratch directory
    if not cache and (store / "tools").exists():
        remove_tree(store / "tools")  # Not every server can remove read-only directories.
    missing = [name for name in outputs if not (parsed.out / name).is_file()]
    if status == 0 and missing:
        print(f"error: {parsed.name} did not produce {', '.join(missing)}", file=sys.stderr)
        return 1
    return status


if __name__ == "__main__":
    sys.exit(main(Path(sys.argv[1]), Path(sys.argv[2]), sys.argv[3:]))
