"""The API's description of groups and their machines. It contains no config and no digest."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from datetime import UTC, datetime
from typing import Any

from services.fleet.cluster.group_config import groups
from services.fleet.cluster.group_config.history import History, Outcome, Revision
from services.fleet.cluster.group_config.model import Layer, State
from services.fleet.cluster.group_config.snapshot import Node, Snapshot, awaits
from services.fleet.model import FleetMachine

Json = dict[str, Any]

_BUSY = ("queued", "applying", "reverting")
"""The states of a machine that are about to change."""


def revision_json(revision: Revision) -> Json:
    fields = {
        "revision": revision.number,
        "time": datetime.fromtimestamp(revision.time, UTC).strftime("%Y-%m-%dT%H:%M:%SZ"),
        "author": revision.author,
        "outcome": revision.outcome,
    }
    optional = {
        "removal": not revision.digest,
        "restores": revision.restores,
        "machineID": revision.machine,
        "primaryIP": revision.address,
        "reason": revision.reason,
    }
    return fields | {key: value for key, value in optional.items() if value}


def status_json(
    snapshot: Snapshot, registered: Iterable[FleetMachine], only: Collection[str] = ()
) -> list[Json]:
    """Describe the groups in `only`, or else all, in the order of their layers."""
    nodes = snapshot.nodes()
    wanted = {node.id: snapshot.wanted(node) for node in nodes.values()}
    # A released fleetd registers its machine, but has no `live` key.
    older = {m.id: m for m in registered if not (m.id in nodes and nodes[m.id].live)}
    held = {layer.group for node in nodes.values() for layer in node.status.layers}
    found = []
    for group in sorted(only or snapshot.histories.keys() | held, key=groups.precedence):
        stored = snapshot.history(group)
        machines = [
            _node_json(snapshot, stored, node, wanted[node.id])
            for node in nodes.values()
            if node.id not in older
            if node.layer(group) or groups.selects(group, node.metadata)
        ]
        machines += [
            _machine_json(m.id, m.address, m.hostname, None, "unsupported", "its fleetd is too old")
            for m in older.values()
            if groups.selects(group, m.metadata) and not snapshot.is_evicted(m.id)
        ]
        found.append(_group_json(stored, sorted(machines, key=lambda each: each["id"])))
    return found


def _group_json(stored: History, machines: list[Json]) -> Json:
    states = {machine["state"] for machine in machines}
    busy = not states.isdisjoint(_BUSY)
    is_held = any(machine["revision"] for machine in machines)
    if not stored.revisions:
        state = "kept" if is_held else "absent"
    elif stored.pending:
        started = "current" in states or not stored.pending.digest
        state = "rolling out" if busy or started else "waiting"
    elif stored.revisions[-1].outcome is Outcome.FAILED:
        state = "reverting" if busy else "failed"
    elif not stored.revisions[-1].digest and not is_held:
        state = "removed"
    else:
        state = "catching up" if busy else "applied"
    return {
        "group": stored.group,
        "state": state,
        "revision": stored.current.number if stored.current else 0,
        "revisions": list(map(revision_json, stored.revisions)),
        "machines": machines,
    }


def _node_json(snapshot: Snapshot, stored: History, node: Node, wanted: Iterable[Layer]) -> Json:
    goal = _find(wanted, stored.group)
    if awaits(node, stored):
        goal = stored.layer(stored.pending)
    status, state, detail = node.status, *_describe(snapshot, stored, node, goal)
    fields = _machine_json(
        node.id, status.address, status.hostname, node.layer(stored.group), state, detail
    )
    return fields | {"notes": list(status.notes), "templateErrors": list(status.templates)}


def _describe(
    snapshot: Snapshot, stored: History, node: Node, goal: Layer | None
) -> tuple[str, str]:
    """Return a machine's state with regard to one group, and the reason for it."""
    own, status = node.layer(stored.group), node.status
    last = stored.revisions[-1] if stored.revisions else None
    blame = (
        f"revision {last.number} failed: {last.reason}" if last and last.machine == node.id else ""
    )
    if status.state is State.UNSUPPORTED:
        return "unsupported", status.detail
    if not (own or node.belongs_to(stored.group)):
        if node.granted is not None:
            command = f"fleetctl metadata set {node.id[:8]} {stored.group}"
            return "excluded", f"its join token does not name this group; to add it: {command}"
        assigned = ", ".join(sorted(node.assigned))
        return "excluded", f"its join token binds it to groups that name one of: {assigned}"
    if not node.live:
        return "down", blame
    undoing = last is not None and last.outcome is Outcome.FAILED
    if node.busy and (node.target is None or _find(node.target.layers, stored.group) != own):
        return "reverting" if undoing and own else "applying", blame
    if own == goal:
        if own and stored.has_lost(own):
            return "kept", "the registry has lost this revision"
        return "reverted" if blame else "current", blame
    if snapshot.has_given_up(node) and not awaits(node, stored):
        return "failed", status.detail
    if node.unresponsive:
        return "postponed", "it did not respond"
    return ("postponed", status.detail) if node.postponed else ("queued", "")


def _find(layers: Iterable[Layer], group: str) -> Layer | None:
    return next((layer for layer in layers if layer.group == group), None)


def _machine_json(
    machine: str, address: str, hostname: str, layer: Layer | None, state: str, detail: str
) -> Json:
    return {
        "id": machine,
        "primaryIP": address,
        "hostname": hostname,
        "revision": layer.revision if layer else 0,
        "state": state,
        "detail": detail,
        "notes": [],
        "templateErrors": [],
    }
