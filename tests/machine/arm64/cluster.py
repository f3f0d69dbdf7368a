"""Run etcd and fleet on two x86-64 machines and one arm64 machine."""

import json
from functools import partial

from tests.clusters import cluster
from tests.harness.scenario import expect_equal
from tests.harness.scenario.context import Context
from tests.harness.scenario.shell import expect_output, output, retry
from tests.machine.arm64.machine import IMAGE
from tools.lab import ByName, System, VmBackend

_TIMEOUT_S = 600.0
_ETCDCTL = "ETCDCTL_API=3 etcdctl --command-timeout=60s --dial-timeout=60s"
_IS_COMPILED = "grep -c -m 1 native/modules- /proc/$(systemctl show -P MainPID etcd)/maps"
_UNIT = """\
[Service]
ExecStart=/bin/sleep infinity
[X-Fleet]
MachineMetadata=architecture=arm64
"""


def run(context: Context) -> None:
    """Run the scenario."""
    names = cluster.names(3)
    emulated = VmBackend(partial(context.machine, context.image(IMAGE), cpus=1))
    config = cluster.fleet_config(len(names), ttl=120, heartbeat_ms=1000)
    with context.lab(ByName({names[-1]: emulated}, context.backend())) as lab:
        one, two, arm = lab.start_all(names, config=config)
        expect_equal(
            [output(each, "uname -m") for each in (one, arm)], ["x86_64", "aarch64"], "CPUs"
        )
        _etcdctl(one, "put from-x86 1")
        expect_equal(_etcdctl(arm, "get --print-value-only from-x86"), "1", "the value on arm64")
        expect_output(arm, _IS_COMPILED, "1")
        context.log("the arm64 member runs compiled, and has what an x86-64 member wrote")

        members = json.loads(_etcdctl(one, "member list -w json"))["members"]
        (own,) = (each["ID"] for each in members if each["name"] == arm.name)
        both = f"--endpoints=http://{one.address}:2379,http://{two.address}:2379"
        if _leader(one) != own:
            _etcdctl(one, f"{both},http://{arm.address}:2379 move-leader {own:x}")
        expect_equal(_leader(one), own, "the leader")
        _etcdctl(arm, "put from-arm 2")
        expect_equal(_etcdctl(two, "get --print-value-only from-arm"), "2", "the value on x86-64")
        revision = json.loads(_etcdctl(one, "get from-arm -w json"))["header"]["revision"]
        rows = json.loads(_etcdctl(one, f"endpoint hashkv --cluster --rev {revision} -w json"))
        hashes = [row["HashKV"]["hash"] for row in rows]
        expect_equal(hashes, hashes[:1] * len(names), "the hashes of the members' data")
        context.log("it leads the cluster, and all members have the same data")

        retry(one, f"fleetctl list-machines | grep {arm.address}", _TIMEOUT_S, interval=5)
        output(one, "cd /run; cat >arm.service; fleetctl start --no-block arm.service", _UNIT)
        retry(arm, "systemctl is-active arm.service", _TIMEOUT_S, interval=5)
        context.log("a unit that asks for arm64 runs on it")
        two.run(cluster.POWER_OFF, check=False)
        _etcdctl(one, "put after-a-loss 3")
        context.log("it keeps the quorum when an x86-64 member fails")


def _etcdctl(system: System, arguments: str) -> str:
    return retry(system, f"{_ETCDCTL} {arguments}", _TIMEOUT_S, interval=5)


def _leader(system: System) -> int:
    return int(json.loads(_etcdctl(system, "endpoint status -w json"))[0]["Status"]["leader"])
