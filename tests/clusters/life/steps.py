"""The steps after which no acknowledged write may be missing. They raise ScenarioError."""

from services.lib.machine.identity import PATHS, PEER_PORT
from tests.clusters.cluster import POWER_OFF
from tests.clusters.life import programs, rules
from tests.clusters.life.site import (
    Site,
    await_notice,
    blocked,
    reboot,
    until,
)
from tests.harness.scenario import expect, expect_equal
from tests.harness.scenario.shell import fail, output, succeed
from tools.lab import System

JOINED = "journalctl -b -u fleet-join | grep 'joined the cluster'"
_KEPT_BACKUPS = 2
_MEMBER_STATE = "etc/fleet etc/systemd/system/etcd.service.d var/lib/fleet var/lib/etcd"


def add_worker(site: Site) -> None:
    site.backed_up = None
    site.workers += site.boot(site.admin("fleetctl token create --config") + "\n")


def add_member(site: Site) -> None:
    site.members += site.boot(site.member_config())
    await_joined(site.members[-1])


def await_joined(member: System) -> None:
    """A machine that says that it has joined is a voter."""
    until(member, JOINED)
    expect(member.address in rules.voters(member), f"{member.name} has joined, but has no vote")


def add_member_blocked(site: Site) -> None:
    """The new machine cannot use the peer port. It must wait, and cost the others nothing."""
    rule = f"tcp dport {PEER_PORT} {site.random.choice(('iif', 'oif'))} != lo drop"
    hook = "input" if "iif" in rule else "output"
    firewall = (
        f"- name: fault.service\n    command: start\n    content: |\n      [Service]\n"
        f"      Type=oneshot\n      ExecStart=/usr/sbin/nft 'add table inet fault;"
        f" add chain inet fault c {{ type filter hook {hook} priority 0; }};"
        f" add rule inet fault c {rule}'\n  "
    )
    before = rules.voters(site.members[0])
    [new] = site.boot(site.member_config().replace("- name: etcd2", f"{firewall}- name: etcd2"))
    until(new, f"{JOINED} || grep {PEER_PORT} {PATHS.problem}")
    fail(new, JOINED)
    site.await_writes()
    expect_equal(rules.voters(site.members[0]), before, "the voting members")
    succeed(new, "nft delete table inet fault")
    site.members.append(new)
    await_joined(new)


def evict_worker(site: Site) -> None:
    worker = site.random.choice(site.workers)
    site.backed_up = None
    site.admin(f"fleetctl evict {worker.address}")
    site.power_off(worker)


def evict_member(site: Site) -> None:
    member = site.random.choice(site.members)
    machine_id = output(member, "cat /etc/machine-id")
    site.power_off(member)
    site.await_writes()
    site.wait(f"fleetctl evict {machine_id}")
    site.wait("fleetctl member refresh")


