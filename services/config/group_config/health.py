"""Judges a machine after a change. Only what worked before can count against a config."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field

from services.config.errors import ConfigError
from services.config.group_config.agent import EtcdResponse
from services.config.group_config.system import LONG_TIMEOUT_S, System, UnitState
from services.config.group_config.units import is_running
from services.config.predict.status import unit_problem

SETTLE_S = 5
CONTACT_S = 30
NO_CONTACT = "the machine has no contact with the cluster"
ESSENTIAL_UNITS = (
    "etcd.service",
    "flanneld.service",
    "fleet.service",
    "ssh.socket",
    "systemd-journald.service",
    "systemd-networkd.service",
    "systemd-resolved.service",
)
"""Units that must go on running, whether or not the config names them."""

CHECKS = ("/usr/lib/strake/health",)
_SSHD = ("/bin/sh", "-c", "sshd -G -f /usr/lib/strake/sshd_config >/dev/null")
_UNHEALTHY = re.compile(r"<3>UNHEALTHY: (/.*) ((?:timed out after|exited with status) \d+.*)")
_POLL_S = 0.5


@dataclass(frozen=True, slots=True)
class Baseline:
    """The machine before a change."""

    checks: Mapping[str, str]
    """The result of `failing_checks`."""
    units: dict[str, UnitState] = field(default_factory=dict)
    failing_units: set[str] = field(default_factory=set)


def failing_checks(system: System) -> dict[str, str]:
    """Run the health checks. Return a description of each failure, without its output.

    The keys are the checks' file names. The key "" is for a failure of the run as a whole.
    """
    outcome = system.run(CHECKS, LONG_TIMEOUT_S)
    failing = {
        path.rpartition("/")[2]: f"the health check {path} {how}"
        for path, how in _UNHEALTHY.findall(outcome.output)
    }
    is_explained = failing and outcome.failure.startswith("exited")
    if outcome.failure and not is_explained:
        failing[""] = f"the health checks {outcome.failure}"
    # The check 25-sshd tests the same, but passes without testing if nothing listens for SSH.
    if system.run(_SSHD).failure:
        failing["25-sshd"] = "sshd rejects its configuration"
    return failing


def failing_units(states: Mapping[str, UnitState], now: float) -> dict[str, str]:
    """Describe the units that have failed or restart in a loop."""
    problems = {name: unit_problem(state, now) for name, state in states.items()}
    return {name: f"{name} {problem}" for name, problem in problems.items() if problem}


def contact(
    system: System,
    names: Sequence[str] = (),
    *,
    as_member: bool = False,
    timeout_s: int = CONTACT_S,
) -> EtcdResponse:
    """Wait until fleetd reaches etcd. Raises ConfigError."""
    deadline = system.now() + timeout_s
    while True:
        try:
            answer = system.ask(names)
            if answer.is_member or not as_member:
                return answer
            reason = "its etcd member is unhealthy"
        except ConfigError as error:
            reason = error.message
        if system.now() >= deadline:
            raise ConfigError(f"{NO_CONTACT}: {reason}")
        system.sleep(_POLL_S)


def working_paths(system: System) -> list[str]:
    """Return the network paths of the cluster's services that are known to work."""
    with suppress(ConfigError):
        return [name for name, problem in system.paths().items() if not problem]
    return []


def lost_paths(system: System, working: Sequence[str], timeout_s: int = CONTACT_S) -> list[str]:
    """Wait until the paths that were `working` work again. Describe those that do not.

    A path that can no longer be tested, because its machine or container is gone, does not count.
    """
    deadline = system.now() + timeout_s
    lost: list[str] = []
    while working:
        try:
            problems = system.paths()
            lost = list(dict.fromkeys(problems[name] for name in working if problems.get(name)))
        except ConfigError as error:
            lost = [error.message]
        if not lost or system.now() >= deadline:
            break
        system.sleep(_POLL_S)
    return lost


class Watch:
    """Follows units from the moment at which they have been started.

    An essential unit that the transaction has not `touched` is a *bystander*. It may go down once
    for reasons of its own, so it is judged only at the end, and one restart is tolerated.
    """

    def __init__(
        self, system: System, before: Baseline, names: Iterable[str], touched: Iterable[str]
    ) -> None:
        self._system = system
        self._before = before
        self._start = system.units(names)
        self._bystanders = set(ESSENTIAL_UNITS).difference(touched)

    def settle(self) -> None:
        """Raise ConfigError if a unit fails within the settle time."""
        deadline = self._system.now() + SETTLE_S
        while self._system.now() < deadline:
            self._judge(name for name in self._start if name not in self._bystanders)
            self._system.sleep(_POLL_S)

    def check(self) -> list[str]:
        """Raise ConfigError if a unit is newly failing. Return notes on those that still are."""
        return self._judge(self._start)

    def _judge(self, names: Iterable[str]) -> list[str]:
        problems = self._problems(names)
        for name, problem in problems.items():
            if name not in self._before.failing_units:
                raise ConfigError(f"{problem}: see `journalctl -u {name}`")
        return [f"as before, {problem}" for problem in problems.values()]

    def _problems(self, names: Iterable[str]) -> dict[str, str]:
        states = self._system.units(names)
        problems = failing_units(states, self._system.now())
        for name, state in states.items():
            new_restarts = _restart_count(state) - _restart_count(self._start[name])
            if name in self._bystanders and new_restarts <= 1 and is_running(state):
                problems.pop(name, None)
            elif new_restarts > 0:
                problems.setdefault(name, f"{name} has ended and was restarted")
            must_run = name in ESSENTIAL_UNITS and is_running(self._before.units[name])
            if must_run and not is_running(state):
                problems.setdefault(name, f"{name} has stopped")
        return problems


def _restart_count(state: UnitState) -> int:
    return int(state.get("NRestarts") or 0)


def check_again(system: System, before: Baseline) -> list[str]:
    """Raise ConfigError if a health check is newly failing. Return notes on the others."""
    failing = failing_checks(system)
    for name, problem in failing.items():
        if name not in before.checks:
            raise ConfigError(problem)
    return [f"as before, {problem}" for problem in failing.values()]
