"""The API's description of groups and their machines. It contains no config and no digest.

A revision without a `digest` removes the group's config. A *layer* is one group's revision on a
machine, which has one layer for each group whose config it runs.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from typing import Any

from services.cluster.group_config import groups
from services.cluster.group_config.history import History, Outcome, Revision
from services.cluster.group_config.model import Layer, State
from services.cluster.group_config.snapshot import Node, Snapshot, awaits
from services.fleet.model import FleetMachine
from services.lib.text.times import rfc3339

Json = dict[str, Any]

_BUSY = ("queued", "applying", "reverting")
"""The states of a machine that are about to change."""


def revision_json(revision: Revision) -> Json:
    fields = {
        "revision": revision.number,
        "time": rfc3339(revision.time),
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
    # These machines are registered, but have no `live` key, because their fleetd is from a release
    # without group configs.
    older = {
        machine.id: machine
        for machine in registered
        if not (machine.id in nodes and nodes[machine.id].live)
    }
    on_machines = {layer.group for node in nodes.values() for layer in node.status.layers}
    described = []
    for group in sorted(only or snapshot.histories.keys() | on_machines, key=groups.precedence):
        history = snapshot.history(group)
        machines = [
            _node_json(snapshot, history, node, wanted[node.id])
            for node in nodes.values()
            if node.id not in older
            if node.layer(group) or groups.selects(group, node.metadata)
        ]
        machines += [
            _machine_json(
                machine.id,
                machine.address,
                machine.hostname,
                layer=None,
                state="unsupported",
                detail="its fleetd is too old",
            )
            for machine in older.values()
            if groups.selects(group, machine.metadata) and not snapshot.is_evicted(machine.id)
        ]
        described.append(_group_json(history, sorted(machines, key=lambda row: row["id"])))
    return described


def _group_json(history: History, machines: list[Json]) -> Json:
    return {
        "group": history.group,
        "state": _group_state(history, machines),
        "revision": history.current.number if history.current else 0,
        "revisions": list(map(revision_json, history.revisions)),
        "machines": machines,
    }


def _group_state(history: History, machines: list[Json]) -> str:
    """Return a group's state, given the descriptions of its machines. It is one of:

    absent       it has no revisions, and no machine runs a config of it
    kept         etcd has lost its revisions, but machines still run one
    waiting      a revision is pending, but no machine has it or is about to get it
    rolling out  a revision is pending, and machines have it or are getting it
    reverting    the newest revision has failed, and machines are still changing
    failed       the newest revision has failed, and no machine is changing
    removed      the newest revision removes the config, and no machine has it any more
    catching up  the newest revision was applied, but machines are still changing
    applied      the newest revision was applied, and no machine is changing
    """
    states = {machine["state"] for machine in machines}
    busy = not states.isdisjoint(_BUSY)
    is_on_a_machine = any(machine["revision"] for machine in machines)
    if not history.revisions:
        return "kept" if is_on_a_machine else "absent"
    if history.pending:
        started = "current" in states or not history.pending.digest
        return "rolling out" if busy or started else "waiting"
    if history.revisions[-1].outcome is Outcome.FAILED:
        return "reverting" if busy else "failed"
    if not history.revisions[-1].digest and not is_on_a_machine:
        return "removed"
    return "catching up" if busy else "applied"


def _node_json(snapshot: Snapshot, history: History, node: Node, wanted: Iterable[Layer]) -> Json:
    goal = _find(wanted, history.group)
    # If the pending revision has yet to reach the machine, that revision is its goal.
    if awaits(node, history):
        goal = history.layer(history.pending)
    status = node.status
    state, detail = _describe(snapshot, history, node, goal)
    fields = _machine_json(
        node.id, status.address, status.hostname, node.layer(history.group), state, detail
    )
    return fields | {"notes": list(status.notes), "templateErrors": list(status.templates)}


def _describe(
    snapshot: Snapshot, history: History, node: Node, goal: Layer | None
) -> tuple[str, str]:
    """Return a machine's state with regard to one group, and the reason for it.

    `goal` is the layer that the machine should get, or None for no config of this group. The
    states are:

    unsupported  it has no config service
    excluded     its metadata selects the group, but is not trusted
    down         its fleetd is not running
    applying     it is carrying out a target that changes this group's layer
    reverting    it is doing so to undo a revision that has failed
    kept         it runs a revision that etcd has lost
    current      it has its goal
    reverted     it has its goal, after the newest revision has failed on this very machine
    failed       it has failed with its goal, which works elsewhere
    postponed    it has declined its target, or has not responded
    queued       it waits for its turn
    """
    layer = node.layer(history.group)
    status = node.status
    last = history.revisions[-1] if history.revisions else None
    failure = (
        f"revision {last.number} failed: {last.reason}" if last and last.machine == node.id else ""
    )
    if status.state is State.UNSUPPORTED:
        return "unsupported", status.detail
    if not (layer or node.belongs_to(history.group)):
        return "excluded", _why_excluded(node, history.group)
    if not node.live:
        return "down", failure
    undoing = last is not None and last.outcome is Outcome.FAILED
    # A machine may be busy with a target that changes only its other groups.
    may_change_group = node.target is None or _find(node.target.layers, history.group) != layer
    if node.busy and may_change_group:
        return ("reverting" if undoing and layer else "applying"), failure
    if layer == goal:
        if layer and history.has_lost(layer):
            return "kept", "the registry has lost this revision"
        return ("reverted" if failure else "current"), failure
    # The machine has failed with the layers that it should have, and no new revision is to come.
    if snapshot.has_given_up(node) and not awaits(node, history):
        return "failed", status.detail
    return _why_waiting(node)


def _why_waiting(node: Node) -> tuple[str, str]:
    if node.unresponsive:
        return "postponed", "it did not respond"
    return ("postponed", node.status.detail) if node.postponed else ("queued", "")


def _why_excluded(node: Node, group: str) -> str:
    # The machine's own metadata selects the group, but is not trusted, for one of two reasons:
    # - `granted` is not None: this cluster never lets a worker's own metadata count.
    # - The machine's join token had metadata, such as `role=web`. It may then only be in groups
    #   that use a key in `assigned`, which the token or an administrator has set. So it can be
    #   in `role=web,zone=a`, but not in `zone=a`.
    if node.granted is not None:
        command = f"fleetctl metadata set {node.id[:8]} {group}"
        return f"its join token does not name this group; to add it: {command}"
    assigned = ", ".join(sorted(node.assigned))
    return f"its join token binds it to groups that name one of: {assigned}"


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
