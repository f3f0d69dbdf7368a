"""What a release may take away from a channel's machines.

These rules always apply:

- A loss blocks unless a waiver names it, a hold explains it, or it was accepted before. A *hold*
  is a brand's setting that keeps a package at an old version.
- A channel publishes each loss that it accepts, with the reason, in a record called an exemption.
- Once a loss is accepted for a release, it needs no new waiver in any channel, for that release or
  a later one. For example, stable has 400.0.0 with podman 2. The cut of 402.0.0 goes back to
  podman 1, with `--waive package:podman`. 402.0.0 and 403.0.0 then enter stable without a waiver.

In that example, each of these would be a new loss, and would block:

- A loss of something else: 403.0.0 also has an older openssl.
- A bigger step back than was accepted: stable gets podman 2.1 in a hotfix of 400.0.0.
- The same loss for machines that come from 402.0.0 or later: 403.0.0 returns to podman 2, and
  404.0.0 goes back to podman 1 again.
"""

import datetime
import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import groupby

from release.errors import RefusedError
from release.rules.checks import Waiver
from release.rules.model import ChannelState, PublishedState
from release.rules.requests import ANY, COMMIT, LINE, Loss
from services.lib.release.debian_version import compare
from services.lib.release.version import Version, parse_version
from services.lib.text.controls import printable

NO_REASON = "no reason was given"
"""The published reason for `--move-line` without `--why`."""

# Reads `AcceptedLoss.what`, such as `402.0.0 takes away package:podman (2 -> 1)`.
_EXEMPTION = re.compile(r"(\d+\.\d\.\d+) takes away (\w+:\S+)(?: \((\S+) -> (\S+)\))?")
_MAX_LINES = 20
_MAX_NAMES = 4
_SHORTEST_COMMIT = len(f"{COMMIT}:") + 7


@dataclass(frozen=True, slots=True)
class AcceptedLoss:
    """The published decision that the release `version` may lack something.

    `name` is what a waiver calls the loss, such as `package:podman`. For a package, `before` and
    `after` are its versions. They are empty for any other loss.
    """

    version: Version
    name: str
    before: str
    after: str
    reason: str

    @property
    def what(self) -> str:
        """The text of its exemption."""
        versions = f" ({self.before} -> {self.after})" if self.before else ""
        return f"{self.version} takes away {self.name}{versions}"


def accepted_losses(channel: ChannelState) -> Iterator[AcceptedLoss]:
    """Yield the losses that a channel has accepted, oldest first."""
    for exemption in channel.exemptions:
        if match := _EXEMPTION.fullmatch(exemption.what):
            version, name, before, after = match.groups("")
            yield AcceptedLoss(parse_version(version), name, before, after, exemption.why)


def open_losses(state: PublishedState, version: Version, losses: Iterable[Loss]) -> list[Loss]:
    """Return the losses that would need a waiver."""
    return [loss for loss in losses if not _known_reason(state, version, loss)]


def with_losses_accepted(
    state: PublishedState,
    channel: ChannelState,
    version: Version,
    losses: Sequence[Loss],
    waiver: Waiver,
    now: datetime.datetime,
) -> tuple[ChannelState, list[str]]:
    """Return the channel with an exemption for each loss, and the notes to show to the user.

    Raises RefusedError if a loss is neither waived, nor explained by a hold, nor accepted before.
    """
    accepted: dict[AcceptedLoss, None] = {}  # The keys are a set that keeps its order.
    blocking = []
    for loss in losses:
        reason = _reason(state, version, loss, waiver)
        if reason:
            accepted[AcceptedLoss(version, loss.name, loss.before, loss.after, reason)] = None
        else:
            blocking.append(loss)
    if blocking:
        raise _refusal(version, blocking)
    published = {known.what for known in accepted_losses(channel)}
    new = [decision for decision in accepted if decision.what not in published]
    for decision in new:
        channel = channel.with_exemption(decision.what, decision.reason, now)
    return channel, [*_notes(new, channel.name), *_needless_waivers(waiver, version, losses)]


def _reason(state: PublishedState, version: Version, loss: Loss, waiver: Waiver) -> str:
    """Return the reason to publish for a loss, which is empty if the loss blocks."""
    is_waived = any(_waives(pattern, loss) for pattern in waiver.names)
    known = _known_reason(state, version, loss)
    return (waiver.reason or known or NO_REASON) if is_waived else known


