"""A cluster of machines provisioned from one config, and the commands of its interactive prompt."""

import random
from collections.abc import Callable, Sequence
from dataclasses import dataclass

from tests.harness.scenario.shell import retry
from tools.lab import Lab, System

TTL_S = 30
"""The TTL of a machine's lease, which is fleet's default."""
POWER_OFF = "systemctl --force --force poweroff"
HELP = """\
  fleetctl …       run fleetctl (or etcdctl) on the first machine
  NAME             open a shell on that machine; Ctrl-D returns here
  NAME COMMAND     run COMMAND on that machine
  all COMMAND      run COMMAND on every machine
  k [NAME]         power off that machine, or a random one
  help, quit       show this help; stop the cluster"""

_ETCD_MEMBERS = 5
_HELLO = b"""\
[Service]
ExecStart=/bin/sh -c 'while echo Hello from %H; do sleep 5; done'
"""
_KEY = "/root/.ssh/id_ed25519"


@dataclass(slots=True)
class Cluster:
    """The running systems of a cluster, in the order in which they were started."""

    systems: tuple[System, ...]

    def run(self, command: str, names: Sequence[str] = ()) -> tuple[str, int]:
        """Run a command on the named systems, or on all; return the output and highest status."""
        lines = []
        worst = 0
        for system in self.systems:
            if names and system.name not in names:
                continue
            result = system.run(command, check=False)
            output = (result.stdout + result.stderr).decode(errors="replace").splitlines()
            lines += [f"{system.name}: {line}" for line in output]
            worst = max(worst, result.returncode)
        return "\n".join(lines), worst

    def execute(self, line: str) -> str | None:
        """Execute one line from the prompt. Return its output, or None if the user quits."""
        name, _, command = line.strip().partition(" ")
        if name in ("quit", "exit"):
            return None
        if name in ("k", "kill"):
            return self.kill(command.strip() or random.choice(self.systems).name)
        if name == "fleetctl" and len(words := command.split()) == 2 and words[0] == "ssh":
            return self._shell_through_fleet(line)
        if name in ("fleetctl", "etcdctl"):
            result = self.systems[0].run(f"exec 2>&1; {line}", check=False)
            return result.stdout.decode(errors="replace").rstrip()
        if name == "all" and command:
            return self.run(command)[0]
        system = self._find(name)
        if system is None:
            return HELP if name in ("", "help") else f"unknown machine or command: {name}\n{HELP}"
        if command:
            return self.run(command, (name,))[0]
        system.handle.shell()
        return ""

    def kill(self, name: str) -> str:
        """Power off a system without shutting it down, and return a message for the user."""
        victim = self._find(name)
        if victim is None:
            return f"unknown machine: {name}"
        if len(self.systems) == 1:
            return f"{name} is the last machine: use quit to stop the cluster"
        victim.run(POWER_OFF, check=False)
        self.systems = tuple(system for system in self.systems if system is not victim)
        return f"{name} ({victim.address}) is powered off"

    def _shell_through_fleet(self, line: str) -> str:
        """Open a shell where `fleetctl ssh TARGET` leads. Commands here get no terminal."""
        result = self.systems[0].run(f"exec 2>&1; {line} uname -n", check=False)
        output = result.stdout.decode(errors="replace").rstrip()
        system = self._find(output)
        if system is None:
            return output
        system.handle.shell()
        return ""

    def _find(self, name: str) -> System | None:
        return next((system for system in self.systems if system.name == name), None)


def names(count: int) -> list[str]:
    """Return `count` host names: `one` to `nine`, then `n10`, `n11` and so on."""
    words = "one two three four five six seven eight nine".split()
    return [*words[:count], *(f"n{number}" for number in range(len(words) + 1, count + 1))]


def fleet_config(
    count: int, ttl: int = TTL_S, *, members: int = _ETCD_MEMBERS, heartbeat_ms: int = 100
) -> bytes:
    """Return a cloud-config that runs fleet on `count` systems, and etcd on the first `members`.

    It ends with the list of units, so that callers can append more.
    """
    hosts = {name: f"10.77.0.{index}" for index, name in enumerate(names(count)[:members], 1)}
    peers = ",".join(f"{name}=http://{host}:2380" for name, host in hosts.items())
    remote = hosts.values() if count > members else ()
    servers = ",".join(f"http://{host}:2379" for host in ("127.0.0.1", *remote))
    only_members = "".join(rf"\nConditionHost=|{name}" for name in hosts)
    return f"""\
#cloud-config
coreos:
  etcd2:
    initial-cluster: {peers}
    initial-advertise-peer-urls: http://$private_ipv4:2380
    listen-peer-urls: http://$private_ipv4:2380
    advertise-client-urls: http://$private_ipv4:2379
    listen-client-urls: http://0.0.0.0:2379
    heartbeat-interval: {heartbeat_ms}
    election-timeout: {10 * heartbeat_ms}
  fleet: {{agent-ttl: {ttl}s, public-ip: $private_ipv4, etcd-servers: "{servers}"}}
  units:
  - name: etcd2.service
    command: start
    drop-ins: [{{name: members.conf, content: "[Unit]{only_members}"}}]
  - {{name: fleet.service, command: start}}
""".encode()


def start(lab: Lab, count: int, config: bytes | None, log: Callable[[str], object]) -> Cluster:
    """Start `count` systems, provisioned with `config`. Without a config, they run etcd and fleet.

    Raises:
        LabError, VmError: a system did not boot.
    """

    def up(system: System) -> None:
        log(f"{system.name} is up at {system.address}")

    if config is not None:
        return Cluster(lab.start_all(names(count), config=config, ready=up))
    systems = lab.start_all(names(count), config=fleet_config(count), ready=up)
    share_ssh_key(systems)
    for system in systems:
        system.run("cat >/run/hello@.service", stdin=_HELLO)
    wait_for_fleet(systems)
    log(f"fleet is running, and reschedules a failed machine's units within {TTL_S} s")
    log("try: fleetctl start /run/hello@1 /run/hello@2")
    return Cluster(systems)


def wait_for_fleet(systems: Sequence[System]) -> None:
    """Wait until all systems have joined the fleet cluster."""
    joined = f"fleetctl list-machines --no-legend | wc -l | grep -x {len(systems)}"
    retry(systems[0], joined)


def share_ssh_key(systems: Sequence[System]) -> None:
    """Let root on each system log in to every system as `core`, which `fleetctl ssh` needs."""
    prepare = "set -e; umask 077; mkdir -p /root/.ssh"
    key = systems[0].run(f"{prepare}; ssh-keygen -q -t ed25519 -N '' -f {_KEY}; cat {_KEY}").stdout
    # The prompt cannot answer ssh's question about an unknown host key.
    scan = f"ssh-keyscan -T 120 -t ed25519 {' '.join(system.address for system in systems)}"
    host_keys = systems[0].run(scan).stdout
    for system in systems:
        system.run("mkdir -p /root/.fleetctl; cat >/root/.fleetctl/known_hosts", stdin=host_keys)
        authorize = f"ssh-keygen -y -f {_KEY} | update-ssh-keys -u core -a cluster"
        system.run(f"{prepare}; cat >{_KEY}; {authorize}", stdin=key)
