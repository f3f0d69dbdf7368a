"""Advance all goals, which are the updates, drains and rebalancings that operators have asked for.

Each step depends only on the cluster's current state, and not on the events that led to it. A new
leader therefore continues where the last one stopped.
"""

from __future__ import annotations

from services.fleet.engine import drains, rebalancing, updates
from services.fleet.engine.scheduler import Decision, Scheduler
from services.fleet.engine.state import ClusterState
from services.fleet.goals import Goal, GoalDecision, GoalExpiry, Update

KEEP_FINISHED_S = 3600.0
"""The time for which a finished goal is kept, so that its result can be read."""


def pursue(cluster: ClusterState) -> tuple[Decision | GoalDecision, ...]:
    """Return the decisions that bring the goals closer. Call it after each batch of events."""
    has_work = cluster.goals or cluster.drained or cluster.unsaved_origins
    if not cluster.ready or not has_work:
        return ()
    scheduler = Scheduler(cluster)
    decisions: list[GoalDecision] = []

    def decide(subject: str, revision: int, decision: GoalDecision | None) -> None:
        """Add a decision to the result, unless an earlier call of `pursue` has just made it.

        `subject` is the ID of a goal or of a drained machine. `revision` is the goal's revision, so
        the same decision is made again after the goal has changed. For a drain, it is always 0.
        """
        if decision is not None and cluster.decided.get(subject) != (revision, decision):
            cluster.decided[subject] = revision, decision
            decisions.append(decision)

    def advance(goals: list[Goal]) -> None:
        for goal in goals:
            decide(goal.id, goal.revision, _advance(scheduler, goal))
            scheduler.settle()  # Schedule the units that this step affects, before the next goal.

    # Drains go before the goals, so that they get their turn between two steps of an update. The
    # exception is a goal whose step has been decided, but has not been read back from etcd yet.
    cluster.index_updates()
    goals = [goal for _, goal in sorted(cluster.goals.items())]
    decided_at = {subject: revision for subject, (revision, _) in cluster.decided.items()}
    awaiting_read_back = {goal.id for goal in goals if decided_at.get(goal.id) == goal.revision}
    advance([goal for goal in goals if goal.id in awaiting_read_back])
    for machine_id, host in cluster.drained.items():
        if drain := host.machine.drain:
            decide(machine_id, 0, drains.advance(scheduler, host, drain))
            scheduler.settle()
    advance([goal for goal in goals if goal.id not in awaiting_read_back])
    origins = cluster.unsaved_origins
    cluster.unsaved_origins = {}
    return *origins.values(), *scheduler.decisions, *decisions


def _advance(scheduler: Scheduler, goal: Goal) -> GoalDecision | None:
    if goal.done:
        is_due = scheduler.cluster.is_overdue(goal.id, "done", KEEP_FINISHED_S)
        return GoalExpiry(goal.id) if is_due else None
    if isinstance(goal, Update):
        return updates.advance(scheduler, goal)
    return rebalancing.advance(scheduler, goal)
