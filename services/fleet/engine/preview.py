"""Predict which units a drain, an update, a rebalancing or a change of metadata would interrupt.

Commands use this to warn before they make the request. The prediction runs the engine's own rules
on `view`, a snapshot of the cluster. It changes that snapshot, so the caller must not reuse it.

For example, a drain may give `{"web.service": "", "db.service": "it must not run twice"}`. Both
units would move, but only `db.service` would be down meanwhile.
"""

from __future__ import annotations

from dataclasses import replace

from services.fleet.engine import drains, moves, rebalancing, updates
from services.fleet.engine.scheduler import Scheduler
from services.fleet.engine.state import ClusterState
from services.fleet.goals import DrainRequest, Intent, MetadataRequest, Progress, Update


def preview(view: ClusterState, intent: Intent) -> dict[str, str]:
    """Return each unit that would move, with the reason why it would be down meanwhile, or ""."""
    if isinstance(intent, DrainRequest):
        return _of_drain(view, intent)
    if isinstance(intent, MetadataRequest):
        return _of_metadata(view, intent)
    if isinstance(intent, Update):
        return updates.preview(Scheduler(view), intent)
    return rebalancing.preview(view)


def _of_drain(view: ClusterState, intent: DrainRequest) -> dict[str, str]:
    host = view.host(intent.machine)
    if not host.alive:
        return {}
    view.set_machine(replace(host.machine, cordoned=True, drain=intent.drain))
    report = drains.advance(Scheduler(view), host, intent.drain)
    leaving = (unit.name for unit in report.units if unit.progress is not Progress.STAYING)
    return {name: report.interruptions.get(name, "") for name in leaving}


def _of_metadata(view: ClusterState, intent: MetadataRequest) -> dict[str, str]:
    """Return the units that would have to leave a machine if it had the new metadata.

    Units that `MachineOf=` ties together move as a group. Each planned move reserves capacity on
    its target, so that the next group cannot count on the same capacity.
    """
    host = view.host(intent.machine)
    reasons: dict[str, str] = {}
    if not host.alive:
        return {}
    view.set_machine(replace(host.machine, metadata=intent.metadata))
    held = [view.jobs[name] for name in sorted(host.jobs) if view.jobs[name].holder is host]
    with view.reservations() as reservations:
        for job in held:
            if job.unit.name in reasons or not Scheduler(view).eviction_reason(job, host):
                continue
            if moves.reason_to_stay(view, moves.group_of(view, job)):
                continue
            move = moves.plan(view, job, host)
            for member in moves.group_of(view, job):
                if isinstance(move, str):
                    # No machine fits, and `move` says why. That interrupts only a unit that is up.
                    reasons[member.unit.name] = move if member.is_serving(host) else ""
                else:
                    reasons[member.unit.name] = moves.interruption(move, member)
                    reservations.add(move.target, member)
    return reasons
