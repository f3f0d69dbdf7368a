"""Whatever stops a cluster shows in `fleetctl health`, in the log and at login.

The tests share one cluster of three members and a worker, and run in order.
"""

import json
from collections.abc import Iterator

import pytest

from tests.clusters.secure import network, provisioned
from tests.clusters.secure.provisioned import SecureCluster
from tests.harness.scenario.shell import fail, retry, succeed
from tools.lab import Backend, Lab

pytestmark = pytest.mark.time_limit(1800)

POSTED = "cat /run/strake/problems/*.json"
SECRET = "#cloud-config\nwrite_files: [{{path: /etc/{0}, content: {0}-secret}}]\n"
FIREWALL = """\
#cloud-config
write_files:
- path: /etc/firewall.nft
  content: |
    table inet firewall {{
      chain input {{
        type filter hook input priority 0; policy drop
        iifname lo accept
        ct state established,related accept
        meta l4proto icmp accept
        {rules}
      }}
    }}
coreos:
  units:
  - name: firewall.service
    command: start
    content: |
      [Service]
      Type=oneshot
      RemainAfterExit=yes
      ExecStart=/usr/sbin/nft -f /etc/firewall.nft
"""
BLOCK_PEERS = """nft -f - <<END
table inet block {
  chain input { type filter hook input priority 0; tcp dport 2380 drop; tcp sport 2380 drop; }
}
END"""


@pytest.fixture(scope="module")
def cluster(way: Backend) -> Iterator[SecureCluster]:
    with Lab(way) as lab:
        yield provisioned.start(lab, members=3, workers=1, agent_ttl=60)


def kinds(report: str) -> set[str]:
    return {each["kind"] for each in json.loads(report)["problems"]}


def test_a_new_cluster_is_healthy_from_everywhere(cluster: SecureCluster) -> None:
    print(cluster.wait("fleetctl health"))
    for machine in (cluster.members[0], cluster.workers[0]):
        report = retry(machine, "fleetctl health --json")
        assert kinds(report) == {"no-backup"}
        assert [each["state"] for each in json.loads(report)["members"]] == ["healthy"] * 3


def test_a_worker_gets_a_group_only_from_an_administrator(cluster: SecureCluster) -> None:
    worker = cluster.workers[0]
    set_role = (
        "mkdir -p /etc/fleet; echo metadata=team={} >/etc/fleet/fleet.conf; systemctl reload fleet"
    )
    succeed(worker, set_role.format("db"))
    for team in ("db", "lb"):
        cluster.admin(f"fleetctl config set role=web,team={team} -", SECRET.format(team))
    cluster.wait("fleetctl config status role=web,team=db | grep excluded")
    fail(worker, "test -e /etc/db")

    cluster.admin("fleetctl config claims allow")
    retry(worker, "test -e /etc/db", interval=0.2)
    succeed(worker, set_role.format("lb"))  # The first config is still being applied.
    retry(worker, "test -e /etc/lb; ! grep -r db-secret /etc/db /var/lib/strake/cluster-config")
    assert "group-claims" in kinds(cluster.wait("fleetctl health --json"))
    assert "metadata set" in cluster.admin_fails("fleetctl config claims deny")
    cluster.admin(f"fleetctl metadata set {worker.address} team=lb; fleetctl config claims deny")
    cluster.admin(f"fleetctl metadata remove {worker.address} team")
    retry(worker, "test ! -e /etc/lb")


def test_a_firewall_that_cuts_off_the_cluster_is_reverted(cluster: SecureCluster) -> None:
    member = network.containers(cluster)
    cluster.admin(f"fleetctl metadata set {member.address} firewall=yes")
    roll_out = "fleetctl config set firewall=yes -"
    output = cluster.admin_fails(
        roll_out, FIREWALL.format(rules="tcp dport { 22, 2379, 2380 } accept")
    )
    for lost in ("49153", "container network", "cannot resolve"):
        assert lost in output
    fail(member, "nft list table inet firewall | grep 'policy drop'")
    rules = "tcp dport { 22, 2379, 2380, 49153 } accept; udp dport 8472 accept"
    rules += "; ip daddr 169.254.53.53 accept"
    cluster.admin(roll_out, FIREWALL.format(rules=rules))


def test_a_member_that_is_out_of_etcd_is_not_up(cluster: SecureCluster) -> None:
    first, second, third = cluster.members
    succeed(third, BLOCK_PEERS)
    cluster.wait(f"fleetctl list-certificates | grep '{third.address}.*out-of-etcd'")
    retry(first, f"fleetctl list-machines | grep '{third.address}.*out-of-etcd'")
    output = cluster.admin_fails("fleetctl health")
    print(output)
    assert f"the etcd member {third.address} runs, but is not part of a quorum" in output

    succeed(second, "systemctl stop etcd")
    for machine in (first, cluster.workers[0]):
        retry(machine, f"{POSTED} | grep 'no quorum'; journalctl -u fleet | grep 'port 2380'")
        assert "etcd has no quorum" in fail(machine, "fleetctl health")
    print(cluster.admin_fails("fleetctl health"))
    succeed(first, "systemctl stop fleet.socket fleet")
    assert "etcd has no quorum" in fail(first, "fleetctl health")

    succeed(third, "nft delete table inet block")
    succeed(second, "systemctl start --no-block etcd")
    succeed(first, "systemctl start --no-block fleet.socket fleet")
    cluster.wait("fleetctl health")


def test_a_worker_cannot_fill_etcd_and_a_full_one_says_so(cluster: SecureCluster) -> None:
    directory, worker = "/run/systemd/system/etcd.service.d", cluster.workers[0]
    for member in cluster.members:
        setting = r"[Service]\nEnvironment=ETCD_QUOTA_BACKEND_BYTES=8000000\n"
        succeed(member, f"mkdir -p {directory}; printf '{setting}' >{directory}/quota.conf")
        succeed(member, "systemctl daemon-reload; systemctl restart --no-block etcd")
    cluster.wait("fleetctl health --json >report; ! grep -E '\"quota\": (0|2147483648)' report")
    put = "head -c 900000 /dev/zero | tr '\\0' x | etcdctl put /services/$n"
    fill = f"for n in $(seq 20); do {put}; done"
    assert "space exceeded" in fail(worker, fill)
    assert "refuses large writes from workers" in cluster.admin_fails("fleetctl health")
    cluster.admin("fleetctl token create")

    assert "space exceeded" in cluster.admin_fails(fill)
    assert "fleetctl health" in cluster.admin_fails("fleetctl token create")
    print(cluster.admin_fails("fleetctl health"))
    assert "alarm disarm" in fail(worker, "fleetctl health")
    retry(worker, f"{POSTED} | grep 'etcd is full'")
    cluster.wait("fleetctl list-machines 2>&1 | grep 'etcd is full'")
    cluster.admin(
        "etcdctl del --prefix /services/\n"
        "revision=$(etcdctl endpoint status -w fields | sed -n 's/^\"Revision\" : //p' | head -1)\n"
        'etcdctl compact "$revision"; etcdctl defrag --cluster; etcdctl alarm disarm'
    )
    cluster.wait("fleetctl health")
