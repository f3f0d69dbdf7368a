"""The timer with which a container follows its image's tag."""

from __future__ import annotations

import shlex

from services.containers.host import gear_command
from services.containers.model.container import Container
from services.containers.model.names import podman_name
from services.containers.units import syntax


def timer_names(container: Container) -> list[str]:
    return [f"{podman_name(container.name)}:update.timer"] if container.settings.auto_update else []


def texts(container: Container) -> dict[str, str]:
    """Return the timer and its service by unit name. The container's unit starts the timer."""
    if not container.settings.auto_update:
        return {}
    unit = [f"Description=Update of container {container.name}"]
    service = [
        "Type=oneshot",
        f"ExecStart={shlex.join(gear_command())} update --scheduled {container.name}",
        # After a rollback of the OS, an older gear may lack this command and exit with 2. The unit
        # shall not fail every day for that.
        "SuccessExitStatus=2",
    ]
    sections = {
        "timer": {"Unit": unit, "Timer": ["OnCalendar=daily", "RandomizedDelaySec=15min"]},
        "service": {"Unit": unit, "Service": service},
    }
    return {
        f"{podman_name(container.name)}:update.{kind}": syntax.unit(container.name, content)
        for kind, content in sections.items()
    }
