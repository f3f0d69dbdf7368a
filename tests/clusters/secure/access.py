"""Check who can use a secure cluster: its administrator can, and nobody else.

Each refusal is compared with the expected reason, because a mistyped command would fail too.
"""

import re
import shlex
import time
from collections.abc import Iterator

from services.fleet.registry.store import PREFIX
from services.lib.machine.identity import PATHS
from tests.clusters.secure.provisioned import CREDENTIALS, GRANTED_PREFIX, SecureCluster
from tests.harness.measurements import Row
from tests.harness.scenario import expect, expect_in
from tests.harness.scenario.shell import PODMAN_SETUP, fail, retry, succeed

_UNIT = "[Service]\nExecStart=/usr/bin/sleep infinity\n"
_START = "cat >/tmp/intruder.service; fleetctl {flags} start --no-block /tmp/intruder.service"
_CURL = "curl -sS --fail-with-body --max-time 60"
_RANGE = """--data '{"key": "AA==", "range_end": "AA=="}'"""
_MACHINE_TLS = f"--cacert {PATHS.ca} --cert {PATHS.certificate} --key {PATHS.key}"
_ETCDCTL = "etcdctl --dial-timeout=60s --command-timeout=60s"
_NO_CERTIFICATE = r"certificate required|unexpected eof|reset by peer|Broken pipe|error: 40[13]"
_DENIED = r"(?i)permission denied|error: 40[13]"
_SERIAL = f"openssl x509 -noout -serial -in {PATHS.certificate}"
_SECRET = re.compile(r"fleet1\.\S+\.([0-9a-f]{32})|PRIVATE KEY-----(?:\\n|\s)+([\w+/=]{64})")
_MARKER = "marked-secret"
_WRITER = f"""
while [ ! -e /run/stop ]; do
    {_ETCDCTL} put {GRANTED_PREFIX}$(hostname) written && fleetctl list-machines >/dev/null ||
        echo FAILED
done
"""


def stranger(cluster: SecureCluster) -> None:
    """A client without a certificate, or with one that it made itself, gets nothing."""
    outsider = cluster.workstation
    member = cluster.members[0].address
    new_key = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
    succeed(outsider, f"openssl req -x509 {new_key} -subj /CN=root -keyout /tmp/k -out /tmp/c")
    for tls, reason in (("-k", ""), ("-k --cert /tmp/c --key /tmp/k", "|unknown ca")):
        for request in (
            f"https://{member}:2379/v3/kv/range {_RANGE}",
            f"https://{member}:2379/v2/keys/",
            f"https://{member}:2380/members",
            f"https://{member}:49153/fleet/v1/units",
        ):
            fail(outsider, f"{_CURL} {tls} {request}", reason=_NO_CERTIFICATE + reason)
    flags = f"--endpoint=https://{member}:49153 --ca-file={CREDENTIALS}/ca.crt"
    fail(outsider, _START.format(flags=flags), _UNIT, reason="certificate")


def local_user(cluster: SecureCluster) -> None:
    """A user without privileges gets nothing, on a member or on a worker."""
    for machine in (cluster.members[0], cluster.workers[0]):
        succeed(machine, "useradd --create-home guest")
        for script, reason in (
            ("fleetctl list-units", _DENIED),
            ("etcdctl get --prefix /", "only root"),
            (f"cat {PATHS.key}", _DENIED),
        ):
            fail(machine, f"runuser -u guest -- {script}", reason=reason)
        search = "grep -rlsE -D skip 'fleet1[.][0-9a-f]{12}|PRIVATE KEY[-]' /etc /run /var"
        readable = succeed(machine, f"runuser -u guest -- {search} || true")
        expect(not readable, f"on {machine.name}, any user can read a secret:\n{readable}")


def worker(cluster: SecureCluster) -> None:
    """Root on a worker can use granted keys and the reboot lock, but cannot start a unit."""
    machine = cluster.workers[0]
    succeed(machine, f"{_ETCDCTL} put {GRANTED_PREFIX}own value")
    succeed(machine, "locksmithctl lock; locksmithctl unlock")
    for key in (f"{PREFIX}units/intruder.service", "/coreos.com/network/config", "/other"):
        fail(machine, f"{_ETCDCTL} put {key} '{{}}'", reason=_DENIED)
    fail(machine, f"{_ETCDCTL} get --prefix {PREFIX}cluster/", reason=_DENIED)
    fail(machine, _START.format(flags=""), _UNIT, reason="member")


