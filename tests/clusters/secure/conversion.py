"""Secure an open cluster with `fleetctl secure` while units and a writer run, and reboot it.

The command is killed halfway, and run again. No unit may restart, no write may fail, and the
cluster must stay secure after reboots.

The command's report must name what an operator has to review: the keys under /other/, which workers
are not granted, the etcd user `planted`, and the units. The writer's keys under /app/ are granted.
"""

import io
import tarfile
import time
from collections.abc import Callable, Sequence
from pathlib import Path

from services.cluster.ca.issuer import new_ca
from services.cluster.setup import creation
from tests.clusters import cluster
from tests.harness.scenario import expect, expect_in
from tests.harness.scenario.context import Context
from tests.harness.scenario.shell import output, retry
from tools.lab import Lab, System

_MEMBERS = 3
_HEARTBEAT_MS = 500
"""etcd's heartbeat interval. It is long, because the machines of a lab share a few CPUs."""
_UNIT = b"""\
[Unit]
Requires=fleet.service
[Service]
ExecStart=/bin/sleep infinity
[X-Fleet]
Conflicts=steady@*.service
CutOff=stop
"""
_WRITER = b"""\
# Write numbered keys through any member, with the machine's certificate as soon as there is one.
state=/var/lib/fleet/cluster
number=0
while [ ! -e /run/stop-writer ]; do
  number=$((number + 1))
  key=$(printf /app/%s $number | base64)
  outcome=failed
  for host in "$@" "$@"; do
    url=http://$host:2379 tls=
    [ ! -e $state/cluster.json ] || url=https://$host:2379 \\
      tls="--cacert $state/ca.crt --cert $state/machine.crt --key $state/machine.key"
    curl -fs -m 10 -o /dev/null $tls $url/v3/kv/put -d "{\\"key\\": \\"$key\\"}" &&
      outcome=written && break
  done
  echo $outcome /app/$number >>/run/writes
  sleep 0.3
done
"""
_GROUP_CONFIG = b"#cloud-config\nwrite_files: [{path: /etc/db.env, content: secret}]\n"
_INVOCATIONS = "systemctl show --property=Id,InvocationID,ActiveState 'steady@*'"


def run(context: Context, *, vm: bool) -> None:
    """Run the scenario with three members and a worker."""
    with context.lab(vm=vm) as lab:
        _secure(
            lab, context.work, context.log, _HEARTBEAT_MS * (2 if context.uses_vms(vm=vm) else 1)
        )


def _secure(lab: Lab, directory: Path, log: Callable[[str], object], heartbeat_ms: int) -> None:
    count = _MEMBERS + 1
    ttl = max(cluster.TTL_S, heartbeat_ms // 5)
    config = cluster.fleet_config(count, ttl, members=_MEMBERS, heartbeat_ms=heartbeat_ms)
    systems = cluster.start(lab, count, config, log).systems
    first = systems[0]
    worker = systems[-1]
    cluster.share_ssh_key(systems)
    cluster.wait_for_fleet(systems)
    _deliver_credentials(directory, systems[:_MEMBERS], first)
    _start_workload(systems)
    worker.run("mkdir -p /etc/fleet; echo metadata=role=db >>/etc/fleet/fleet.conf")
    worker.run("systemctl reload fleet")
    retry(first, "fleetctl list-machines | grep role=db")
    first.run("cat >/run/db.yaml; fleetctl config set role=db /run/db.yaml", stdin=_GROUP_CONFIG)
    retry(worker, "test -e /etc/db.env")
    before = [output(system, _INVOCATIONS) for system in systems]
    expect(all("is open" in _login_message(system) for system in systems), "no login warning")

    refusal = output(first, "! fleetctl secure /root/prod 2>&1")
    expect_in(f"at {worker.address} would be locked out", refusal)
    secure = f"fleetctl secure /root/prod --workers {worker.address}"
    log("interrupting the command at the second member")
    output(first, _interrupted(secure, f"Member {systems[1].address}"))
    log(report := output(first, secure) + "\n")
    for expected in ("  /other/\n", "etcd users: planted", "units: steady@1.service"):
        expect(expected in report, f"the report lacks {expected!r}")
    expect("  /app/\n" not in report and "etcd roles" not in report, "the report has too much")

    expect(before == [output(system, _INVOCATIONS) for system in systems], "a unit was restarted")
    log(f"no unit was restarted, and none of {_check_writes(worker, first)} writes failed")
    _check_secured(systems)
    for system in (worker, systems[1]):
        system.reboot()
        retry(system, "etcdctl get /app/1")
    _check_secured(systems)
    output(first, "fleetctl token create >/dev/null && fleetctl restart steady@1")
    log("the cluster stays secure after reboots with its old config")


def _deliver_credentials(directory: Path, members: Sequence[System], target: System) -> None:
    """Create the files that `./strake cluster init prod` would, in /root/prod on `target`."""
    addresses = tuple(system.address for system in members)
    plan = creation.Plan(directory / "prod", addresses, grants=("/app/",))
    now = time.time()
    creation.write(plan.directory, creation.render(plan, new_ca("prod", now), now)[0])
    with tarfile.open(fileobj=(archive := io.BytesIO()), mode="w") as tar:
        tar.add(plan.directory, "prod")
    target.run("tar -x -C /root", stdin=archive.getvalue())


def _start_workload(systems: Sequence[System]) -> None:
    first = systems[0]
    worker = systems[-1]
    first.run("cat >/run/steady@.service", stdin=_UNIT)
    units = " ".join(f"/run/steady@{number + 1}" for number in range(len(systems)))
    output(first, f"fleetctl start {units}")
    output(first, "etcdctl put /other/key value && etcdctl user add planted:password")
    worker.run("cat >/run/writer", stdin=_WRITER)
    members = " ".join(system.address for system in systems[:_MEMBERS])
    worker.run(f"systemd-run --unit=writer sh /run/writer {members}")


def _interrupted(command: str, line: str) -> str:
    """Return a command line that kills `command` and its ssh soon after it has printed `line`."""
    return (
        f"setsid {command} >/run/secure.log 2>&1 & until grep -q '{line}' /run/secure.log; do"
        " kill -0 $! || { cat /run/secure.log >&2; exit 1; }; sleep 0.2; done; sleep 2; kill -9 -$!"
    )


def _check_writes(writer: System, member: System) -> int:
    output(writer, "touch /run/stop-writer; while systemctl -q is-active writer; do sleep 1; done")
    writes = [line.split() for line in output(writer, "cat /run/writes").splitlines()]
    stored = set(output(member, "etcdctl get --prefix --keys-only /app/").split())
    bad = [key for outcome, key in writes if outcome != "written" or key not in stored]
    expect(bool(writes) and not bad, f"these writes failed or were lost: {bad}")
    return len(writes)


def _check_secured(systems: Sequence[System]) -> None:
    worker = systems[-1]
    for member in systems[:_MEMBERS]:
        for target in ("2379/version", "2380/members"):
            for scheme in ("http", "https"):
                url = f"{scheme}://{member.address}:{target}"
                expect(
                    worker.run(f"curl -fsk {url}", check=False).returncode != 0, f"{url} is open"
                )
    for system in systems:
        expect("is open" not in _login_message(system), f"{system.name} still warns")
    denied = output(worker, "! etcdctl put /other/key changed 2>&1")
    expect_in("permission denied", denied)
    cluster.wait_for_fleet(systems)
    expect_in("Claims are denied", output(systems[0], "fleetctl config claims"))
    retry(worker, "test -e /etc/db.env")


def _login_message(system: System) -> str:
    return output(system, "cat /run/motd.d/* 2>/dev/null || true")
