"""Human-readable explanations of scheduling outcomes, for `fleetctl explain`."""

from __future__ import annotations

from collections import Counter

from services.fleet.engine.records import Job
from services.fleet.engine.state import SHORT_ID_LENGTH, ClusterState
from services.fleet.model import CutOff, JobState
from services.lib.text.plural import counted


def explain(cluster: ClusterState, name: str) -> tuple[str, ...]:
    """Return a summary of a unit's placement, then the reasons why machines were ruled out."""
    job = cluster.jobs.get(name)
    if job is None or job.gone:
        return (f"{name} does not exist",)
    if job.unit.desired is JobState.INACTIVE:
        return (f"{name} has the desired state inactive",)
    if job.unit.requirements.is_global:
        live = [machine_id for machine_id, host in cluster.hosts.items() if host.alive]
        count = sum(machine_id in job.assignments for machine_id in live)
        locations = f"{name} is on {count} of {len(live)} machines"
        return (locations, *infeasible_reasons(cluster, job))
    if placement := _placement(cluster, name, job):
        return (placement,)
    if home := cluster.home_of(job):
        reason = cluster.infeasible_reason(home, job) or "not the machine of its MachineOf="
        return (
            f"{name} waits for {home.machine.id[:SHORT_ID_LENGTH]}, which has its data: {reason}",
            "to start without that data, set Data=disposable or MachineID=; or, while that machine"
            " is down, unload the unit and start it again",
        )
    return (
        f"{name} is waiting for a machine",
        *_unmet_dependencies(cluster, name),
        *infeasible_reasons(cluster, job),
    )


def _placement(cluster: ClusterState, name: str, job: Job) -> str:
    """Return which machine a unit is tied to, or "" if it waits for another."""
    if job.holder is None:
        return ""
    machine_id = job.holder.machine.id[:SHORT_ID_LENGTH]
    assignment = job.assignments.get(job.holder.machine.id)
    if assignment is None or assignment.desired is JobState.INACTIVE:
        return f"{name} is waiting for {machine_id} to stop it"
    if job.holder.alive:
        return f"{name} is on {machine_id}: {job.reason or 'placed by a previous leader'}"
    if job.unit.requirements.cut_off is CutOff.STAY or cluster.has_local_data(job):
        return f"{name} stays on {machine_id}, which is down: it is only moved manually"
    return ""


def global_targets(cluster: ClusterState, name: str) -> list[str]:
    """Return the IDs of the live machines that have a global unit, or are about to get it."""
    job = cluster.jobs[name]
    wanted = cluster.scheduling_class(job).matches_metadata
    return [
        machine_id
        for machine_id, host in cluster.hosts.items()
        if host.alive and wanted(host.machine.metadata)
        if machine_id in job.assignments or not cluster.infeasible_reason(host, job)
    ]


def _unmet_dependencies(cluster: ClusterState, name: str) -> list[str]:
    requirements = cluster.jobs[name].unit.requirements
    lines = []
    if other := cluster.mutual_replacement(cluster.jobs[name]):
        lines.append(f"it and {other} replace each other, and the latter was placed first")
    if requirements.machine and cluster.find_host(requirements.machine) is None:
        lines.append(f"machine {requirements.machine} does not exist")
    locations = {}
    for peer in requirements.machine_of:
        job = cluster.jobs.get(peer)
        if job is None:
            lines.append(f"MachineOf={peer} names a unit that does not exist")
        elif job.holder is None:
            lines.append(f"MachineOf={peer} names a unit that is not scheduled")
        else:
            locations[peer] = job.holder.machine.id[:SHORT_ID_LENGTH]
    if len(set(locations.values())) > 1:
        where = ", ".join(f"{peer} on {machine_id}" for peer, machine_id in locations.items())
        lines.append(f"its MachineOf= units are on different machines: {where}")
    return lines


def infeasible_reasons(cluster: ClusterState, job: Job) -> list[str]:
    """Return lines such as "2 machines cordoned", which say why a unit does not fit.

    Only the machines that do not have the unit already are counted.
    """
    counts = Counter(
        cluster.infeasible_reason(host, job)
        for machine_id, host in cluster.hosts.items()
        if machine_id not in job.assignments
    )
    del counts[""]  # These are the machines that fit.
    return [
        f"{counted(count, 'machine')} {reason}"
        for reason, count in sorted(counts.items(), key=lambda item: (-item[1], item[0]))
    ]
