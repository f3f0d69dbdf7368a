"""The key prefixes that applications on workers may use. They are the permissions of one role."""

from __future__ import annotations

from collections.abc import Mapping

from services.cluster.ca import permissions
from services.cluster.ca.etcd_auth import EtcdAuth
from services.fleet.registry.migration import PREFIX as OLD_REGISTRY
from services.lib.errors import StrakeError

ROLE = "applications"
_MAX_PREFIX = 1024


class GrantError(StrakeError):
    """A prefix cannot be granted or revoked."""


def check(prefix: str, registry: str, read_only: bool = False) -> None:
    """Refuse a prefix that overlaps the cluster's own keys. Raises GrantError.

    `registry` is the prefix of fleet's keys, and `OLD_REGISTRY` is that of fleet 1.0.
    """
    if not (0 < len(prefix) <= _MAX_PREFIX and prefix.isprintable()):
        raise GrantError(f"a prefix must have 1 to {_MAX_PREFIX} printable characters")
    if read_only and prefix.startswith(f"{registry}services/"):
        return  # Service discovery publishes these keys for applications to watch.
    for own in (registry, OLD_REGISTRY, "/coreos.com/network/", "/coreos.com/updateengine/"):
        if own.startswith(prefix) or prefix.startswith(own):
            raise GrantError(
                f"{prefix} overlaps the cluster's own keys under {own}",
                "grant a prefix that belongs to the application, such as /myapp/",
            )


def covering(prefix: str, granted: Mapping[str, bool], *, writable: bool = False) -> str:
    """Return the widest other grant that includes `prefix`, or "" if there is none.

    `granted` maps each granted prefix to whether it is read-only. With `writable`, read-only grants
    are ignored. If `/app/` is granted read-only, the result for `/app/db/` is `/app/`, or "" with
    `writable`.
    """
    wider = [other for other in granted if prefix.startswith(other) and other != prefix]
    if writable:
        wider = [other for other in wider if not granted[other]]
    return min(wider, default="")  # A prefix sorts before the longer ones.


def check_overlaps(prefix: str, read_only: bool, granted: Mapping[str, bool]) -> None:
    """Refuse a grant with which a read-only prefix would be writable. Raises GrantError.

    etcd adds permissions up, so a narrower grant never takes anything away from a wider one. With a
    writable `/app/`, workers could write below a read-only `/app/db/`. Whichever of those two
    grants comes second is refused. `granted` maps each granted prefix to whether it is read-only.
    """
    if read_only and (wider := covering(prefix, granted, writable=True)):
        raise GrantError(
            f"{prefix} cannot be read-only, because the grant of {wider} lets workers write there",
            f"revoke {wider}, and grant only the prefixes that workers have to write",
        )
    if read_only:
        return
    for narrower in sorted(granted):
        # A read-only grant that another grant already makes writable has nothing left to lose.
        is_read_only = granted[narrower] and not covering(narrower, granted, writable=True)
        is_below_prefix = narrower.startswith(prefix) and narrower != prefix
        if is_read_only and is_below_prefix:
            raise GrantError(
                f"{prefix} would let workers write below {narrower}, which is read-only",
                f"grant narrower prefixes, or first run `fleetctl grant revoke {narrower}`",
            )


async def add(auth: EtcdAuth, prefix: str, read_only: bool = False) -> None:
    """Grant a prefix, or change its access. Raises StoreError."""
    await auth.grant(ROLE, permissions.under("READ" if read_only else "READWRITE", prefix))


async def listed(auth: EtcdAuth) -> dict[str, bool]:
    """Return whether each granted prefix is read-only. Raises StoreError."""
    granted = await auth.permissions(ROLE) or ()
    return {grant.key.decode(errors="replace"): grant.kind == "READ" for grant in granted}


async def revoke(auth: EtcdAuth, prefix: str) -> None:
    """Take back the grant of exactly this prefix. Raises GrantError or StoreError."""
    matching = [
        grant
        for grant in await auth.permissions(ROLE) or ()
        if grant.key.decode(errors="replace") == prefix
    ]
    if not matching:
        raise GrantError(f"{prefix} is not granted", command="fleetctl grant list")
    for permission in matching:
        await auth.revoke(ROLE, permission)
