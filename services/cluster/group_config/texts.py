"""How a machine downloads a group's config file from the registry.

A machine's target names each config only by its digest.
"""

from __future__ import annotations

from base64 import b64decode

from services.cluster.group_config import keys
from services.cluster.group_config.model import digest_of
from services.cluster.hosting import FeatureHost
from services.fleet.registry import StoreError


async def fetch(host: FeatureHost, digest: str) -> bytes:
    """Return a config that this machine's target names. Raises StoreError.

    A worker cannot read configs in etcd, and asks a member.
    """
    if host.identity and not host.identity.is_member:
        data = b64decode((await host.members.call("GET", f"config-texts/{digest}"))["data"])
    else:
        item = (await host.registry.store.get([keys.TEXTS + digest])).get(keys.TEXTS + digest)
        if item is None:
            raise StoreError("the registry no longer has the config")
        data = item.value or b""
    if digest_of(data) != digest:
        raise StoreError("the stored config does not match its checksum")
    return data
