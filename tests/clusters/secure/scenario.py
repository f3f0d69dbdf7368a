"""A secure cluster of three members and two workers, with its network, DNS and group configs."""

from tests.clusters.secure import access, network, provisioned
from tests.harness.scenario.context import Context

_CERTIFICATE_LIFETIME_S = 120


def run(context: Context, backend: str, *, vm: bool) -> None:
    """Run the scenario. `backend` is that of the container network."""
    is_slow = context.uses_vms(vm=vm)
    log = context.log
    lifetime = _CERTIFICATE_LIFETIME_S * (10 if is_slow else 1)
    with context.lab(vm=vm) as lab:
        cluster = provisioned.start(
            lab,
            3,
            2,
            backend=backend,
            certificate_lifetime=lifetime,
            agent_ttl=180 if is_slow else 30,
        )
        log("five machines have joined")
        access.stranger(cluster)
        access.local_user(cluster)
        access.worker(cluster)
        token = access.revoked_token(cluster)
        log("a stranger, a local user, a worker's root and a revoked token are refused")
        client = network.containers(cluster)
        log("two containers talk by name")
        context.report(access.renewal(cluster, lifetime))
        network.group_config(cluster)
        network.template(cluster)
        log("a group config is applied, a bad one stops at one machine, and a template follows")
        network.without_etcd(cluster, client)
        log("without etcd, the containers still talk, and a worker boots with its config")
        access.logs(cluster, token)
        log("no journal contains a key or a token")
        network.failover(cluster, client)
        log("the containers talk again after the server's machine has died")
        access.eviction(cluster)
        log("an evicted machine is refused")
