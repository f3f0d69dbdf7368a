"""Check the services of a secure cluster: the container network, DNS and configs from etcd."""

from tests.clusters.secure.provisioned import GRANTED_PREFIX, SecureCluster
from tests.harness.scenario import expect
from tests.harness.scenario.shell import fail, retry, succeed
from tools.lab import System

# The image has only symbolic links. Containers get their programs from the machine's /usr.
_PREPARE = """
tar -C / -c bin lib lib64 | podman import - localhost/host
grep -q pids /sys/fs/cgroup/cgroup.controllers || {
    mkdir -p /etc/containers/containers.conf.d
    printf '[containers]\\npids_limit=0\\n' >/etc/containers/containers.conf.d/50-host.conf
}
"""
_RUN = "fleetctl run --image localhost/host --volume /usr:/usr:ro"
_FETCH = "podman exec client curl -fsS --max-time 20 -o /dev/null http://web.cluster.internal/"
_CONFIG = """\
#cloud-config
write_files:
- {{path: /etc/greeting, content: {greeting}}}
runcmd:
- touch /var/tmp/saw-{greeting}
coreos:
  units:
  - name: greeter.service
    command: start
    content: |
      [Service]
      ExecStart={program}
"""
_GOOD = _CONFIG.format(greeting="good", program="/usr/bin/sleep infinity")
_BAD = _CONFIG.format(greeting="bad", program="/usr/bin/false")
_CONVERGED = "grep -x good /etc/greeting; systemctl is-active greeter"
_TEMPLATE = f"""\
#cloud-config
write_files:
- path: /etc/confd/conf.d/motto.toml
  content: |
    [template]
    src = "motto.tmpl"
    dest = "/etc/motto"
    keys = ["{GRANTED_PREFIX}motto"]
    reload_cmd = "cp /etc/motto /run/motto.reloaded"
- path: /etc/confd/templates/motto.tmpl
  content: '{{{{getv "{GRANTED_PREFIX}motto"}}}}'
"""


def containers(cluster: SecureCluster) -> System:
    """Start a web server on a worker and a client on a member, and return the client's machine.

    Returns once the client has reached the server by name.
    """
    for machine in cluster.machines:
        succeed(machine, _PREPARE)
    server = "/usr/bin/python3 -m http.server --directory /usr/share 80"
    cluster.admin(f"{_RUN} --name web --metadata role=web -- {server}")
    client = cluster.members[0]
    idle = "podman run --replace --name client -v /usr:/usr:ro localhost/host sleep infinity"
    succeed(client, f"systemd-run --unit client {idle}")
    retry(client, _FETCH)
    return client


def without_etcd(cluster: SecureCluster, client: System) -> None:
    """While etcd is away, the containers still talk, and a worker boots with its config."""
    web = cluster.host_of("web.service")
    for member in cluster.members:
        succeed(member, "systemctl stop etcd")
    succeed(client, "systemctl restart fleet")
    succeed(client, _FETCH)
    other = next(worker for worker in cluster.workers if worker is not web)
    other.reboot()
    retry(other, f"{_CONVERGED}; test -s /run/flannel/subnet.env")
    succeed(client, _FETCH)
    for member in cluster.members:
        succeed(member, "systemctl start --no-block etcd")
    cluster.wait(f"fleetctl list-machines --no-legend | wc -l | grep -x {len(cluster.machines)}")


def failover(cluster: SecureCluster, client: System) -> None:
    """The client reaches the server by the same name after the server's machine has died."""
    cluster.power_off(cluster.host_of("web.service"))
    cluster.host_of("web.service")
    retry(client, _FETCH)


def group_config(cluster: SecureCluster) -> None:
    """A good config reaches its group and no other machine. A bad one stops at one machine."""
    cluster.admin("cat >web.yaml; fleetctl config set role=web web.yaml", _GOOD)
    for worker in cluster.workers:
        succeed(worker, _CONVERGED)
    fail(cluster.members[0], "test -e /etc/greeting")
    output = cluster.admin_fails("cat >bad.yaml; fleetctl config set role=web bad.yaml", _BAD)
    expect("greeter.service" in output, f"the failed rollout does not name the unit:\n{output}")
    for worker in cluster.workers:
        retry(worker, _CONVERGED)
    tried = [w.name for w in cluster.workers if "saw-bad" in succeed(w, "ls /var/tmp")]
    expect(len(tried) == 1, f"the bad config was tried on {len(tried)} machines: {tried}")


def template(cluster: SecureCluster) -> None:
    """A file follows a key in etcd, and its reload command runs."""
    cluster.admin(f"etcdctl put {GRANTED_PREFIX}motto first")
    cluster.admin("cat >all.yaml; fleetctl config set all all.yaml", _TEMPLATE)
    retry(cluster.workers[0], "grep -x first /etc/motto")
    cluster.admin(f"etcdctl put {GRANTED_PREFIX}motto second")
    for machine in cluster.machines:
        retry(machine, "grep -x second /run/motto.reloaded")
