"""Whether a worker can put itself into a group with its own metadata, and so get its secrets.

A worker that reports `role=db` about itself *claims* the group `role=db`. While the key
`records.BOUND_GROUPS` exists in etcd, claims are denied: only the metadata from the worker's join
token or from an administrator decides its groups. New clusters have the key. Others get it from
`deny_by_default`, unless `_ALLOWED` shows that an administrator wants claims.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace

from services.cluster.ca import records
from services.cluster.group_config import groups, store
from services.cluster.group_config.snapshot import OVERRIDES, Node, Snapshot
from services.fleet.api.routes import Json, Request, RequestError, reply
from services.fleet.registry import Change, Guard, Registry, Store, StoreError, changes
from services.lib.transport.http import HttpResponse

_ALLOWED = records.PREFIX + "claims-allowed"
_MAX_ATTEMPTS = 10
_MARK = records.Record().encode()
"""The value of both keys. Only their existence counts."""


async def deny_by_default(registry: Store, *guards: Guard) -> None:
    """Store the workers' own metadata as if an administrator had set it, and then deny claims.

    No worker loses a config. Nothing happens if claims are denied already, or were allowed on
    purpose. Raises StoreError.
    """
    undecided = (*guards, Guard(_ALLOWED, exists=False), Guard(records.BOUND_GROUPS, exists=False))
    for _ in range(_MAX_ATTEMPTS):
        if await registry.get([_ALLOWED, records.BOUND_GROUPS]):
            return
        snapshot = await store.read(registry)
        writes = await _metadata_writes(registry, snapshot, undecided)
        if not writes or all(await registry.commit(writes)):
            denial = Change(guards=undecided, puts=((records.BOUND_GROUPS, _MARK),))
            if all(await registry.commit([denial])):
                return
    raise StoreError("too many concurrent changes of the machines' metadata", "try again")


async def _metadata_writes(
    registry: Store, snapshot: Snapshot, guards: tuple[Guard, ...]
) -> list[Change]:
    writes = []
    live = {machine.id: machine.metadata for machine in await Registry(registry).machines()}
    for node in snapshot.nodes().values():
        if metadata := _to_store(snapshot, node, live.get(node.id, node.metadata)):
            key = OVERRIDES + node.id
            put = key, await _overrides_with(registry, key, metadata)
            writes.append(Change(guards=(*guards, *snapshot.unchanged(key)), puts=(put,)))
    return writes


async def _overrides_with(registry: Store, key: str, metadata: Mapping[str, str]) -> bytes:
    """Return the overrides at `key`, with the entries of `metadata` that they do not set yet."""
    item = (await registry.get([key])).get(key)
    fields = changes.load(item.value) if item and item.value else {}
    fields["metadata"] = {**metadata, **fields.get("metadata", {})}
    return changes.dump(fields)


def _to_store(snapshot: Snapshot, node: Node, effective: Mapping[str, str]) -> dict[str, str]:
    """Return the part of a worker's own metadata to store. `effective` is what places its units.

    A key is stored if the name of one of the worker's groups uses it. Any other key is stored too,
    except in two cases:

    - The worker's token had metadata (`node.assigned`). The worker may then not claim a group by
      this key alone, and storing the key would put it into such groups.
    - A config has replaced the value, so that it differs from `effective`. The stored value would
      win over the config's.

    Keys that a token or an administrator has set already are left out. A member gives {}.
    """
    if (granted := snapshot.granted(node.id)) is None:
        return {}
    known = {*snapshot.histories, *(layer.group for layer in node.status.layers)}
    own_groups = list(filter(node.belongs_to, known))
    metadata = {}
    for key, value in node.status.metadata.items():
        if key in granted or not (key + value).isprintable():
            continue
        is_used_by_group = any(groups.names(group, (key,)) for group in own_groups)
        is_in_effect = effective.get(key) == value
        if is_used_by_group or (is_in_effect and not node.assigned):
            metadata[key] = value
    return metadata


async def show(registry: Store, _request: Request) -> HttpResponse:
    """Show whether workers may claim groups with their own metadata, and list the claims."""
    return reply(_describe(await store.read(registry)))


async def change(registry: Store, request: Request) -> HttpResponse:
    """Allow or deny that workers claim groups with their own metadata.

    If a worker has a group's config only through a claim, denying claims would remove that config
    from the worker. The request is then refused, unless it has `force`.
    """
    fields = request.json()
    allowed = fields.get("allowed")
    if not isinstance(allowed, bool):
        raise RequestError(400, "allowed must be true or false")
    before = _describe(await store.read(registry))
    if allowed:
        await registry.commit([Change(puts=((_ALLOWED, _MARK),), deletes=(records.BOUND_GROUPS,))])
    elif before["allowed"] and before["claims"] and fields.get("force") is not True:
        commands = "".join(
            f"\n  fleetctl metadata set {claim['id']} {claim['group']}"
            for claim in before["claims"]
        )
        raise RequestError(
            409,
            "workers would lose the configs of groups that they have claimed themselves",
            f"pass --force, or first confirm each claim that is right:{commands}",
        )
    else:
        await registry.commit([Change(puts=((records.BOUND_GROUPS, _MARK),), deletes=(_ALLOWED,))])
    return reply(before | {"allowed": allowed})


def _describe(snapshot: Snapshot) -> Json:
    """Return whether claims are allowed, and each claim of a group that has a config."""
    # A revision without a digest is one that has removed the group's config.
    with_config = [
        group
        for group, history in sorted(snapshot.histories.items())
        if (current := history.current) and current.digest
    ]
    # A machine claims a group if it is in the group now, but would not be in it with only the
    # `granted` metadata, which comes from its token or from an administrator.
    claims = [
        {"id": node.id, "primaryIP": node.status.address, "group": group}
        for node in snapshot.nodes().values()
        for group in with_config
        if node.belongs_to(group)
        and not replace(node, granted=snapshot.granted(node.id)).belongs_to(group)
    ]
    return {"allowed": not snapshot.binds_groups, "claims": claims}
