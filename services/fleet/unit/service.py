"""What a unit's own systemd settings say about how it runs: as a job, or with containers."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence

from services.fleet.model import Option
from services.fleet.unit.quantities import TRUE_VALUES
from services.fleet.unit.text import joined

_CLIENT = r"\b(?:docker|podman)\s+(?:container\s+)?"
_DETACHED = re.compile(
    rf"{_CLIENT}(?:run\b.*\s(?:--detach(?!=false)|-[it]*d[it]*)\b|start\b(?!.*\s(?:-i?a|--attach)))"
    r"|\bcompose\b.*\sup\b.*\s(?:-d|--detach)\b"
)
"""Matches `docker run -d`, `docker start` without `-a`, and `compose up -d`."""
_START = re.compile(rf"{_CLIENT}start((?:\s+[\w%@.=-]+)+)")
"""Matches `docker start -a web`. The group has the flags and the names."""
_RUN = re.compile(rf"(?:^[-+!:]*|[\s'\";])(?:/usr)?(?:/bin/)?(?<![\w.-]){_CLIENT}(?:run|start)\s")
"""Matches `/usr/bin/docker run` or `start`, also after a prefix or in a shell command."""
_ELSEWHERE = re.compile(r"\b(?:sudo|su|runuser|ssh|DOCKER_HOST|CONTAINER_HOST)\b")
"""The words by which a container is run as another user, or on another host."""
_RESTART_POLICY = re.compile(
    rf"{_CLIENT}(?:run|create)\b.*\s--restart[= ](?:always|unless-stopped)"
)


def setting(options: Sequence[Option], name: str, section: str = "Service") -> str:
    """Return the last value of a setting, or an empty string."""
    values = [
        option.value for option in options if (option.section, option.name) == (section, name)
    ]
    return joined(values[-1]) if values else ""


def is_oneshot(options: Sequence[Option]) -> bool:
    """Return whether the unit is a service whose program is meant to end."""
    return setting(options, "Type") == "oneshot"


def is_job(options: Sequence[Option]) -> bool:
    """Return whether the unit's work is done, on whichever machine, once its program has ended.

    That is not so for a oneshot service that leaves something behind on its machine, or that
    accompanies another unit.
    """
    return (
        is_oneshot(options)
        and setting(options, "RemainAfterExit").lower() not in TRUE_VALUES
        and not any(setting(options, key, "Unit") for key in ("BindsTo", "PartOf"))
        and not detaches_container(options)
    )


def detaches_container(options: Sequence[Option]) -> bool:
    """Return whether a command of the unit starts a container in the background."""
    return any(map(_DETACHED.search, _start_commands(options)))


def runs_container(options: Sequence[Option]) -> bool:
    """Return whether the unit's program is a container that fleet will find on the machine.

    fleet does not find a container that is run as another user or on another host, or by podman
    without root.
    """
    commands = list(_start_commands(options, "ExecStart"))
    variables = _start_commands(options, "Environment")
    if not any(_RUN.search(command) for command in commands):
        return False
    is_elsewhere = any(_ELSEWHERE.search(_before_client(text)) for text in (*commands, *variables))
    runs_as_root = setting(options, "User") in ("", "root", "0")
    is_rootless = not runs_as_root and any("podman" in command for command in commands)
    return not is_elsewhere and not is_rootless


def _before_client(command: str) -> str:
    """Return the text before `docker` or `podman`, which leaves out the container's arguments."""
    return re.split(_CLIENT, command, maxsplit=1)[0]


def sets_restart_policy(options: Sequence[Option]) -> bool:
    """Return whether the unit creates a container that its engine starts again at boot."""
    return any(map(_RESTART_POLICY.search, _start_commands(options)))


def started_containers(options: Sequence[Option]) -> list[str]:
    """Return the names of the existing containers that `ExecStart=` starts, with specifiers."""
    names: list[str] = []
    for command in _start_commands(options, "ExecStart"):
        if match := _START.search(command):
            names += [word for word in match[1].split() if not word.startswith("-")]
    return names


def _start_commands(options: Sequence[Option], *names: str) -> Iterator[str]:
    """Yield the values of the settings `names`, by default those of all the start commands."""
    for option in options:
        if option.name in (names or ("ExecStartPre", "ExecStart", "ExecStartPost")):
            yield joined(option.value)