def evict_too_many(site: Site) -> None:
    """Just after members have died, the eviction of a live one would end the quorum."""
    live, *others = site.shuffled_members()
    dead = others[: len(others) - len(others) // 2]
    for member in dead:
        succeed(member, "systemctl kill --signal=STOP etcd")
    machine_id = output(live, "cat /etc/machine-id")
    site.admin_fails(f"fleetctl evict --no-block {machine_id}", "quorum|etcd|in time")
    for member in dead:
        succeed(member, "systemctl kill --signal=CONT etcd")


def worker_leaves(site: Site) -> None:
    _leave(site, site.random.choice(site.workers))


def member_leaves(site: Site) -> None:
    _leave(site, site.random.choice(site.members))
    _follow_rotation(site)


def _leave(site: Site, machine: System) -> None:
    site.backed_up = None
    succeed(machine, "fleetctl leave")
    machine.reboot()
    fail(machine, f"systemctl is-active etcd fleet || ls {PATHS.key} || ls {PATHS.authority}")
    site.power_off(machine)


def promote(site: Site) -> None:
    worker = site.random.choice(site.workers)
    site.backed_up = None
    site.admin(f"fleetctl member promote {worker.address}")
    site.workers.remove(worker)
    site.members.append(worker)
    site.admin("fleetctl member refresh")
    worker.reboot()


def demote(site: Site) -> None:
    member = site.random.choice(site.members)
    site.backed_up = None
    site.admin(f"fleetctl member demote {member.address}")
    site.members.remove(member)
    site.workers.append(member)
    site.admin("fleetctl member refresh")
    member.reboot()
    until(member, "fleetctl list-machines")
    fail(member, f"systemctl is-active etcd || ls {PATHS.authority}")
    fail(member, "etcdctl put /other value", reason="(?i)permission denied")


def _follow_rotation(site: Site) -> None:
    old = output(site.workstation, "cat /root/lab/ca.crt").splitlines()[2]
    until(site.members[0], f"! grep -F -e '{old}' {PATHS.ca}")
    site.wait(f"fleetctl member refresh {site.members[0].address}; fleetctl user renew")


def wipe_etcd(site: Site) -> None:
    """Only a bare majority has the last writes, and one of it loses its data in a power cut."""
    wiped, *others = site.shuffled_members()
    wiped.reboot()  # From the second boot on, the config loads etcd's unit through an alias.
    rules.check(site)
    behind = others[: (len(site.members) - 1) // 2]
    for member in behind:
        succeed(member, "systemctl stop etcd")
    site.await_writes(4)
    for member in site.members:
        succeed(member, "systemctl stop etcd")
    succeed(wiped, "rm -r /var/lib/etcd/member; systemctl start --no-block etcd")
    until(wiped, f"test -e {PATHS.problem} || test -e /var/lib/etcd/member/identity")
    fail(wiped, "test -e /var/lib/etcd/member/identity")
    for member in (*behind, *others):
        succeed(member, "systemctl start --no-block etcd")


def replace_disk(site: Site) -> None:
    config = site.member_config()
    old = site.random.choice(site.members)
    site.power_off(old)
    site.members.append(site.boot_at(old, config))
    await_joined(site.members[-1])


def change_address(site: Site) -> None:
    moved = site.change_address(site.random.choice(site.members))
    until(moved, f'grep \'"address": "{moved.address}"\' {PATHS.settings}')
    site.wait("fleetctl member refresh")


def clone_member(site: Site) -> None:
    """A copy of a member boots behind a firewall that hides the original from it."""
    original = site.random.choice(site.members)
    [clone] = site.boot()
    archive = output(original, f"(tar -C / -cz {_MEMBER_STATE} || test $? = 1) | base64")
    succeed(clone, f"ip route add unreachable {original.address}")
    succeed(clone, "base64 -d | tar -C / -xz", archive)
    succeed(clone, "systemctl daemon-reload; systemctl start --no-block etcd fleet")
    site.wait(f"fleetctl health | grep '{clone.address} is a clone of the member'")
    clone.run(POWER_OFF, check=False)


def rotate_ca(site: Site) -> None:
    site.admin("fleetctl rotate-ca")


def block_port(site: Site) -> None:
    with blocked(site.random.choice(site.members), site.random.choice((2379, 2380, 49153))):
        site.await_writes(6)


def reboot_without_quorum(site: Site) -> None:
    """The member that reboots must resolve the cluster's names while the others are down."""
    survivor, *others = site.shuffled_members()
    for name in site.units:
        until(survivor, f"grep -q {name} /var/lib/fleet/dns-records")
    for member in others:
        succeed(member, "systemctl stop etcd")
    reboot(survivor)
    until(survivor, "systemctl is-active fleet && getent hosts witness0.cluster.internal")
    for member in others:
        succeed(member, "systemctl start --no-block etcd")


def backup(site: Site) -> None:
    """Schedule backups to the workstation. It keeps the newest ones, which are encrypted."""
    url = f"http://{site.workstation.address}:{programs.BACKUP_PORT}/"
    options = f"--every 1h --keep {_KEPT_BACKUPS}"
    site.backed_up = site.acknowledged()
    site.admin(f"fleetctl backup schedule {options} {url}")
    fail(site.workstation, f"grep -L age-encryption {programs.BACKUP_DIRECTORY}/* | grep .")


def await_waiting(machine: System) -> None:
    """A machine that finds no quorum says so, and starts no etcd."""
    until(machine, f"{JOINED} || test -e {PATHS.problem}")
    fail(machine, f"{JOINED} || test -e /var/lib/etcd/member/identity")
    await_notice(machine, "quorum")
