"""The etcd keys of goals and of their progress, and their JSON encoding.

    goals/ID          an `Update` or a `Rebalance`, with its progress
    drained/MACHINE   a `DrainReport`, which lists the units that are left on a drained machine
    origin/NAME       an `Origin`. It outlasts the unit, as the unit's data does
    engine            the machine ID and lease of the scheduler's leader
    mover             a copy of `engine` from a leader that supports goals
    keeps-data        a copy of `engine` from a leader that keeps units with their data

Leaders of base 2027-01-04 read the goals too, so these get new fields, but no new phases. For a
malformed value, the decoders raise one of `feed.DECODE_ERRORS`.
"""

from __future__ import annotations

import os
import time
from dataclasses import asdict, replace
from typing import Any

from services.fleet.goals import (
    DrainReport,
    Failure,
    Goal,
    GoalDecision,
    GoalExpiry,
    Origin,
    Phase,
    PlannedMove,
    Progress,
    Rebalance,
    RemainingUnit,
    UnitUpdate,
    Update,
    Version,
    Wishes,
)
from services.fleet.model import JobState
from services.fleet.registry import changes
from services.fleet.registry.store import Change, Guard

GOALS = "goals/"
REPORTS = "drained/"
ORIGINS = "origin/"
LEADER = "engine"
MOVER = "mover"
MARKERS = (MOVER, "keeps-data")
"""A leader that has not written both runs an older release; see `election.campaign`."""


def new_id() -> str:
    """Return an ID for a goal. IDs sort by the time of their creation."""
    return f"{time.time_ns():016x}{os.urandom(4).hex()}"


def store(goal: Goal) -> Change:
    """Build the transaction that stores a goal, unless it has changed since it was read.

    A new goal has the revision 0, which demands that its key does not exist.
    """
    key = GOALS + goal.id
    return Change((Guard(key, revision=goal.revision),), ((key, _encode(goal)),))


def for_decision(decision: GoalDecision) -> Change:
    """Build the transaction for a decision about a goal."""
    if isinstance(decision, GoalExpiry):
        return Change(deletes=(GOALS + decision.goal_id,))
    if isinstance(decision, DrainReport):
        return Change(puts=((REPORTS + decision.machine, changes.dump(asdict(decision))),))
    if isinstance(decision, Origin):
        key = ORIGINS + decision.unit
        fields = {"home": decision.home, "source": decision.source}
        if not any(fields.values()):
            return Change(deletes=(key,))
        return Change(puts=((key, changes.dump(fields)),))
    parts = [store(decision.goal)]
    parts += [changes.put_unit(unit, revision) for unit, revision in decision.units]
    guards = tuple(guard for part in parts for guard in part.guards)
    return Change(guards, tuple(put for part in parts for put in part.puts))


def decode_origin(name: str, value: bytes) -> Origin:
    fields = changes.load(value)
    return Origin(name, fields["home"], fields["source"])


def decode_report(machine: str, value: bytes) -> DrainReport:
    fields = changes.load(value)
    units = (
        RemainingUnit(row["name"], Progress(row["progress"]), row["reason"])
        for row in fields["units"]
    )
    return DrainReport(machine, fields["request"], tuple(units), fields["interruptions"])


def decode(goal_id: str, value: bytes, revision: int) -> Goal:
    fields = changes.load(value)
    if fields["kind"] == "update":
        units = tuple(_decode_unit(row, fields["texts"]) for row in fields["units"])
        update = Update(goal_id, units, fields["timeout"], fields["done"], revision)
        templates = tuple(fields.get("templates", ()))
        return replace(update, parallel=fields.get("parallel", 1), templates=templates)
    if fields["kind"] != "rebalance":
        raise ValueError(f"unknown kind of goal: {fields['kind']}")
    moves = None
    if fields["moves"] is not None:
        # A row begins with the name, the source, the target and the reason.
        moves = tuple(PlannedMove(*row[:4]) for row in fields["moves"])
    return Rebalance(goal_id, moves, fields["done"], revision)


def _encode(goal: Goal) -> bytes:
    fields: dict[str, Any] = {"done": goal.done}
    if isinstance(goal, Update):
        texts: dict[str, int] = {}
        units = [_encode_unit(unit, texts) for unit in goal.units]
        fields |= {"kind": "update", "timeout": goal.timeout, "units": units, "texts": list(texts)}
        fields |= {"parallel": goal.parallel, "templates": goal.templates}
    else:
        moves = None
        if goal.moves is not None:
            moves = [(move.name, move.source, move.target, move.reason) for move in goal.moves]
        fields |= {"kind": "rebalance", "moves": moves}
    return changes.dump(fields)


def _encode_unit(unit: UnitUpdate, texts: dict[str, int]) -> dict[str, Any]:
    """Encode one unit of an update, and add its unit files to `texts`.

    The instances of a template have the same unit file, which is stored only once, in the list
    `texts` of the update. `texts` here maps each file to its index in that list. A version is
    encoded as `[index, desired, finished]`.
    """
    fields = {key: value for key, value in asdict(unit).items() if value}
    for key, version in (("new", unit.new), ("old", unit.old)):
        if version:
            index = texts.setdefault(version.contents, len(texts))
            fields[key] = (index, version.desired, version.finished)
    return fields


def _decode_unit(fields: dict[str, Any], texts: list[str]) -> UnitUpdate:
    def version(row: list[Any]) -> Version:
        text_index = row[0]
        desired = row[1]
        finished = row[2]
        return Version(texts[text_index], JobState(desired), finished)

    def failure(row: dict[str, Any] | None) -> Failure | None:
        return Failure(row["what"], row["machine"], row["cause"], row["has_run"]) if row else None

    def wishes(row: list[Any] | None) -> Wishes | None:
        return Wishes(hash=row[0], desired=JobState(row[1]), restarted=row[2]) if row else None

    return UnitUpdate(
        at_request=wishes(fields.get("at_request")),
        revision=fields.get("revision", 0),
        name=fields["name"],
        new=version(fields["new"]),
        phase=Phase(fields["phase"]),
        old=version(fields["old"]) if "old" in fields else None,
        was_up=fields.get("was_up", False),
        had_machine=fields.get("had_machine", False),
        down_on=tuple(fields.get("down_on", ())),
        interruption=fields.get("interruption", ""),
        failure=failure(fields.get("failure")),
        restore_failure=failure(fields.get("restore_failure")),
    )
