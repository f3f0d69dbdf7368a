"""Runs all health checks, and formats their problems as text, JSON or a login message."""

from __future__ import annotations

import datetime
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from pathlib import Path

from services.health import (
    arrays,
    certificates,
    clock,
    kernel_modules,
    network,
    privileged,
    shares,
    storage,
    system,
    system_units,
)
from services.health.service_manager import ServiceManager
from services.lib.errors import StrakeError
from services.lib.machine import problems
from services.lib.machine.problems import Problem
from services.lib.text.controls import printable

ROOT = Path("/")
_MAX_AT_LOGIN = 8
_APPLYING = ("provisioning", "applying")
"""The kind and the subject of the problem that is posted while a config is being applied."""
_SET_UP_BY_CONFIG = frozenset(
    "bond-degraded extension-not-loaded network not-mounted sysctl units-not-started "
    "volume-locked".split()
)
"""The kinds of problem that a config may still solve while it is being applied."""


def collect(
    update_problems: Callable[[], Iterable[Problem]],
    root: Path = ROOT,
    manager: ServiceManager | None = None,
) -> list[Problem]:
    """Return all problems, the critical ones first. A check that fails is a problem too."""
    return _ranked(_find(update_problems, root, manager or ServiceManager()))


def collect_until_interrupted(
    update_problems: Callable[[], Iterable[Problem]],
    root: Path = ROOT,
    manager: ServiceManager | None = None,
) -> list[Problem]:
    """Like `collect`, but a KeyboardInterrupt ends it with the problems found so far."""
    found: list[Problem] = []
    with suppress(KeyboardInterrupt):
        found.extend(_find(update_problems, root, manager or ServiceManager()))
    return _ranked(found)


def _find(
    update_problems: Callable[[], Iterable[Problem]], root: Path, manager: ServiceManager
) -> Iterator[Problem]:
    """Yield the problems of each check.

    The disks come first. At a login, the checks are interrupted if they take too long, and a full
    or failing disk can be the cause of that. Its problem has then been found already, and is shown.
    """
    now = datetime.datetime.now(datetime.UTC)
    posts = root / problems.DIRECTORY.relative_to("/")
    checks: dict[str, Callable[[], Iterable[Problem]]] = {
        "the free space": lambda: storage.space(root),
        "the disks": lambda: storage.volumes(root, manager),
        "the RAID arrays": lambda: arrays.collect_unprivileged(root),
        "the units": lambda: system_units.collect_unprivileged(root, manager),
        "/usr/local": lambda: storage.hidden_local_files(root),
        "the network interfaces": lambda: network.failed_interfaces(root),
        "the clock": lambda: clock.implausible(root, now),
        "the time servers": lambda: clock.unsynchronized(root, now),
        "the kernel modules": lambda: kernel_modules.missing(root),
        "updates": update_problems,
        "the services": lambda: problems.posted(now.timestamp(), posts),
        "the certificates": lambda: certificates.expiring(root, now),
        "the TPM's bindings": lambda: system.tpm_change(root),
        "the notices": lambda: system.notices(root),
        "what only root can see": lambda: privileged.ask(root, manager),
        "the network shares": lambda: shares.unreachable(root),
    }
    for name, check in checks.items():
        try:
            yield from check()
        except (StrakeError, OSError, ValueError) as error:
            yield system.check_failed(name, error)


def _ranked(found: Iterable[Problem]) -> list[Problem]:
    """Return the problems without duplicates, with the critical ones first.

    While a config is being applied, the kinds of problem that it may still solve are left out.
    """
    unique = list(dict.fromkeys(found))
    if any((problem.kind, problem.subject) == _APPLYING for problem in unique):
        unique = [problem for problem in unique if problem.kind not in _SET_UP_BY_CONFIG]
    return sorted(unique, key=lambda problem: problem.severity != "critical")


def as_json(found: Iterable[Problem]) -> list[dict[str, object]]:
    """Return an object for each problem."""
    names = ("kind", "severity", "subject", "message", "hint")
    return [{name: getattr(problem, name) or None for name in names} for problem in found]


def as_text(found: Iterable[Problem]) -> str:
    """Return two lines for each problem."""
    return "\n".join(f"{label + ':':10}{text}" for label, text in lines(found))


def lines(found: Iterable[Problem]) -> Iterator[tuple[str, str]]:
    """Yield labels and texts. A message may quote a file name, so it is made safe to print."""
    for problem in found:
        yield problem.severity, printable(problem.message)
        if problem.hint:
            yield "hint", printable(problem.hint)


def at_login(found: Sequence[Problem]) -> str:
    """Return the login message, or "" if there is nothing to say.

    Failed units are only listed by name, as on CoreOS. Problems that come from a notice in
    /run/motd.d are left out, because the login shows those files anyway.
    """
    units = [problem.subject for problem in found if problem.kind == system.FAILED_UNIT]
    others = [
        problem
        for problem in found
        if problem.kind != system.FAILED_UNIT and problem.subject not in system.NOTICES
    ]
    parts = [as_text(others[:_MAX_AT_LOGIN])] if others else []
    if units:
        parts += [f"Failed units: {len(units)}", *(f"  {printable(unit)}" for unit in units)]
    if parts:
        parts.append("For all problems and what to do about them: strakectl health")
    return "\n".join(parts)
