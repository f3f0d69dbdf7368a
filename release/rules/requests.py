"""The inputs of the rules: the requests to change a channel, and the facts that go with them.

The rules do no I/O. So a command first collects `ReleaseFacts`, such as test results, and passes
them in its request, along with the user's `Waiver`. A request's `Policy` is the percentage and the
update barrier that were asked for.

The rules refuse a release with losses, unless the user waives each loss by its name, KIND:WHAT. For
example, `package:podman` is a downgrade of podman, and `architecture:arm64` is a release that has
no build for arm64.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field

from release.manifest import Policy
from release.rules.checks import NO_WAIVER, Results, Waiver
from release.rules.gates import GateRules
from services.lib.release import variants
from services.lib.release.version import Version
from services.lib.trust.layout import Offer

PACKAGE = "package"
VULNERABILITY = "vulnerability"
COMMIT = "commit"
UNKNOWN = "unknown"
REGRESSIONS = (PACKAGE, VULNERABILITY, COMMIT, UNKNOWN)
FLAVOR = "flavor"
ARCHITECTURE = "architecture"
LINE = "line"
LOSS_KINDS = (*REGRESSIONS, FLAVOR, ARCHITECTURE, LINE)
"""The values of KIND.

`UNKNOWN` means that the release could not be compared with one that machines run. `LINE` is the
move of a long-term channel to another BUILD.
"""
ANY = "*"
"""The WHAT that stands for every loss of a kind, as in `package:*`."""


@dataclass(frozen=True, slots=True)
class Proposal:
    """The rules in the checkout that runs a command.

    Where they are stricter than the published rules, they apply too. Where they are looser, they
    are ignored, unless a `ChangeRules` with `loosen` publishes them.

    Attributes:
        gates: what the checkout requires of a release, by channel. A channel that is missing here
            keeps its published requirements.
        obstacle: why the checkout's rules must not be published, such as `is on a hotfix branch`.
        unsignable: the channels whose rules cannot be published now, for lack of their keys.
    """

    gates: Mapping[str, GateRules] = field(default_factory=dict)
    obstacle: str = ""
    unsignable: frozenset[str] = frozenset()


@dataclass(frozen=True, slots=True, kw_only=True)
class Loss:
    """One thing that machines would lose by an update.

    Attributes:
        name: what a waiver calls it, such as `package:podman`.
        summary: the text that follows the new release's version in a message, such as `lacks
            arm64, …`. Consecutive losses with the same summary are listed under one line.
        detail: a line below the summary.
        remedy: how to avoid the loss. `command` may go with it.
        release: the release that has what is lost.
        before: for a package, its version in that release. `after` is the one in the new release.
        reason: why the loss is intended, if the release's sources say so, as when a brand holds a
            package at an old version. A loss with a reason needs no waiver.
    """

    name: str
    summary: str
    detail: str = ""
    remedy: str = ""
    command: str = ""
    release: Version | None = None
    before: str = ""
    after: str = ""
    reason: str = ""


@dataclass(frozen=True, slots=True)
class ReleaseFacts:
    """What is known about a release.

    Attributes:
        results: the trusted test results, or None before a cut has run its checks.
        ignored: why each other result does not count.
        damaged: the paths of the results that have changed or vanished.
        rebuilders: how many independent rebuilders have reproduced every artifact.
        disputed: the number of files for which a trusted rebuild gave another digest.
    """

    results: Results | None = field(default_factory=dict)
    ignored: tuple[str, ...] = ()
    damaged: tuple[str, ...] = ()
    rebuilders: int = 0
    disputed: int = 0
    losses: tuple[Loss, ...] = ()


FactsLookup = Callable[[str, Offer], ReleaseFacts]
"""Returns what is known about a release that a channel has. It does not fail."""


def variant_loss(name: str) -> str:
    """Return the name of the loss of a variant: `flavor:metal`, or `architecture:arm64`."""
    return f"{FLAVOR if variants.named(name).is_x86 else ARCHITECTURE}:{name}"


MISSING_FROM_BACKUP = "Its files were lost when the repository was restored"
"""The reason with which a restore withdraws a release that the backup lacks.

Unlike any other withdrawal, this one does not block the release in other channels.
"""


@dataclass(frozen=True, slots=True)
class AddRelease:
    """A promotion from the channel `source`, or a cut if `source` is empty.

    `offer` supplies the version and the files. The rules set its time, percentage and barrier.
    """

    channel: str
    offer: Offer
    policy: Policy = field(default_factory=Policy)
    source: str = ""
    facts: ReleaseFacts = field(default_factory=ReleaseFacts)
    waiver: Waiver = NO_WAIVER


@dataclass(frozen=True, slots=True)
class SetRollout:
    """A change of a release's percentage or barrier."""

    channel: str
    version: Version
    policy: Policy
    facts: ReleaseFacts = field(default_factory=ReleaseFacts)
    waiver: Waiver = NO_WAIVER


@dataclass(frozen=True, slots=True)
class WithdrawRelease:
    """A withdrawal from some channels, or from all.

    Attributes:
        allow_stranding: whether machines may be left without a path to the current release.
        is_lost: whether the release is newer than the backup from which the repository was
            restored. The withdrawal is then recorded although the channels do not list the release.
    """

    version: Version
    why: str
    channels: tuple[str, ...] = ()
    allow_stranding: bool = False
    is_lost: bool = False


@dataclass(frozen=True, slots=True)
class PruneReleases:
    """The removal of old releases' images from some channels. `keep` is the retention setting."""

    keep: int
    channels: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class ChangeRules:
    """The publication of the checkout's rules, or the removal of barriers."""

    channels: tuple[str, ...]
    loosen: bool = False
    remove_barriers: tuple[Version, ...] = ()
    why: str = ""


@dataclass(frozen=True, slots=True)
class RecordDecisions:
    """The publication of the vendor's decisions about vulnerabilities, from its audit.toml.

    Attributes:
        decisions: the checkout's decisions, by their digests. New advisories are based on them.
        seen: the digests of all decisions in the checkout's git history. A published decision that
            is in `seen` but not in `decisions` was removed on purpose.
        obstacle: why the checkout must not change the published decisions, or "" if it may.
        why: the user's reason. It is required, and published, if the request brings back a
            retracted decision, or drops a published one that is not in `seen`.
    """

    channels: tuple[str, ...]
    decisions: Mapping[str, str]
    seen: frozenset[str] = frozenset()
    obstacle: str = ""
    why: str = ""


@dataclass(frozen=True, slots=True)
class PauseChannels:
    """A pause of every release in some channels."""

    channels: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class RenewChannels:
    """New signatures for some channels, without a change of their releases."""

    channels: tuple[str, ...] = ()


ChangeRequest = (
    AddRelease
    | SetRollout
    | WithdrawRelease
    | PruneReleases
    | ChangeRules
    | RecordDecisions
    | PauseChannels
    | RenewChannels
)
