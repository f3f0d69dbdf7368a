"""The machines of the scenario, and the things that people and accidents do to one of them.

The scenario applies random steps, such as adding a member or restoring a backup, to a cluster in a
*lab*: containers or VMs on a private network. Meanwhile, the *writer* keeps putting numbered keys
into etcd, and logs those that etcd has acknowledged. Each step updates the `Site`, and the module
`rules` then compares the real cluster with it.
"""

import itertools
import random
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import replace
from pathlib import Path

from services.cluster.ca.issuer import new_ca
from services.cluster.setup import creation
from services.lib.errors import StrakeError
from services.lib.machine.identity import PATHS
from tests.clusters.cluster import POWER_OFF
from tests.clusters.life import programs
from tests.clusters.secure.provisioned import CREDENTIALS, GRANTED_PREFIX
from tests.harness.scenario import wait_until
from tests.harness.scenario.shell import fail, output, retry, succeed
from tools.lab import Lab, System

TIMEOUT_S = 300.0
PASSPHRASE_FILE = "/root/passphrase"
"""Where a machine that restores a backup has a copy of the workstation's passphrase."""
_TIMING = "  etcd2: {heartbeat-interval: 300, election-timeout: 3000}\n  fleet: {agent-ttl: 20s}\n"
"""Timing settings for the end of a cloud-config. The machines of a lab share a few CPUs."""
_AS_ADMIN = f"cd {CREDENTIALS}; . ./env; export FLEETCTL_REQUEST_TIMEOUT=20\n"
_UNIT = "[Service]\nExecStart=/usr/bin/sleep infinity\n[X-Fleet]\nMachineMetadata=client=yes\n"
_FIREWALL = """\
table inet fault {{
    chain in {{ type filter hook input priority 0; iif != lo tcp dport {port} drop; }}
    chain out {{ type filter hook output priority 0; oif != lo tcp dport {port} drop; }}
}}
"""
_ADDRESS = """
printf '[Match]\\nMACAddress=%s\\n[Network]\\nAddress={new}/24\\n' "$(ip -o addr show to {old} |
    while read -r _ name _; do cat /sys/class/net/$name/address; done)" \\
    >/etc/systemd/network/00-0.network
networkctl reload
"""


