"""A cluster as `./strake cluster init` creates it, and a workstation that administers it."""

import time
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from services.cluster.ca.issuer import new_ca
from services.cluster.setup import creation
from services.lib.machine.identity import DEFAULT_LIFETIME_S
from tests.clusters.cluster import POWER_OFF, names
from tests.harness.scenario.shell import fail, retry, succeed
from tools.lab import Lab, System

CREDENTIALS = "/root/lab"
"""The cluster's directory on the workstation."""
GRANTED_PREFIX = "/services/"
_SLOW_ETCD = "  etcd2: {heartbeat-interval: 500, election-timeout: 5000}\n"
"""The machines of a lab share a few CPUs."""


@dataclass(slots=True)
class SecureCluster:
    """The running machines. `workstation` is on their network, but not in the cluster."""

    members: list[System]
    workers: list[System]
    workstation: System
    files: Mapping[str, str]
    """The files of `cluster init`, by name."""

    @property
    def machines(self) -> list[System]:
        return [*self.members, *self.workers]

    def admin(self, script: str, stdin: str = "") -> str:
        """Run a script with the administrator's credentials. Raises ScenarioError if it fails."""
        return succeed(self.workstation, _as_admin(script), stdin)

    def admin_fails(self, script: str, stdin: str = "") -> str:
        """Like `admin`, but the script must fail."""
        return fail(self.workstation, _as_admin(script), stdin)

    def wait(self, script: str) -> str:
        """Repeat a script with the administrator's credentials until it succeeds."""
        return retry(self.workstation, _as_admin(script))

    def host_of(self, unit: str) -> System:
        """Wait until a unit is active on one of the running machines, and return that machine."""
        addresses = "|".join(machine.address for machine in self.machines)
        listing = "fleetctl list-units --no-legend --fields=unit,machine,active"
        line = self.wait(rf"{listing} | grep -E '^{unit}\s.*/({addresses})\s+active$'")
        return next(machine for machine in self.machines if f"/{machine.address}\t" in line)

    def forget(self, machine: System) -> None:
        """Stop counting a machine as part of the cluster."""
        (self.members if machine in self.members else self.workers).remove(machine)

    def power_off(self, machine: System) -> None:
        """Cut a machine's power."""
        self.forget(machine)
        machine.run(POWER_OFF, check=False)


def start(
    lab: Lab,
    members: int,
    workers: int,
    *,
    backend: str = "vxlan",
    certificate_lifetime: int = DEFAULT_LIFETIME_S,
    agent_ttl: int = 30,
) -> SecureCluster:
    """Provision the machines in an empty lab, and wait until all have joined."""
    plan = creation.Plan(
        Path(CREDENTIALS),
        tuple(f"10.77.0.{index + 1}" for index in range(members)),
        certificate_lifetime=certificate_lifetime,
        metadata={"role": "web"},
        grants=(GRANTED_PREFIX,),
        backend=backend,
    )
    now = time.time()
    files, _ = creation.render(plan, new_ca(plan.name, now), now)
    hosts = names(members + workers)
    fleet = f"  fleet: {{agent-ttl: {agent_ttl}s}}\n"
    member_config = files[plan.member_file] + fleet + _SLOW_ETCD
    worker_config = files[plan.worker_file] + fleet
    cluster = SecureCluster(
        list(lab.start_all(hosts[:members], config=member_config.encode())),
        list(lab.start_all(hosts[members:], config=worker_config.encode())),
        lab.start("workstation"),
        files,
    )
    for name, text in files.items():
        succeed(cluster.workstation, f"mkdir -p {CREDENTIALS}; cat >{CREDENTIALS}/{name}", text)
    cluster.wait(f"fleetctl list-machines --no-legend | wc -l | grep -x {len(hosts)}")
    for machine in cluster.machines:
        retry(machine, "test -s /run/flannel/subnet.env")
    return cluster


def _as_admin(script: str) -> str:
    return f"cd {CREDENTIALS}; . ./env; export FLEETCTL_REQUEST_TIMEOUT=60\n{script}"
