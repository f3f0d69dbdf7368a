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
_START = re.compile(rf"{_CLIENT}start((?:\s+[\w%@.=-]+)+)")
_RUN = re.compile(rf"(?:^[-+!:]*|[\s'\";])(?:/usr)?(?:/bin/)?(?<![\w.-]){_CLIENT}(?:run|start)\s")
_ELSEWHERE = re.compile(r"\b(?:sudo|su|runuser|ssh|DOCKER_HOST|CONTAINER_HOST)\b")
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
    """Return whether the unit's program is a container that fleet will find on the machine."""
    commands = list(_start_commands(options, "ExecStart"))
    variables = _start_commands(options, "Environment")
    is_rootless = setting(options, "User") not in ("", "root", "0") and any(
        "podman" in command for command in commands
    )
    return (
        any(map(_RUN.search, commands))
        and not any(map(_ELSEWHERE.search, map(_before_client, (*commands, *variables))))
        and not is_rootless
    )


def _before_client(command: str) -> str:
    return re.split(_CLIENT, command, maxsplit=1)[0]


def sets_restart_policy(options: Sequence[Option]) -> bool:
    """Return whether the unit creates a container that its engine starts again at boot."""
    return any(map(_RESTART_POLICY.search, _start_commands(options)))


def started_containers(options: Sequence[Option]) -> list[str]:
    """Return the names of the existing containers that `ExecStart=` starts, with specifiers."""
    found = [_START.search(command) for command in _start_commands(options, "ExecStart")]
    return [word for match in found if match for word in match[1].split() if word[0] != "-"]


def _start_commands(options: Sequence[Option], *names: str) -> Iterator[str]:
    for option in options:
        if option.name in (names or ("ExecStartPre", "ExecStart", "ExecStartPost")):
            yield joined(option.value)
