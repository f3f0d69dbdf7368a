"""The jobs that fleetd and the boot start: `python -m services.config.group_config JOB`."""

from __future__ import annotations

import json
import sys
from collections.abc import Sequence
from contextlib import nullcontext
from pathlib import Path

from services.config.errors import ConfigError
from services.config.group_config.store import Store
from services.config.group_config.system import System
from services.lib.systemd.notify import sd_notify

# Each job imports its own modules: a change of a key must not wait for the planner to load.


def check() -> int:
    """Validate the config on standard input, and print the result as JSON."""
    from services.config import limits
    from services.config.group_config import check

    data = limits.read_bounded(sys.stdin.buffer)
    print(json.dumps(check.check(data, check.ShippedRelease(), Path("/proc/cmdline").read_text())))
    return 0


def apply(store: Store, system: System) -> int:
    """Carry out fleetd's request. A config that fails is a result, and not a failure of the job."""
    from services.config.group_config import transaction

    if request := store.request():
        transaction.attempt(request, store, system)
        (store.runtime / "request.json").unlink()
    return 0


def revert(store: Store, system: System) -> int:
    """Clean up after an `apply` that was killed."""
    from services.config.group_config.revert import finish

    try:
        finish(store, system)
    finally:
        (store.runtime / "request.json").unlink(missing_ok=True)
    return 0


def render(store: Store, system: System) -> int:
    """Bring the files of templates up to date."""
    from services.config.group_config.templates.render import Renderer
    from services.config.group_config.templates.resources import Resource

    state = store.state()
    templates = [Resource(**fields) for fields in state.templates]
    renderer = Renderer(store, system, store.wanted(state))
    try:
        renderer.render(templates, system.ask(state.watched).keys)
    except ConfigError as error:
        print(f"the files stay as they are: {error.message}")
        store.save_template_problems(store.template_problems(), retry=True)
        return 0
    renderer.reload(templates)
    problems = list(renderer.problems.messages.values())
    for problem in set(problems).difference(store.template_problems()):
        print(f"<4>{problem}")  # a warning in the journal
    store.save_template_problems(problems, retry=renderer.problems.retry)
    return 0


def restore(store: Store, system: System) -> int:
    """Restore the files, early in the boot."""
    from services.config.group_config import boot

    boot.restore_files(store, system)
    return 0


def start(store: Store, system: System) -> int:
    """Run the commands, later in the boot."""
    from services.config.group_config import boot

    failures = boot.start_units(store, system, lambda: sd_notify("READY=1"))
    for failure in failures:
        print(f"<3>{failure}")  # an error in the journal
    return 1 if failures else 0


_JOBS = {job.__name__: job for job in (apply, revert, render, restore, start)}


def main(argv: Sequence[str]) -> int:
    """Run a job and return its exit status."""
    name = " ".join(argv)
    if name != "check" and name not in _JOBS:
        print(f"usage: services.config.group_config check|{'|'.join(_JOBS)}", file=sys.stderr)
        return 2
    try:
        if name == "check":
            return check()
        store = Store()
        with nullcontext() if name == "start" else store.locked():  # a unit may take long to start
            return _JOBS[name](store, System())
    except ConfigError as error:
        print(error.render(), file=sys.stderr)
    except OSError as error:
        print(f"error: {error}", file=sys.stderr)
    return 1


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