class Site:
    """A running cluster, and the state that it should be in after the steps so far.

    Attributes:
        members: the machines that run etcd. `workers` are in the cluster, but do not.
        workstation: a machine outside the cluster, with the administrator's credentials.
        first_config: the members' config from the cluster's creation.
        client: a worker that lives through all steps. It runs the writer and the `units`.
        units: the invocation ID of each unit on the client, which changes if the unit restarts.
        forgiven: the acknowledged writes that a restore or a forced recovery was allowed to lose.
        backed_up: writes that the last scheduled backup has, or None if there is no backup that
            knows the current workers.
    """

    def __init__(self, lab: Lab, members: int, seed: int) -> None:
        self.lab = lab
        self.random = random.Random(seed)
        self._names = (f"m{number}" for number in itertools.count(1))
        self._addresses = (f"10.77.0.{number}" for number in itertools.count(200))
        self.units: dict[str, str] = {}
        self.forgiven: set[int] = set()
        self.backed_up: set[int] | None = None
        self.workers: list[System] = []
        hosts = tuple(f"10.77.0.{index + 1}" for index in range(members))
        plan = creation.Plan(
            Path(CREDENTIALS), hosts, metadata={"client": "yes"}, grants=(GRANTED_PREFIX,)
        )
        files, _ = creation.render(plan, new_ca(plan.name, time.time()), time.time())
        self.first_config = files[plan.member_file]
        self.members = self.boot(self.first_config, members)
        self.client = lab.start("client", config=(files[plan.worker_file] + _TIMING).encode())
        self.workstation = lab.start("workstation")
        for name, text in files.items():
            succeed(self.workstation, f"mkdir -p {CREDENTIALS}; cat >{CREDENTIALS}/{name}", text)
        self.wait(f"fleetctl list-machines --no-legend | wc -l | grep -x {members + 1}")
        _serve(self.client, "writer", programs.WRITER)
        _serve(self.workstation, "backups", programs.BACKUP_SERVER)
        self.start_unit()

    @property
    def machines(self) -> list[System]:
        return [*self.members, *self.workers, self.client]

    def admin(self, script: str, stdin: str = "") -> str:
        """Run a script with the administrator's credentials, and return its standard output."""
        return output(self.workstation, _AS_ADMIN + script, stdin, timeout=TIMEOUT_S)

    def admin_fails(self, script: str, reason: str) -> None:
        fail(self.workstation, _AS_ADMIN + script, reason=reason)

    def wait(self, script: str) -> str:
        """Repeat a script with the administrator's credentials until it succeeds."""
        return until(self.workstation, _AS_ADMIN + script)

    def boot(self, config: str = "#cloud-config\ncoreos:\n", count: int = 1) -> list[System]:
        """Start new machines at new addresses. By default they are blank."""
        names = [next(self._names) for _ in range(count)]
        return list(self.lab.start_all(names, config=(config + _TIMING).encode()))

    def boot_at(self, old: System, config: str) -> System:
        """Start a new machine at the address of one that is powered off."""
        return self.lab.replace(old, next(self._names), config=(config + _TIMING).encode())

    def member_config(self) -> str:
        return self.admin("fleetctl member config") + "\n"

    def shuffled_members(self) -> list[System]:
        return self.random.sample(self.members, len(self.members))

    def power_off(self, machine: System) -> None:
        (self.members if machine in self.members else self.workers).remove(machine)
        machine.run(POWER_OFF, check=False)

    def change_address(self, member: System) -> System:
        """Give a running member another address, as a DHCP server would."""
        moved = replace(member, address=next(self._addresses))
        succeed(member, _ADDRESS.format(old=member.address, new=moved.address))
        until(member, f"ip -o addr | grep -w {moved.address}")
        self.members[self.members.index(member)] = moved
        return moved

    def start_unit(self) -> str:
        """Start another unit on the client, and return its DNS name."""
        name = f"witness{len(self.units)}"
        self.admin(f"cat >{name}.service; fleetctl start {name}.service", _UNIT)
        until(self.client, f"systemctl is-active {name} && getent hosts {name}.cluster.internal")
        self.units[name] = output(self.client, f"systemctl show --value -p InvocationID {name}")
        return name

    def acknowledged(self) -> set[int]:
        return set(map(int, output(self.client, f"cat {programs.ACKNOWLEDGED}").split()))

    def await_writes(self, count: int = 2) -> None:
        """Wait until the cluster has acknowledged further writes."""
        goal = len(self.acknowledged()) + count
        until(self.client, f"test $(wc -l <{programs.ACKNOWLEDGED}) -ge {goal}")


def until(machine: System, script: str) -> str:
    """Repeat a script until it succeeds, at a pace that leaves the CPUs to the cluster."""
    return retry(machine, script, TIMEOUT_S, interval=1.5)


def await_notice(machine: System, pattern: str) -> None:
    """Wait until a machine's login message matches an extended regular expression."""
    until(machine, f"cat {PATHS.problem}; grep -qE '{pattern}' {PATHS.problem}")


def reboot(machine: System) -> None:
    """Reboot, without waiting for the end of the boot, which etcd delays until it has a quorum."""
    machine.run("touch /run/before-reboot; systemctl reboot", check=False)

    def is_back() -> bool:
        with suppress(StrakeError):
            return not machine.run("test ! -e /run/before-reboot", check=False).returncode
        return False

    wait_until(is_back, f"{machine.name} has rebooted", TIMEOUT_S, interval=1.5)


@contextmanager
def blocked(machine: System, port: int) -> Iterator[None]:
    """Drop the connections from and to a machine for one port."""
    succeed(machine, "nft -f -", _FIREWALL.format(port=port))
    yield
    succeed(machine, "nft delete table inet fault")


def _serve(machine: System, name: str, program: str) -> None:
    """Run the Python source `program` on a machine, as the transient unit `name`."""
    path = f"/var/tmp/{name}.py"
    succeed(machine, f"cat >{path}; systemd-run --unit {name} python3 {path}", program)
    succeed(machine, f"touch {programs.ACKNOWLEDGED}")