def _needless_waivers(waiver: Waiver, version: Version, losses: Sequence[Loss]) -> list[str]:
    return [
        f"note: the waiver {pattern} is not needed, because {version} has no such loss"
        for pattern in waiver.names
        if not pattern.endswith(ANY) and not any(_waives(pattern, loss) for loss in losses)
    ]


def _waives(pattern: str, loss: Loss) -> bool:
    """Return whether a name given to `--waive` covers a loss.

    `package:podman` and `package:*` both cover the loss `package:podman`. A commit's ID may be
    shortened to seven digits, in the waiver or in the loss.
    """
    kind = loss.name.partition(":")[0]
    if kind == COMMIT and len(pattern) >= _SHORTEST_COMMIT:
        return loss.name.startswith(pattern) or pattern.startswith(loss.name)
    return pattern in (loss.name, f"{kind}:{ANY}")


def _known_reason(state: PublishedState, version: Version, loss: Loss) -> str:
    """Return the reason of a hold or an earlier acceptance that covers a loss, or "".

    `version` is the new release. `loss.release` is the release that machines come from, and
    `loss.reason` is set if a hold explains the loss. An acceptance counts if it was made for a
    release after `loss.release`, up to and including `version`.
    """
    if loss.reason:
        return loss.reason
    # A loss such as `line:400` means that a long-term channel leaves the releases 400.x.y. That is
    # decided for each channel on its own, so an acceptance in another channel does not count.
    if loss.release is None or loss.name.startswith(f"{LINE}:"):
        return ""
    decisions = [
        decision
        for channel in state.channels.values()
        for decision in accepted_losses(channel)
        if decision.name == loss.name and loss.release < decision.version <= version
    ]
    if loss.before and not _cover_downgrade(decisions, loss):
        return ""
    return max(decisions, key=lambda decision: decision.version).reason if decisions else ""


def _cover_downgrade(decisions: Sequence[AcceptedLoss], loss: Loss) -> bool:
    # A package may have gone back in several steps. Acceptances of 3 -> 2 and of 2 -> 1 together
    # cover the loss 3 -> 1, but neither 4 -> 1 nor 3 -> 0.
    ranges = [decision for decision in decisions if decision.before]
    covers_start = any(compare(decision.before, loss.before) >= 0 for decision in ranges)
    covers_end = any(compare(decision.after, loss.after) <= 0 for decision in ranges)
    return covers_start and covers_end


def _notes(decisions: Sequence[AcceptedLoss], channel: str) -> Iterator[str]:
    for reason in dict.fromkeys(decision.reason for decision in decisions):
        names = list(dict.fromkeys(d.name for d in decisions if d.reason == reason))
        if len(names) > _MAX_NAMES:
            names[_MAX_NAMES:] = [f"{len(names) - _MAX_NAMES} more"]
        version = decisions[0].version
        level = "warning" if reason == NO_REASON else "note"
        yield f"{level}: {version} takes away {', '.join(names)} from {channel}: {reason}"


def _refusal(version: Version, losses: Sequence[Loss]) -> RefusedError:
    """Return the error that lists the blocking losses, with the `--waive` that accepts them.

    If there are too many to name, the hint waives whole kinds, such as `'package:*'`.
    """
    lines = []
    for summary, group in groupby(losses[:_MAX_LINES], lambda loss: loss.summary):
        lines.append(f"{version} {summary}")
        lines += (f"  {printable(loss.detail)}" for loss in group if loss.detail)
    if len(losses) > _MAX_LINES:
        lines.append(f"  and {len(losses) - _MAX_LINES} more")
    names = list(dict.fromkeys(loss.name for loss in losses))
    if len(names) > _MAX_LINES:
        names = list(dict.fromkeys(f"'{name.partition(':')[0]}:{ANY}'" for name in names))
    message = "\n".join(lines)
    accept = f"accept the loss with --waive {','.join(names)} --why REASON"
    if losses[0].command:
        return RefusedError(message, f"{accept}; {losses[0].remedy}", command=losses[0].command)
    remedies = dict.fromkeys(loss.remedy for loss in losses if loss.remedy)
    return RefusedError(message, "; ".join([*remedies, f"or {accept}"]))
