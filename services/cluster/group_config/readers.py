"""Finds the etcd keys that a config's templates use, but that workers may not read.

This concerns only secure clusters, where a worker needs a grant to read an application's keys. A
*name* here is a key that a template reads together with all keys below it, such as `/app/db`.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from services.cluster.ca import grants, permissions
from services.cluster.ca.etcd_auth import EtcdAuth
from services.cluster.ca.permissions import Permission
from services.cluster.hosting import FeatureHost


async def ungranted(host: FeatureHost, names: Sequence[str]) -> list[str]:
    """Return the names for which workers need a grant. Raises StoreError."""
    is_secure = host.identity is not None
    if not is_secure or not names:
        return []
    granted = await EtcdAuth(host.etcd).permissions(grants.ROLE) or ()
    return uncovered(names, (*permissions.shared(host.settings().etcd_key_prefix), *granted))


def uncovered(names: Iterable[str], held: Sequence[Permission]) -> list[str]:
    """Return the names for which no permission in `held` includes all keys below the name.

    For the name `/app/db`, a permission for the prefix `/app/` or `/app/db/` is enough.
    """

    def is_covered(name: str) -> bool:
        needed = permissions.under("READ", name.rstrip("/") + "/")
        return any(
            grant.key <= needed.key and needed.range_end <= grant.range_end for grant in held
        )

    return [name for name in names if not is_covered(name)]
