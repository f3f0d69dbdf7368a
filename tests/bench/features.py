"""Measure a secure cluster: DNS, the container network and the memory of the agent."""

from collections.abc import Callable, Iterator

from tests.bench import discovery, overlay
from tests.bench.cluster import UNITS_PER_SYSTEM, agent_memory
from tests.clusters.secure import network, provisioned
from tests.harness.measurements import Row
from tests.harness.scenario.shell import retry
from tools.lab import Lab

_MEMORY_TARGET_MB = 55
_UNIT = "[Service]\nExecStart=/usr/bin/sleep infinity\n[X-Fleet]\nPortNames=http:80\n"


def measure(lab: Lab, log: Callable[[str], object]) -> Iterator[Row]:
    """Start a member and two workers in an empty lab, and yield the results.

    The only member leads the engine, publishes the DNS records and rolls out the configs.
    """
    log("starting a secure cluster")
    cluster = provisioned.start(lab, members=1, workers=2)
    yield from discovery.measure(cluster.machines, log)
    yield from overlay.measure(cluster.workers[0], cluster.workers[1], log)
    log("using containers, group configs and templates")
    network.containers(cluster)
    network.group_config(cluster)
    network.template(cluster)
    count = UNITS_PER_SYSTEM * len(cluster.machines)
    log(f"starting {count} units")
    cluster.admin(f"cat >many@.service; fleetctl start $(seq -f many@%g {count})", _UNIT)
    for machine in cluster.machines:
        retry(machine, f"getent hosts {count}.many.cluster.internal")
    member, *workers = map(agent_memory, cluster.machines)
    note = f"member: {member:.0f}, worker: {max(workers):.0f}, with {count} units"
    most = max(member, *workers)
    yield Row("agent memory with all features", most, "MB", note=note, target=_MEMORY_TARGET_MB)