def variables(cluster: SecureCluster) -> None:
    """The values of `fleetctl run -e` reach their container, on each machine, and nobody else."""
    for machine in cluster.machines:
        succeed(machine, f"{PODMAN_SETUP}tar -C / -c bin lib lib64 | podman import - localhost/app")
    values = {"ONE": f" {_MARKER} '\"%n $A\\", "TWO": f'{_MARKER}\n"\\ $A `b`\n#c'}
    flags = " ".join(f"-e {shlex.quote(f'{name}={value}')}" for name, value in values.items())
    program = "sh -c 'trap exit TERM; /bin/sleep 9000 & wait'"
    cluster.admin(
        f"fleetctl run --image localhost/app -v /usr:/usr:ro --metadata role=web {flags}"
        f" -- /bin/{program}"
    )
    first = cluster.host_of("app.service")
    cluster.admin(f"fleetctl drain {first.address}; fleetctl uncordon {first.address}")
    host = cluster.host_of("app.service")
    seen = succeed(host, """podman exec app /bin/sh -c 'printf "<%s>" "$ONE" "$TWO"'""")
    expect(seen == "<{ONE}><{TWO}>".format(**values), f"the container has {seen}")

    cluster.admin("fleetctl user add guest --role viewer --output /root/guest")
    shown = cluster.admin(". /root/guest/env; fleetctl cat app; fleetctl list-unit-files --json")
    path = f"fleet/v1/units/app.service/variables/{re.findall('%n/([0-9a-f]+)', shown)[0]}"
    url = f"https://{cluster.members[0].address}:49153/{path}"
    viewer = '--cacert ca.crt --cert "$FLEETCTL_CERT_FILE" --key "$FLEETCTL_KEY_FILE"'
    expect_in("403", cluster.admin_fails(f". /root/guest/env; {_CURL} {viewer} {url}"))
    fail(first, f"{_CURL} {_MACHINE_TLS} {url}", reason=_DENIED)
    fail(first, f"{_ETCDCTL} get --prefix {PREFIX}variables/", reason=_DENIED)
    fail(host, f"{_CURL} --unix-socket /run/fleet.sock http://fleet/{path}", reason=_DENIED)
    pattern = _MARKER.replace("-", ".")  # The journal has the commands of this test.
    search = f"grep -rs -D skip {pattern} /run/fleet /run/systemd/system || true"
    shown += succeed(first, search) + succeed(host, f"runuser -u core -- {search}")
    shown += succeed(host, "cat /proc/[0-9]*/cmdline; systemctl show app; journalctl -a")
    leaks = [line for line in shown.splitlines() if _MARKER in line]
    expect(not leaks, f"a value is visible: {leaks}")

    cluster.admin("fleetctl destroy app")
    retry(host, "test ! -e /run/fleet/variables/app.service")
    left = cluster.admin(f"{_ETCDCTL} get --prefix --keys-only {PREFIX}variables/")
    expect(not left.strip(), f"etcd still has {left}")


def revoked_token(cluster: SecureCluster) -> str:
    """A revoked token admits no machine. Returns the token."""
    cluster.admin("fleetctl token create >/root/token 2>/dev/null")
    token = succeed(cluster.workstation, "cat /root/token")
    cluster.admin(f"fleetctl token revoke {token.split('.')[1]}")
    fail(cluster.workstation, "fleetctl join /root/token", reason="token")
    return token


def eviction(cluster: SecureCluster) -> None:
    """An evicted worker's certificate opens neither etcd nor fleet's API."""
    machine = cluster.workers[-1]
    member = cluster.members[0].address
    requests = (
        f"{_CURL} {_MACHINE_TLS} https://{member}:49153/fleet/v1/machines",
        f"{_ETCDCTL} get {GRANTED_PREFIX}own",
        f"{_ETCDCTL} put {GRANTED_PREFIX}own value",
        f"{_ETCDCTL} member list",
    )
    for request in requests:
        succeed(machine, request)
    cluster.admin(f"fleetctl evict {machine.address}")
    cluster.forget(machine)
    for request in requests:
        fail(machine, request, reason=_DENIED)
    cluster.wait(f"fleetctl list-machines >/tmp/list; ! grep -w {machine.address} /tmp/list")


def renewal(cluster: SecureCluster, lifetime: int) -> Iterator[Row]:
    """Use etcd and fleet on every machine, for longer than its certificate lives."""
    serials = [succeed(machine, _SERIAL) for machine in cluster.machines]
    command = f"systemd-run -u writer -p StandardOutput=file:/run/out sh -c {shlex.quote(_WRITER)}"
    for machine in cluster.machines:
        succeed(machine, command)
    time.sleep(1.25 * lifetime)
    log = ""
    unchanged = 0
    for machine, serial in zip(cluster.machines, serials, strict=True):
        log += retry(machine, "touch /run/stop; ! systemctl -q is-active writer && cat /run/out")
        unchanged += succeed(machine, _SERIAL) == serial
    yield Row("certificates that were not renewed", unchanged, "", 0, decimals=0)
    note = f"of {log.count('OK')} writes"
    yield Row("failures during renewal", log.count("FAILED"), "", 0, note, decimals=0)


def logs(cluster: SecureCluster, token: str) -> None:
    """No journal and no unit setting contains a key or the secret of a token."""
    systems = [*cluster.machines, cluster.workstation]
    keys = (succeed(machine, f"cat {PATHS.key}") for machine in cluster.machines)
    known = "\n".join((token, *cluster.files.values(), *keys))
    secrets = {secret or key for secret, key in _SECRET.findall(known)}
    expect(
        len(secrets) >= len(cluster.machines) + 4,
        "the keys and tokens of the cluster were not all recognized",
    )
    for system in systems:
        text = succeed(system, "journalctl --all --output=cat; systemctl show '*.service'")
        expect(
            not _SECRET.search(text) and not any(secret in text for secret in secrets),
            f"the journal or a unit of {system.name} contains a secret",
        )
