"""The everyday commands of fleetctl, gear and strakectl, with a usual load and ten times that.

The time is wall time, because daemons do much of the work. None of the three has an upstream that
runs today.
"""

from collections.abc import Callable, Iterable, Mapping
from typing import NamedTuple

from tests.bench.growth.ratios import FACTOR, growth_rows
from tests.harness.measurements import Row
from tools.lab import System

_TIMEOUT_S = 1800


class Scenario(NamedTuple):
    """Shell commands, in which `$size` is the size, and `$names` are so many names."""

    usual_size: int
    prepare: str
    timed: tuple[str, ...]
    clean_up: str = ":"


_FLEET = Scenario(
    10,
    """printf '[Service]\\nExecStart=/usr/bin/sleep infinity\\n' >unit@.service
    for name in $names; do sed "$ a # $name" unit@.service >$name.service; done""",
    (
        "fleetctl submit $names",
        "fleetctl start $names",
        "fleetctl start $(seq -f unit@%g $size)",
        "fleetctl list-units",
        "fleetctl list-unit-files",
        "fleetctl list-machines",
        "fleetctl cat name1",
        "fleetctl explain name1",
        "fleetctl health",
        "fleetctl stop $names",
        "fleetctl unload $names",
        "fleetctl destroy $names $(seq -f unit@%g $size) unit@.service",
    ),
)
_GEAR = Scenario(
    3,
    """grep -q pids /sys/fs/cgroup/cgroup.controllers || {
        mkdir -p /etc/containers/containers.conf.d
        printf '[containers]\\npids_limit=0\\n' >/etc/containers/containers.conf.d/50-host.conf
    }
    tar -c -C / bin lib lib64 | podman import --quiet --change 'STOPSIGNAL SIGKILL' \\
        --change 'CMD ["/usr/bin/sleep", "infinity"]' - localhost/idle:1""",
    (
        "gear install localhost/idle:1 $names -v /usr:/usr:ro",
        "gear start $names",
        "gear list-units",
        "gear ps",
        "gear status $names",
        "gear logs name1",
        "gear set-env settings $(seq -f NAME%g=value $((100 * size)))",
        "gear env settings",
        "gear restart name1",
        "gear stop $names",
        "gear delete $names",
    ),
)
_STRAKECTL = Scenario(
    10,
    """mkdir -p /etc/growth /run/systemd/system
    for name in $names; do
        printf '[Service]\\nExecStart=/usr/bin/false\\n' >/run/systemd/system/$name.service
        for number in $(seq 20); do echo $number >/etc/growth/$name-$number; done
    done
    systemctl daemon-reload
    systemctl start $names""",
    (
        "strakectl status",
        "strakectl health || [ $? = 1 ]",
        "strakectl metrics",
        "strakectl history",
        "strakectl etc diff || [ $? = 1 ]",
        "strakectl etc snapshot",
        "strakectl support-bundle",
    ),
    "systemctl reset-failed; rm -r /etc/growth /run/systemd/system/name*.service",
)
SCENARIOS: Mapping[str, Scenario] = {"fleetctl": _FLEET, "gear": _GEAR, "strakectl": _STRAKECTL}


def measure(system: System, programs: Iterable[str], progress: Callable[[str], None]) -> list[Row]:
    """Time the commands of these programs, on a machine that runs etcd and fleet."""
    usual: dict[str, float] = {}
    large: dict[str, float] = {}
    for program in programs:
        scenario = SCENARIOS[program]
        for seconds, factor in ((usual, 1), (large, FACTOR)):
            size = factor * scenario.usual_size
            progress(f"{program}: size {size}")
            seconds.update(_play(system, scenario, size))
    return growth_rows(usual, large)


def _play(system: System, scenario: Scenario, size: int) -> dict[str, float]:
    def seconds(command: str) -> float:
        script = f"""set -e; mkdir -p /var/tmp/growth; cd /var/tmp/growth
            size={size}; names=$(seq -f name%g $size)
            date +%s.%N
            {{ {command}
            }} >/dev/null
            date +%s.%N"""
        start, end = system.run(script, timeout=_TIMEOUT_S).text.split()
        return float(end) - float(start)

    seconds(scenario.prepare)
    found = {command.partition(" ||")[0]: seconds(command) for command in scenario.timed}
    seconds(scenario.clean_up)
    return found
