"""Lists what a cluster contains after `fleetctl secure`, apart from what that command has added.

Until then, the cluster required no authentication. Anybody who reached it could have added a unit,
an etcd user or a join token, so the owner has to review these findings.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence

from services.cluster.ca import etcd_members, grants, permissions, records
from services.cluster.ca.etcd_auth import ROOT, EtcdAuth
from services.cluster.ca.member import WORKER_ROLE
from services.cluster.ca.permissions import Permission
from services.cluster.ca.seed import Bootstrap
from services.cluster.group_config import keys as config_keys
from services.etcd.client.gateway import GatewayClient
from services.fleet.registry.gateway import GatewayStore
from services.lib.machine.identity import ADMIN_NAME, MACHINE_PREFIX

_SUBNETS = b"/coreos.com/network/subnets/"


async def audit(
    etcd: GatewayClient,
    prefix: str,
    seed: Bootstrap,
    ca: str,
    members: Sequence[str],
    workers: Sequence[str],
) -> dict[str, list[str]]:
    """Return the findings by kind. Raises StoreError.

    `prefix` is that of fleet's keys, and `ca` is the fingerprint of the cluster's CA. `seed` has
    the administrator, token and grants of `cluster init`. `members` and `workers` are machine IDs.
    """
    store = GatewayStore(etcd, prefix)
    state = await records.read(store)
    peers = await etcd_members.addresses(etcd)
    expected_etcd_ids = {
        state.machines[machine_id].etcd_id for machine_id in members if machine_id in state.machines
    }

    async def names(directory: str) -> list[str]:
        items, _revision = await store.read(directory)
        return [item.key.removeprefix(directory) for item in items]

    return {
        "units": await names("units/"),
        "config groups": await names(config_keys.GROUPS),
        "etcd members": [
            address for etcd_id, address in peers.items() if etcd_id not in expected_etcd_ids
        ],
        "etcd users": await _users(etcd, members, workers),
        "etcd roles": await _roles(etcd, prefix, seed.grants, workers),
        "machines": sorted(state.machines.keys() - {*members, *workers}),
        "people": [
            name
            for name, person in state.users.items()
            # `proof` is a hash that identifies a person's private key.
            if (name, person.proof) != (ADMIN_NAME, seed.admin_proof)
        ],
        "join tokens": [
            name for name, token in state.tokens.items() if token.hash != seed.token_hash
        ],
        "certificate authorities": [
            fingerprint for fingerprint in state.trust.cas if fingerprint != ca
        ],
    }


async def _users(
    etcd: GatewayClient, members: Collection[str], workers: Sequence[str]
) -> list[str]:
    """Return the etcd users that are unexpected, or that have a role too many."""
    expected = {
        name: {ROOT} for name in (ROOT, *(MACHINE_PREFIX + machine_id for machine_id in members))
    }
    for name in (MACHINE_PREFIX + machine_id for machine_id in workers):
        expected[name] = {name, WORKER_ROLE, grants.ROLE}
    unexpected = []
    for name in (await etcd.call("auth/user/list", {})).get("users", ()):
        roles = (await etcd.call("auth/user/get", {"name": name})).get("roles", ())
        if name not in expected or not expected[name].issuperset(roles):
            unexpected.append(f"{name} (roles: {', '.join(roles) or 'none'})")
    return unexpected


async def _roles(
    etcd: GatewayClient, prefix: str, granted: Sequence[str], workers: Sequence[str]
) -> list[str]:
    """Return the etcd roles that are unexpected, or that have a permission too many."""
    expected: dict[str, list[Permission]] = {
        ROOT: [],
        WORKER_ROLE: permissions.shared(prefix),
        grants.ROLE: [permissions.under("READWRITE", grant) for grant in granted],
        **{
            MACHINE_PREFIX + machine_id: permissions.own(prefix, machine_id)
            for machine_id in workers
        },
    }
    unexpected = []
    for name in (await etcd.call("auth/role/list", {})).get("roles", ()):
        keys = [
            permission.key.decode(errors="backslashreplace")
            for permission in await EtcdAuth(etcd).permissions(name) or ()
            if not _is_expected(permission, expected.get(name, []))
        ]
        if keys or name not in expected:
            unexpected.append(f"{name} (keys: {', '.join(keys) or 'none'})")
    return unexpected


def _is_expected(permission: Permission, expected: Sequence[Permission]) -> bool:
    """Return whether a permission is among the `expected` ones, or is for a flannel lease.

    A machine's flannel lease is a single key under `_SUBNETS`, which no list can predict.
    """
    is_subnet_lease = permission.key.startswith(_SUBNETS) and not permission.range_end
    return is_subnet_lease or permission in expected
