"""What must hold after every step. Each function raises ScenarioError."""

import base64
import json
from typing import Any
from urllib.parse import urlsplit

from services.lib.machine.identity import PATHS
from tests.clusters.life import programs
from tests.clusters.life.site import TIMEOUT_S, Site, until
from tests.harness.scenario import expect, expect_equal, wait_until
from tests.harness.scenario.shell import output
from tools.lab import System

_CURL = f"curl -fsS -m 20 --cacert {PATHS.ca} --cert {PATHS.root_certificate} --key {PATHS.key}"


def check(site: Site) -> None:
    """Wait until the cluster has settled, and check all rules."""
    _one_cluster(site)
    site.await_writes()
    _no_write_is_lost(site)
    _machines_are_listed(site)
    _units_never_stopped(site)
    for machine in site.machines:
        until(machine, f"! cat {PATHS.problem}")


def etcd(member: System, path: str, request: object) -> dict[str, Any]:
    """Call a member's own etcd until it responds."""
    script = f"{_CURL} -d '{json.dumps(request)}' https://127.0.0.1:2379/v3/{path}"
    return dict(json.loads(until(member, script)))


def voters(member: System) -> list[str]:
    """Return the addresses of the members that count for the quorum, as one of them sees it."""
    found = etcd(member, "cluster/member/list", {"linearizable": True})["members"]
    urls = (each["peerURLs"][0] for each in found if not each.get("isLearner"))
    return sorted(urlsplit(url).hostname or "" for url in urls)


def stored(member: System) -> set[int]:
    """Return the numbers of the writer's keys that a member has."""
    start, end = (
        base64.b64encode(key.encode()).decode() for key in (programs.KEYS, programs.KEYS[:-1] + "0")
    )
    found = etcd(member, "kv/range", {"key": start, "range_end": end, "keys_only": True})
    return {int(base64.b64decode(each["key"]).rpartition(b"/")[2]) for each in found.get("kvs", ())}


def _one_cluster(site: Site) -> None:
    expected = sorted(member.address for member in site.members)
    wait_until(
        lambda: all(voters(member) == expected for member in site.members),
        f"the voting members are {expected}",
        TIMEOUT_S,
        interval=1.5,
        explain=lambda: str({member.name: voters(member) for member in site.members}),
    )
    headers = (etcd(member, "cluster/member/list", {})["header"] for member in site.members)
    expect_equal(len({header["cluster_id"] for header in headers}), 1, "the number of clusters")


def _no_write_is_lost(site: Site) -> None:
    acknowledged = site.acknowledged() - site.forgiven
    for member in site.members:
        lost = sorted(acknowledged - stored(member))
        expect(not lost, f"{member.name} has lost the acknowledged writes {lost}")


def _machines_are_listed(site: Site) -> None:
    expected = {(each.address, "member") for each in site.members}
    expected |= {(each.address, "worker") for each in (*site.workers, site.client)}

    def listed() -> set[tuple[str, str]]:
        rows = json.loads(until(site.members[0], "fleetctl list-certificates --json"))
        return {(row["address"], row["role"]) for row in rows if row["state"] == "up"}

    event = f"exactly these are up: {sorted(expected)}"
    wait_until(
        lambda: listed() == expected, event, TIMEOUT_S, interval=1.5, explain=lambda: str(listed())
    )


def _units_never_stopped(site: Site) -> None:
    for name, invocation in site.units.items():
        shown = output(site.client, f"systemctl show --value -p InvocationID -p ActiveState {name}")
        expect_equal(set(shown.split()), {"active", invocation}, f"the state of {name}")
        for machine in site.machines:
            until(machine, f"getent hosts {name}.cluster.internal | grep -w {site.client.address}")
    row = rf"^witness\S+\s+\S+/{site.client.address}\s+active"
    until(site.members[0], f"fleetctl list-units | grep -Ec '{row}' | grep -x {len(site.units)}")
