"""The steps that read or change etcd's contents. They run on a member, and raise StoreError.

They are steps of `fleetctl secure`, which gives a running cluster TLS and authentication.
"""

from __future__ import annotations

import time
from base64 import b64decode, b64encode
from dataclasses import asdict
from typing import Any
from urllib.parse import urlsplit

from services.cluster.ca import grants, permissions, records
from services.cluster.ca.etcd_auth import EtcdAuth
from services.cluster.ca.member import WORKER_ROLE
from services.cluster.group_config import claims
from services.cluster.secure.facts import ClusterFacts
from services.etcd.client.errors import ResponseError
from services.etcd.client.gateway import GatewayClient
from services.fleet.registry import Change, changes, migration
from services.fleet.registry.gateway import GatewayStore
from services.lib.machine.identity import MACHINE_PREFIX, USER_PREFIX

MAX_PREFIXES = 100
_SYSTEM_PREFIXES = (
    migration.PREFIX,
    "/coreos.com/network/",
    "/coreos.com/updateengine/",
    "~etcd-v2/",
)
"""The keys of fleet 1.0, of flannel, of the reboot lock, and the metadata of etcd's v2 API."""
_TOKEN_LIFETIME_S = 6 * 3600


class EtcdSteps:
    """The steps, for one etcd client. `prefix` is the prefix of fleet's own keys in etcd."""

    def __init__(self, etcd: GatewayClient, prefix: str) -> None:
        self._etcd = etcd
        self._prefix = prefix
        self._store = GatewayStore(etcd, prefix)
        self._auth = EtcdAuth(etcd)

    async def describe(self) -> dict[str, Any]:
        """Return the `ClusterFacts`.

        If authentication is on and etcd refuses this client, only etcd's members are reported.
        """
        members = (await self._etcd.call("cluster/member/list", {"linearizable": True}))["members"]
        hosts = {member["ID"]: urlsplit(member["peerURLs"][0]).hostname or "" for member in members}
        learners = [member["ID"] for member in members if member.get("isLearner")]
        if await self._has_auth() is None:
            return asdict(ClusterFacts(hosts, {}, has_auth=True, learners=learners))
        live = await self._read("machines/")
        holders = await self._read("holder/")
        # A *grant* lets workers use the keys with some prefix, such as /app/. `prefixes` reports
        # the applications' prefixes that have no grant yet. The key `BOOTSTRAPPED` shows that an
        # earlier run of `fleetctl secure` has set up the roles. Without that key, anybody may have
        # created the grants. They are ignored then, because `clear_reserved` will remove them.
        has_begun = await self._store.get([records.BOOTSTRAPPED])
        granted = tuple(await grants.listed(self._auth)) if has_begun else ()
        prefixes = await self._application_prefixes()
        facts = ClusterFacts(
            members=hosts,
            machines={name: _address(value) for name, value in live.items()},
            has_auth=bool(await self._has_auth()),
            learners=learners,
            # `seen/` has the machines that have been in the cluster, and `holder/` the machine of
            # each unit. `held` names one unit for each machine that is down but still has units.
            absent=sorted((await self._read("seen/")).keys() - live.keys()),
            held={holder: unit for unit, holder in holders.items() if holder not in live},
            prefixes=[prefix for prefix in prefixes if not prefix.startswith(granted)],
        )
        return asdict(facts)

    async def clear_reserved(self) -> dict[str, Any]:
        """Delete the users, roles and keys that would give rights once authentication is on.

        Until then, anybody can write to etcd, and could have created them to keep access.
        """
        removed = []
        for kind, request_field, list_field in (
            ("user", "name", "users"),
            ("role", "role", "roles"),
        ):
            for name in (await self._etcd.call(f"auth/{kind}/list", {})).get(list_field, ()):
                is_shared = kind == "role" and name in (WORKER_ROLE, grants.ROLE)
                if is_shared or name.startswith((MACHINE_PREFIX, USER_PREFIX)):
                    await self._etcd.call(f"auth/{kind}/delete", {request_field: name})
                    removed.append(f"the {kind} {name}")
        # Only the key range of this permission is used. It covers the records of the cluster's CA.
        own = permissions.under("WRITE", self._prefix + records.PREFIX)
        deleted = await self._etcd.call("kv/deleterange", _range(own.key, own.range_end))
        if "deleted" in deleted:  # etcd omits this count if it is 0.
            removed.append(f"the keys under {own.key.decode()}")
        return {"removed": removed}

    async def store_token(self, token_id: str, digest: str, limit: int) -> None:
        """Store a join token for up to `limit` workers. `digest` is the hash of its secret."""
        now = time.time()
        stored = records.JoinToken(digest, now, now + _TOKEN_LIFETIME_S, limit=limit)
        await self._store.commit([Change(puts=((records.TOKENS + token_id, stored.encode()),))])

    async def delete_token(self, token_id: str) -> None:
        await self._store.commit([Change(deletes=(records.TOKENS + token_id,))])

    async def enable_auth(self) -> None:
        """Stop workers from choosing their own config groups, and enable etcd's authentication."""
        await claims.deny_by_default(self._store)
        await self._auth.enable()

    async def _has_auth(self) -> bool | None:
        """Return whether authentication is enabled, or None if it keeps this client out."""
        try:
            return bool((await self._etcd.call("auth/status", {})).get("enabled"))
        except ResponseError as error:
            if error.is_member_failure:
                raise
            return None

    async def _read(self, prefix: str) -> dict[str, str]:
        items, _ = await self._store.read(prefix)
        return {
            item.key.removeprefix(prefix): (item.value or b"").decode(errors="replace")
            for item in items
        }

    async def _application_prefixes(self) -> list[str]:
        """Return the top-level directories of the keys that belong to applications.

        `own` has the prefixes of fleet and of the system, which are left out. For example, the keys
        `/app/a`, `/app/b` and `/coreos.com/network/config` give `["/app/"]`. Only the first key of
        each directory is read.
        """
        own = [prefix.encode() for prefix in (self._prefix, *_SYSTEM_PREFIXES)]
        directories: list[str] = []
        start = b"\0"  # The first possible key. As the end of a range, it means no limit.
        while len(directories) < MAX_PREFIXES:
            request = _range(start, b"\0") | {"limit": 1, "keys_only": True}
            keys = (await self._etcd.call("kv/range", request)).get("kvs")
            if not keys:
                break
            top = _top_directory(b64decode(keys[0]["key"]), own)
            if top.endswith(b"/") and not _is_above(top, own):
                start = top[:-1] + b"0"  # Skip the whole directory: "0" follows "/".
            else:
                start = top + b"\0"  # Go on with the next key.
            # Leave out the prefixes in `own`, and the keys that only stand for a directory above
            # one. etcd's v2 API stores such keys, as in `/coreos.com` without a slash.
            if top not in own and not _is_above(top + b"/", own):
                directories.append(top.decode(errors="backslashreplace"))
        return directories


def _top_directory(key: bytes, own: list[bytes]) -> bytes:
    """Return the shortest directory of a key that has none of `own` below it, or else the key.

    If `own` has `/coreos.com/network/`, then `/app/db/host` gives `/app/`, and
    `/coreos.com/other/key` gives `/coreos.com/other/`.
    """
    ends = (index + 1 for index, byte in enumerate(key) if byte == ord("/"))
    return next((key[:end] for end in ends if not _is_above(key[:end], own)), key)


def _is_above(directory: bytes, own: list[bytes]) -> bool:
    """Return whether one of `own` is below a directory, as /a/b/ is below /a/."""
    return any(prefix.startswith(directory) and prefix != directory for prefix in own)


def _range(key: bytes, range_end: bytes) -> dict[str, Any]:
    return {"key": b64encode(key).decode(), "range_end": b64encode(range_end).decode()}


def _address(machine: str) -> str:
    """Return the address in a machine's registration, or "" if that cannot be read."""
    try:
        return str(changes.load(machine.encode()).get("address", ""))
    except (ValueError, AttributeError):
        return ""
