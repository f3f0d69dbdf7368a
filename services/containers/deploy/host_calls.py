"""The requests with which a rollout and its undo change and check containers on the hosts."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from services.containers.api.messages import Progress
from services.containers.client import Client
from services.containers.deploy.plan import Step
from services.containers.deploy.survey import SurveyedHost, each


@dataclass(frozen=True, slots=True)
class HostCalls:
    """Sends requests with the user's timeout, and reports the hosts' warnings."""

    client: Client
    say: Progress
    timeout: int
    """How long a host waits for each container, or 0 for its default."""

    def call(self, machine: SurveyedHost, method: str, path: str, body: Any = None) -> None:
        """Send a request to `/container/PATH`, where `path` starts with the container's name."""
        container = path.partition("/")[0]

        def forward(line: str) -> None:
            """Pass on warnings and the output of release steps. The rollout reports the rest."""
            if line.startswith("warning: "):
                self.say(f"warning: {machine.host}: {line.removeprefix('warning: ')}")
            elif line.startswith(f"{container} | "):
                self.say(line)

        route = f"/container/{path}"
        self.client.request(machine.host, method, route, body, query=self._query, progress=forward)

    def verify(self, **steps_by_role: Sequence[Step]) -> list[str]:
        """Have the hosts check containers, and return their warnings.

        Each keyword is a role that says how strict the check is. For example, a container in
        `Started` must not exit, one in `Affected` may restart, and one in `Others` gets at most a
        warning. `verify_route` lists all roles.
        """

        def verify_on(machine: SurveyedHost) -> list[str]:
            body = {
                role: names
                for role, steps in steps_by_role.items()
                if (names := [step.name for step in steps if step.machine is machine])
            }
            path = "/deployments/verify"
            problems = self.client.request(machine.host, "POST", path, body, query=self._query).data
            return [
                f"{name} on {machine.host}: {problem}"
                for name in problems
                for problem in problems[name]
            ]

        machines = dict.fromkeys(step.machine for steps in steps_by_role.values() for step in steps)
        return [
            warning for warnings in each(self.client, machines, verify_on) for warning in warnings
        ]

    @property
    def _query(self) -> dict[str, str]:
        return {"timeout": str(self.timeout)} if self.timeout else {}


def quiet(line: str) -> None:
    """Drop a host's progress line."""
