"""Applications with their packages, channels and groups."""

from __future__ import annotations

from dataclasses import dataclass, field

from services.update_server.model.settings import Plan, Policy


def normal_app_id(text: str) -> str:
    """Return an application ID as it is stored: in lower case, without braces."""
    return text.strip().removeprefix("{").removesuffix("}").lower()


@dataclass(frozen=True, slots=True)
class Application:
    """Something that machines update.

    Attributes:
        signed: whether its packages and channels come from the TUF repository.
        problem: why no machine can use the repository now, or empty.
    """

    id: str
    label: str = ""
    description: str = ""
    signed: bool = False
    problem: str = ""


@dataclass(frozen=True, slots=True)
class SlotFile:
    """The root slot image of a release for one variant. `sha256` is in base64."""

    name: str
    size: int
    sha256: str


@dataclass(frozen=True, slots=True)
class Offer:
    """What a channel of the repository has signed about a release.

    Attributes:
        percent: the share of machines that may take the release.
        floor: the oldest version that can update to it directly.
        withdrawn: the reason for its withdrawal, or None.
        architectures: the files for architectures other than x86-64, whose file is the package's.
        flavors: the files for the flavors of x86-64 other than the default one.
        pruned: whether the repository's retention has removed its images.
        cohort: the earlier release whose unfinished rollout a hotfix continues, or empty.
    """

    percent: int = 100
    floor: str | None = None
    withdrawn: str | None = None
    architectures: dict[str, SlotFile] = field(default_factory=dict)
    flavors: dict[str, SlotFile] = field(default_factory=dict)
    pruned: bool = False
    cohort: str = ""


@dataclass(frozen=True, slots=True)
class Package:
    """One version of an application.

    Attributes:
        url: the directory that holds the file `name`. For a signed package, it is relative to
            the repository.
        sha1: the file's SHA-1 in base64, as Omaha sends it, or empty. So is `sha256`.
        offers: for a signed package, the repository's channels that have or had it.
    """

    app_id: str
    version: str
    url: str = ""
    name: str = ""
    size: int = 0
    sha1: str = ""
    sha256: str = ""
    metadata_signature: str = ""
    metadata_size: int = 0
    offers: dict[str, Offer] = field(default_factory=dict)
    created_at: float = 0.0
    release_notes: str = ""


@dataclass(frozen=True, slots=True)
class Channel:
    """A name for the version that groups follow.

    Attributes:
        version: the version that an operator chose. None means the newest release in `source`.
        source: the repository's channel that must have signed a version. It is empty for an
            application that is not signed.
        publish: CoreUpdate's mark for channels that are shown to the public.
    """

    app_id: str
    name: str
    version: str | None = None
    source: str = ""
    publish: bool = False


@dataclass(frozen=True, slots=True)
class Halt:
    """The stop or the cancellation of a version in a group. It outlasts the rollout.

    Attributes:
        rollout: the version of the rollout that was halted. Another version was its barrier.
        note: why the rollout stopped.
        back_to: the version to which an operator took the group back from this one, or empty.
        recalled: whether that downgrade had reached all machines, and so outlasts its rollout.
    """

    rollout: str
    time: float
    note: str = ""
    cancelled: bool = False
    back_to: str = ""
    recalled: bool = False


@dataclass(frozen=True, slots=True)
class Group:
    """Machines that share a channel and a policy. They send `id` as their track.

    Attributes:
        paused_at: when an operator paused all updates of the group, or None.
        rollout_id: the latest rollout.
        followed: the channel's version when that rollout was created.
        halts: the versions that no machine gets until an operator says so.
        last_plan: the plan of the latest rollout that was no downgrade.
        earlier: the versions, oldest first, whose rollouts go on although they were replaced.
            They serve the machines that the latest rollout has not reached.
    """

    app_id: str
    id: str
    channel: str
    label: str = ""
    policy: Policy = Policy()
    require_credential: bool = False
    paused_at: float | None = None
    rollout_id: int | None = None
    followed: str | None = None
    halts: dict[str, Halt] = field(default_factory=dict)
    last_plan: Plan = Plan()
    earlier: tuple[str, ...] = ()

    @property
    def next_plan(self) -> Plan:
        """The plan of a rollout that is given none."""
        return self.policy.plan or self.last_plan
