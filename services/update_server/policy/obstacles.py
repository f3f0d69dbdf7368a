"""Find what keeps a whole group from getting a rollout's version, and how to remove that.

Examples are a paused group, a withdrawn release, and files that the repository lacks. The code that
widens a rollout and the code that describes its status both ask here, so they agree.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import NamedTuple

from services.update_server.model import Evidence, Rollout
from services.update_server.policy import architecture, halts
from services.update_server.policy.catalog import is_newer
from services.update_server.policy.group_state import GroupState

REPAIR_REPOSITORY = "see the server's log, and check the repository with `./strake verify`"


class Obstacle(NamedTuple):
    """What a rollout waits for, and how an operator can go on."""

    text: str
    hint: str = ""


def suspension(state: GroupState, rollout: Rollout) -> Obstacle | None:
    """Return why the group must not give out the version at all, or None."""
    group = state.group
    catalog = state.catalog
    version = rollout.version
    if group.paused_at is not None:
        return Obstacle("updates are paused for the group", "run `group unpause`")
    if wait := catalog.refusal(catalog.source(group.channel), version):
        return Obstacle(wait.text, "publish a fix, or run `rollout start` with another version")
    if problem := catalog.application.problem:
        return Obstacle(f"the release repository cannot be used: {problem}", REPAIR_REPOSITORY)
    if is_newer(version, group.policy.max_version):
        return Obstacle(
            f"{version} is above the group's highest version",
            "raise it with `group update --max-version`",
        )
    # The group has stopped or cancelled an earlier rollout of this version.
    if wait := halts.wait(group, wanted=version, next_version=version):
        return Obstacle(wait.text, "run `rollout reset` to allow the version again")
    return None


def missing_files(
    state: GroupState, rollout: Rollout, variants: Collection[str]
) -> Obstacle | None:
    """Return an obstacle if this replica of the server lacks files of the rollout's version.

    `variants` are those that the caller needs. If only the arm64 files are missing, that is an
    obstacle only if `variants` includes arm64. If the files of all variants are missing, it always
    is. Unsigned packages are not in the repository, and so never lack files.
    """
    catalog = state.catalog
    files = state.files
    version = rollout.version
    source = catalog.source(state.group.channel)
    if not catalog.application.signed:
        return None
    if files.moved:
        return Obstacle(files.outage, "restart the server with the --repository that its log names")
    if files.outage:
        return Obstacle(files.outage, REPAIR_REPOSITORY)
    if catalog.refusal(source, version):
        return None  # The version is withdrawn, pruned or not signed, which `suspension` reports.
    built = architecture.builds(catalog, source, version)
    missing = [variant for variant in built if not files.has(source, version, variant)]
    if missing == built or any(variant in variants for variant in missing):
        text = f"the repository lacks the files of {version} for: {', '.join(missing)}"
        return Obstacle(text, REPAIR_REPOSITORY)
    return None


def restriction(state: GroupState, rollout: Rollout, percent: float) -> Obstacle | None:
    """Return what keeps some of the first `percent` of the machines from booting the version.

    A stage of 0 % still updates its canaries, so a limit of 0 % is always an obstacle.

    The result is None if nothing is in the way. Call this only for a version without `suspension`.
    """
    policy = state.group.policy
    catalog = state.catalog
    if policy.percent < percent or not policy.percent:
        return Obstacle(
            f"the group limits updates to {policy.percent:g}% of machines",
            "raise the limit with `group percent`",
        )
    signed_percent = catalog.offer(catalog.source(state.group.channel), rollout.version).percent
    if signed_percent < percent or not signed_percent:
        return Obstacle(
            f"{rollout.version} is signed for only {signed_percent}% of machines",
            "raise the share with `./strake rollout`",
        )
    if policy.hold_reboots:
        return Obstacle(
            "machines download, and the group holds their reboots",
            "run `group update --hold-reboots=false`",
        )
    return None


def backlog(evidence: Evidence) -> str:
    """Return what the machines that a ramp has reached are queuing for, or "" if they are not.

    A ramp stops growing while there is a queue, because the queued machines would later all update
    at once. One machine that waits for a limit of the group, such as the number of concurrent
    updates, is enough for a queue. Machines that put off their own reboot are a queue only if they
    outnumber those that have updated: 6 against 5 are, but 5 against 5 are not.
    """
    if evidence.queued:
        return "the group's limits"
    return "machines that put off their reboot" if evidence.deferred > evidence.updated else ""
