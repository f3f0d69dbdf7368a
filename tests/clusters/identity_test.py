"""One identity has one holder, also after a clone or a restore.

The tests share a cluster of one member and one worker, and run in order.
"""

import pytest

from tests.clusters.secure import provisioned
from tests.harness.scenario.shell import fail, output, retry, succeed
from tools.lab import Lab

pytestmark = pytest.mark.time_limit(1800)

RESTORE = """
systemctl stop etcd; mv /var/lib/etcd /var/lib/etcd.old
etcdutl snapshot restore /root/saved.db --data-dir /var/lib/etcd --name {0} \\
    --bump-revision 1000000 --mark-compacted \\
    --initial-advertise-peer-urls https://{0}:2380 --initial-cluster {0}=https://{0}:2380
systemctl start etcd
"""
STATE = "etc/fleet etc/systemd/system/etcd.service.d var/lib/fleet var/lib/etcd"


@pytest.fixture(scope="module")
def lab(way):
    with Lab(way) as made:
        yield made


@pytest.fixture(scope="module")
def cluster(lab):
    return provisioned.start(lab, members=1, workers=1, agent_ttl=60)


def until(machine, script):
    return retry(machine, script, 180, interval=3)


def copy(source, target, paths):
    archive = output(source, f"tar -C / -cz {paths} | base64")
    succeed(target, "base64 -d | tar -C / -xz", archive)


def test_fleet_restarts_while_etcd_waits(cluster):
    [member] = cluster.members
    until(member, "journalctl -u fleet-join | grep 'joined the cluster lab as a member$'")
    until(cluster.workers[0], "journalctl -u fleet-join | grep 'cluster lab as a worker$'")
    until(member, "! systemctl is-active fleet-without-quorum")
    directory = "/run/systemd/system/etcd.service.d"
    wait = "[Service]\nExecStartPre=+/bin/sh -c 'until test -e /run/go; do sleep 1; done'\n"
    succeed(member, f"mkdir -p {directory}; cat >{directory}/wait.conf", wait)
    succeed(member, "systemctl daemon-reload; systemctl restart --no-block etcd fleet")
    until(member, "systemctl is-active etcd | grep activating; systemctl is-active fleet")
    succeed(member, "touch /run/go")
    until(member, "fleetctl health")


def test_a_unit_that_a_plain_snapshot_lacks_keeps_its_name(cluster):
    [member] = cluster.members
    succeed(member, "etcdctl snapshot save /root/saved.db")
    unit = "[Service]\nExecStart=/usr/bin/sleep infinity\n"
    cluster.admin("cat >late.service; fleetctl start late.service", unit)
    until(member, "getent hosts late.cluster.internal")
    succeed(member, RESTORE.format(member.address))
    until(member, "etcdctl get --prefix /strake/fleet/1/services/late/ | grep kept")
    succeed(member, "getent hosts late.cluster.internal")


def test_a_clone_stays_out_and_is_named(lab, cluster):
    [member], clone = cluster.members, lab.start("clone")
    copy(member, clone, STATE)
    succeed(clone, "systemctl daemon-reload; systemctl start --no-block etcd fleet")
    until(member, f"fleetctl health | grep '{clone.address} is a clone of the member'")
    fail(clone, "fleetctl health", reason="clone of the member")
    fail(clone, "systemctl start etcd; systemctl is-active etcd", reason="inactive")
    assert clone.address not in succeed(member, "etcdctl member list")


def test_a_member_from_before_a_restore_is_an_error(lab, cluster):
    [old], new = cluster.members, lab.start("new")
    succeed(old, "fleetctl backup save --no-encryption /var/tmp/lab.backup; systemctl stop etcd")
    copy(old, new, "var/tmp/lab.backup")
    succeed(new, f"fleetctl backup restore /var/tmp/lab.backup --members {new.address}")
    until(new, "fleetctl health")
    succeed(old, "systemctl start etcd")
    fail(new, "fleetctl health", reason=f"error: the former member {old.address} runs etcd")
    until(old, f"fleetctl health | grep 'error: this cluster was restored on {new.address}'")
