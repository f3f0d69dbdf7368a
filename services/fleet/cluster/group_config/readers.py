"""Which keys of templates the workers of a secure cluster cannot read."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from services.fleet.cluster.ca import grants, permissions
from services.fleet.cluster.ca.etcd_auth import EtcdAuth
from services.fleet.cluster.ca.permissions import Permission
from services.fleet.cluster.hosting import FeatureHost


async def ungranted(host: FeatureHost, names: Sequence[str]) -> list[str]:
    """Return the names for which workers need a grant. Raises StoreError."""
    if host.identity is None or not names:
        return []
    granted = await EtcdAuth(host.etcd).permissions(grants.ROLE) or ()
    return uncovered(names, (*permissions.shared(host.settings().etcd_key_prefix), *granted))


def uncovered(names: Iterable[str], held: Sequence[Permission]) -> list[str]:
    """Return the names for which no permission includes the keys below them."""

    def is_covered(name: str) -> bool:
        below = permissions.under("READ", name.rstrip("/") + "/")
        return any(each.key <= below.key and below.range_end <= each.range_end for each in held)

    return [name for name in names if not is_covered(name)]
