"""The steps that end with a restore or a forced recovery. They raise ScenarioError.

The module `run` applies random steps to a `Site`, a test cluster. Its *members* are the machines
that run etcd, and its *workstation* has the administrator's credentials and stores the backups.

A client writes numbered keys throughout. Each step notes the writes that must survive it, and adds
the other acknowledged ones to `site.forgiven`, which the later checks allow to be lost.
"""

from services.lib.machine.identity import PATHS
from tests.clusters.life import programs, rules, steps
from tests.clusters.life.site import (
    PASSPHRASE_FILE,
    Site,
    reboot,
    until,
)
from tests.harness.scenario import expect, expect_in
from tests.harness.scenario.shell import fail, output, succeed
from tools.lab import System

_FILE = "/root/cluster.backup"


def lose_majority(site: Site) -> None:
    """One member survives. New machines at the others' addresses wait until it has recovered."""
    config = site.member_config()
    survivor, *lost = site.shuffled_members()
    fail(survivor, "fleetctl member recover", reason="has its quorum")
    must_survive = rules.stored(survivor)
    # The new machines get the config with which the cluster was created, if that is still valid:
    # it must have the current CA, and list their addresses.
    if _has_first_ca(site, survivor) and all(f'"{m.address}"' in site.first_config for m in lost):
        config = site.first_config
    for member in lost:
        site.power_off(member)
    reboot(survivor)
    until(survivor, "journalctl -b -u etcd | grep -q 'restarting at entry'")
    new = [site.boot_at(member, config) for member in lost]
    for machine in new:
        steps.await_waiting(machine)
    site.forgiven |= site.acknowledged() - must_survive
    expect_in("lost", succeed(survivor, "fleetctl member recover"))
    site.members += new
    for machine in new:
        steps.await_joined(machine)


def _has_first_ca(site: Site, member: System) -> bool:
    """Return whether the first config has the cluster's current CA, going by one line of PEM."""
    return output(member, f"cat {PATHS.ca}").splitlines()[2] in site.first_config


def move_all(site: Site) -> None:
    """All members get new addresses at once, as after a move to another network."""
    first, *others = site.shuffled_members()
    must_survive = rules.stored(first)
    first, *others = map(site.change_address, (first, *others))
    site.forgiven |= site.acknowledged() - must_survive
    succeed(first, "fleetctl member recover")
    for member in others:
        succeed(member, f"fleetctl member rejoin {first.address}")
    _point_at(site, first)


def roll_back(site: Site) -> None:
    """The running members are restored from a backup that was saved by hand."""
    must_survive = site.acknowledged()
    site.admin(f"fleetctl backup save {programs.BACKUP_DIRECTORY}/by-hand")
    site.start_unit()  # The backup lacks this unit.
    _fetch(site, "by-hand", site.members)
    site.admin(f"rm {programs.BACKUP_DIRECTORY}/by-hand")
    fail(site.members[0], _restore(site), reason="--force")
    drill = f"fleetctl backup drill --passphrase-file {PASSPHRASE_FILE} {_FILE}"
    expect_in("can be restored", succeed(site.members[0], drill))
    for member in site.members:
        succeed(member, "systemctl stop etcd")
    site.forgiven |= site.acknowledged() - must_survive
    for member in site.members:
        succeed(member, f"{_restore(site)} --force")
    _resume_backups(site)
    _adopt_newer_units(site)


def lose_all(site: Site) -> None:
    """Blank machines at new addresses take over from the last scheduled backup."""
    if site.backed_up is None:
        steps.backup(site)
    must_survive = site.backed_up or set()
    site.wait("fleetctl backup status --json | grep '\"problem\": null'")
    site.start_unit()  # The backup lacks this unit.
    count = len(site.members)
    for member in list(site.members):
        site.power_off(member)
    site.forgiven |= site.acknowledged() - must_survive
    site.members = site.boot(count=count)
    newest = output(site.workstation, f"ls {programs.BACKUP_DIRECTORY} | tail -n 1")
    _fetch(site, newest, site.members)
    for member in site.members:
        succeed(member, _restore(site))
    site.backed_up = None
    _point_at(site, site.members[0])
    expect(_resume_backups(site), "the restored cluster has not paused its backups")
    _adopt_newer_units(site)


def _resume_backups(site: Site) -> bool:
    """Resume the scheduled backups if the restore has paused them, and return whether it had."""
    is_paused = "paused since a restore" in output(site.members[0], "fleetctl backup status")
    if is_paused:
        succeed(site.members[0], "fleetctl backup schedule --resume")
    return is_paused


def _fetch(site: Site, name: str, machines: list[System]) -> None:
    url = f"http://{site.workstation.address}:{programs.BACKUP_PORT}/{name}"
    passphrase = site.admin('cat "${FLEETCTL_CA_FILE%/*}/passphrase"')
    for machine in machines:
        succeed(machine, f"cat >{PASSPHRASE_FILE}; curl -fsS -o {_FILE} {url}", passphrase)


def _restore(site: Site) -> str:
    members = ",".join(member.address for member in site.members)
    options = f"--passphrase-file {PASSPHRASE_FILE} --members {members}"
    return f"fleetctl backup restore {_FILE} {options}"


def _point_at(site: Site, member: System) -> None:
    """Tell the workers and the workstation the new address of a member."""
    for worker in (*site.workers, site.client):
        if "refresh" in output(worker, "fleetctl help member"):
            succeed(worker, f"fleetctl member refresh {member.address}")
        else:  # It runs an earlier release.
            token = output(member, "fleetctl token create --metadata client=yes")
            succeed(worker, "fleetctl join -", token)
    site.admin(f"fleetctl member refresh {member.address}")


def _adopt_newer_units(site: Site) -> None:
    """Check the unit that was started after the backup, and add it to the restored cluster.

    Until `fleetctl recover --keep` adds it, the unit must keep running, be listed by `fleetctl
    recover`, and keep its DNS name.
    """
    newest = list(site.units)[-1]
    until(site.members[0], f"fleetctl recover | grep {newest}")
    site.wait(f"fleetctl list-endpoints {newest}")
    rules.check(site)
    kept = site.admin("fleetctl recover --keep --trust-workers")
    expect(newest in kept, f"{newest} was not recovered:\n{kept}")
