"""Whether a worker can put itself into a group with its own metadata, and so get its secrets.

A worker that reports `role=db` about itself *claims* the group `role=db`. While the key
`records.BOUND_GROUPS` exists in etcd, claims are denied: only the metadata from the worker's join
token or from an administrator decides its groups. New clusters have the key. Older ones get it from
`fleetctl config claims deny`.
"""

from __future__ import annotations

from dataclasses import replace

from services.fleet.api.routes import Json, Request, RequestError, reply
from services.fleet.cluster.ca import records
from services.fleet.cluster.group_config import store
from services.fleet.cluster.group_config.snapshot import Snapshot
from services.fleet.registry import Change, Store
from services.lib.transport.http import HttpResponse


async def show(registry: Store, _request: Request) -> HttpResponse:
    """Show whether workers may claim groups with their own metadata, and list the claims."""
    return reply(_describe(await store.read(registry)))


async def change(registry: Store, request: Request) -> HttpResponse:
    """Allow or deny that workers claim groups with their own metadata.

    If a worker has a group's config only through a claim, denying claims would remove that config
    from the worker. The request is then refused, unless it has `force`.
    """
    fields = request.json()
    if not isinstance(allowed := fields.get("allowed"), bool):
        raise RequestError(400, "allowed must be true or false")
    found = _describe(await store.read(registry))
    if allowed:
        await registry.commit([Change(deletes=(records.BOUND_GROUPS,))])
    elif found["allowed"] and found["claims"] and fields.get("force") is not True:
        commands = "".join(
            f"\n  fleetctl metadata set {claim['id']} {claim['group']}" for claim in found["claims"]
        )
        raise RequestError(
            409,
            "workers would lose the configs of groups that they have claimed themselves",
            f"pass --force, or first confirm each claim that is right:{commands}",
        )
    else:
        await registry.commit([Change(puts=((records.BOUND_GROUPS, records.Record().encode()),))])
    return reply(found | {"allowed": allowed})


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
