"""The configuration of a machine at its start: found, read, applied, told.

What the platform itself says of the machine (name, keys, addresses) holds whatever becomes of the
owner's text. A text for the first start is applied whole or not at all; one for every start as far
as it goes.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from pathlib import Path

from services.config.apply import record
from services.config.apply.machine import Machine
from services.config.apply.perform import perform
from services.config.apply.plan import plan
from services.config.apply.record import Report
from services.config.apply.steps import Run
from services.config.desired import Context, Desired, Finding, Level, Remote, User
from services.config.errors import ConfigError
from services.config.read import is_once, read, resolved, together
from services.config.sources.metadata import Metadata

OWNER = "core"


def _fetch(remote: Remote) -> bytes:
    from services.config import fetching  # loads much that most texts do without

    return fetching.fetch(remote)


@dataclass(frozen=True, slots=True)
class Outside:
    """What a start does beyond this machine's files; tests give their own."""

    machine: Machine
    fetch: Callable[[Remote], bytes] = _fetch
    tell: Callable[[str], object] = print
    """To whoever looks at a console."""
    was_applied: Callable[[], bool] = record.was_applied
    mark_applied: Callable[[bytes], object] = record.mark_applied
    root: Path = Path("/")
    kernel_line: str = ""


@dataclass(frozen=True, slots=True)
class Started:
    """What was done, and the commands that wait until the machine can run units."""

    report: Report
    commands: tuple[Run, ...] = ()


def start(found: Metadata, outside: Outside, *, only_platform: bool = False) -> Started:
    """Apply what a platform found says. Problems are told and reported, not raised.

    Args:
        only_platform: the owner's text is in force already, and stays.
    """
    context = Context(found.hostname, found.addresses, outside.kernel_line)
    result = _Result(notes=list(found.notes))
    if found.complete or found.keys:  # a service that is silent takes no key away
        _apply(_of_platform(found, found.keys), outside, result, "platform")
    result.outcome = "nothing"
    given = () if only_platform else (found.vendor_data, found.user_data or b"")
    texts = [data for data in given if data is not None]
    late = [data for data in texts if is_once(data) and outside.was_applied()]
    readings = [(data, read(data, context, outside.fetch)) for data in texts if data not in late]
    each = [one.desired for _, one in readings if one.desired and not one.desired.once]
    if each:
        _apply(together(each), outside, result)
    for data, reading in readings:
        result.findings += reading.findings
        if reading.desired is None:
            result.outcome = "refused"
            result.problems += [str(one) for one in reading.findings if one.level is Level.ERROR]
        elif reading.desired.once and _apply(reading.desired, outside, result):
            outside.mark_applied(data)
    if late:
        result.outcome = "earlier"
    if result.outcome in ("refused", "failed"):  # its owner can log in and look why
        keys = (key for _, reading in readings for key in reading.keys)
        _apply(_of_platform(found, (*found.keys, *keys)), outside, result, "platform")
    for problem in result.problems:
        outside.tell(problem)
    report = Report(
        found.platform,
        result.outcome,
        tuple(map(str, result.findings)),
        tuple(result.problems),
        tuple(result.notes),
    )
    return Started(report, tuple(result.commands))


@dataclass(slots=True)
class _Result:
    """What adds up while several texts are applied."""

    outcome: str = ""
    findings: list[Finding] = field(default_factory=list)
    problems: list[str] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
    commands: list[Run] = field(default_factory=list)


def _of_platform(found: Metadata, keys: Iterable[str]) -> Desired:
    """Name, keys and network."""
    users = (User(OWNER, keys=tuple(keys)),)
    return Desired(hostname=found.hostname or None, users=users, files=found.files)


def _apply(desired: Desired, outside: Outside, result: _Result, keys: str = "") -> bool:
    """Whether all of it is in force now."""
    try:
        todo = plan(resolved(desired, outside.fetch), outside.machine, keys=keys)
        result.notes += todo.notes
        result.problems += todo.refusals
        if desired.once and todo.refusals:
            result.outcome = "refused"
            return False
        failures = perform(todo.steps, whole=desired.once, root=outside.root)
    except ConfigError as error:
        result.problems.append(error.message)
        result.outcome = "failed"
        return False
    result.problems += failures
    result.commands += todo.commands
    whole = not (failures or todo.refusals)
    if desired != Desired() and not keys:
        result.outcome = "applied" if whole else "partly applied"
    return whole
