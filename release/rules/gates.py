"""What a channel requires of a release, and which of two sets of requirements is stricter."""

import datetime
from collections.abc import Iterator
from dataclasses import dataclass, replace

from release.rules.checks import Requirement
from release.rules.policy import LONG
from services.lib.text.plural import counted


@dataclass(frozen=True, slots=True)
class GateRules:
    """The requirements of one channel.

    Attributes:
        policy: the name of the list of checks that the keyring has chosen, `short` or `long`. It is
            empty if the channel requires nothing.
        days: how long the previous channel must have offered a release.
        rebuilders: how many independent parties must have reproduced the release.
        support_end: for a brand's long-term channel, the day from which retention may remove
            (prune) the images of its releases. None means never.
    """

    policy: str = ""
    checks: tuple[Requirement, ...] = ()
    days: int = 0
    rebuilders: int = 0
    support_end: datetime.date | None = None

    def check(self, name: str) -> Requirement | None:
        """Return the required check with this name, if there is one."""
        return next((check for check in self.checks if check.name == name), None)

    def summary(self) -> str:
        """Return the requirements in one line."""
        parts = [check.name for check in self.checks]
        if self.days:
            parts.append(counted(self.days, "day"))
        if self.rebuilders:
            parts.append(counted(self.rebuilders, "rebuilder"))
        return ", ".join(parts) or "nothing"


def stricter(published: GateRules | None, proposed: GateRules | None) -> GateRules:
    """Combine the published rules and those of a checkout, taking the stricter of each part.

    The result has the checks of both, and the higher numbers of days and rebuilders. Its policy is
    `long` if either side says so. Support ends on the later day, and never if either side says
    never. A side that is None has no rules, and the other side is returned as it is.

    If both sides have a check of the same name, its published definition stays. Only its
    `max_age_days`, the time for which a pass is valid, becomes the shorter of the two. An age of 0
    means no limit, so 0 and 7 give 7.
    """
    if published is None or proposed is None:
        return published or proposed or GateRules()
    checks = {check.name: check for check in published.checks}
    for check in proposed.checks:
        known = checks.get(check.name, check)
        ages = filter(None, (known.max_age_days, check.max_age_days))
        checks[check.name] = replace(known, max_age_days=min(ages, default=0))
    support_end = None
    if published.support_end and proposed.support_end:
        support_end = max(published.support_end, proposed.support_end)
    return GateRules(
        LONG if proposed.policy == LONG else published.policy or proposed.policy,
        tuple(checks.values()),
        max(published.days, proposed.days),
        max(published.rebuilders, proposed.rebuilders),
        support_end,
    )


def loosenings(old: GateRules, new: GateRules) -> Iterator[str]:
    """Describe each way in which `new` may admit or prune a release that `old` would not."""
    for check in old.checks:
        other = new.check(check.name)
        if other is None:
            yield f"no check {check.name}"
        elif not check.is_same_check(other):
            yield f"another definition of the check {check.name}"
        elif _accepts_older_results(check, other):
            yield f"older results of {check.name}"
    if new.days < old.days:
        yield f"days = {new.days} instead of {old.days}"
    if new.rebuilders < old.rebuilders:
        yield f"rebuilders = {new.rebuilders} instead of {old.rebuilders}"
    if new.support_end and new.support_end < (old.support_end or datetime.date.max):
        yield f"support ends on {new.support_end} instead of {old.support_end or 'never'}"


def _accepts_older_results(old: Requirement, new: Requirement) -> bool:
    """Return whether `new` raises or removes the maximum age of a pass. 0 means no limit."""
    if not old.max_age_days:
        return False
    return not 0 < new.max_age_days <= old.max_age_days
