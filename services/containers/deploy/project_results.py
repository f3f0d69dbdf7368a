"""The result files of Compose projects, which let `--with` take a Compose file.

They are in the user's state directory, because a new file beside the Compose file would change a
build's context. Each lists `HOST/NAME` for the containers of one project, in start order.
"""

from __future__ import annotations

import os
from hashlib import sha256
from pathlib import Path
from urllib.parse import quote

from services.containers.api.errors import Invalid
from services.containers.deploy import source
from services.containers.deploy.local_files import read_text
from services.containers.deploy.request import Report
from services.lib import files

_SUFFIX = ".instances"
_MAX_BYTES = 1 << 20


def update(report: Report, location: str) -> str:
    """Replace the result of the project whose Compose file is at `location`, and return its path.

    The result is named after the first instance's host, which may have changed. A project without
    instances has no result, and the path is "". Raises OSError.
    """
    deployed = report.deployed

    def path_for(host: str) -> Path:
        return _directory(location) / f"{deployed.name}@{quote(host, safe='@')}{_SUFFIX}"

    for host in {step.get("From", step["On"]) for step in report.steps}:
        path_for(host).unlink(missing_ok=True)
    instances = [
        instance
        for name in deployed.start_order()
        if not deployed.components[name].is_job
        for instance in deployed.instances_of(name)
    ]
    if not instances:
        return ""
    path = path_for(instances[0].on)
    path.parent.mkdir(parents=True, exist_ok=True)
    files.write(path, "".join(f"{instance.on}/{instance.id}\n" for instance in instances).encode())
    return str(path)


def locators(location: str) -> list[str]:
    """Return a project's containers, if any. `location` is its result or its Compose file."""
    if location.endswith(_SUFFIX):
        paths = [Path(location)]
    else:
        paths = sorted(_directory(location).glob(f"*{_SUFFIX}"))
    if len(paths) > 1:
        raise Invalid(
            f"{source.origin_of(location)} is deployed under several names or on several hosts",
            f"pass one of {', '.join(map(str, paths))}",
        )
    return read_text(paths[0], _MAX_BYTES).split() if paths else []


def _directory(location: str) -> Path:
    state = os.environ.get("XDG_STATE_HOME") or os.path.expanduser("~/.local/state")
    key = sha256(os.fsencode(source.origin_of(location))).hexdigest()[:16]
    return Path(state, "gear/results", key)
