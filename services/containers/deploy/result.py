"""The result file of a deployment, which can be applied again or passed to `--with`."""

from __future__ import annotations

import json
import time
from pathlib import Path

from services.containers.api.errors import Invalid
from services.containers.deploy import file_format, source
from services.containers.deploy.description import Description
from services.lib import files
from services.lib.text.redaction import shown_location

FLEET = "fleet://"
"""The value of `On` for an instance that fleet places."""


def write(deployed: Description, origin: str) -> Path:
    """Write the result into the working directory, under geard's name for it. Raises OSError."""
    text = json.dumps(file_format.to_json(deployed), indent=2) + "\n"
    has_variables = any(component.variables for component in deployed.components.values())
    is_secret = has_variables or any(instance.variables for instance in deployed.instances)
    now = time.time()
    # Runs within one second must not overwrite each other's results.
    while (path := Path(source.base_name(origin) + _stamp(now))).exists():
        now += 1
    files.write(path, text.encode(), mode=0o600 if is_secret else None)
    return path


def locators(path: str) -> list[str]:
    """Return `HOST/NAME` for each instance in a result file. Raises Invalid."""
    found = source.load(path)
    jobs = {name for name, component in found.components.items() if component.is_job}
    instances = [
        instance for instance in found.instances if instance.on and instance.component not in jobs
    ]
    if not instances:
        hint = "pass the result file that `gear deploy` has written"
        raise Invalid(f"{shown_location(path)} lists no deployed instances", hint)
    if any(instance.on == FLEET for instance in instances):
        raise Invalid(f"fleet runs the instances of {shown_location(path)}", "use fleetctl")
    return [f"{instance.on}/{instance.id}" for instance in instances]


def _stamp(seconds: float) -> str:
    return time.strftime(".%Y%m%d-%H%M%S", time.localtime(seconds))
