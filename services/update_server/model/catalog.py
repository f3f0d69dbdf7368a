"""Applications with their packages, channels and groups."""

from __future__ import annotations

from dataclasses import dataclass, field

from services.update_server.model.alarm import Alarm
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
        open_access: whether the repository's files and the reboot locks need no credential, where
            they otherwise would. An upgraded server has this until its machines have credentials.
    """

    id: str
    label: str = ""
    description: str = ""
    signed: bool = False
    problem: str = ""
    open_access: bool = False


@dataclass(frozen=True, slots=True)
class SlotFile:
    """A release's root slot image for one flavor or architecture. `sha256` is in base64."""

    name: str
    size: int
    sha256: str


@dataclass(frozen=True, slots=True)
class Offer:
    """What a channel of the repository has signed about a release.

    Attributes:
        percent: the share of machines that may take the release.
        floor: the release's update barrier, which is the oldest version that can update to it
            directly.
        withdrawn: the reason for its withdrawal, or None if it is not withdrawn.
        architectures: the files for architectures other than x86-64. The file for x86-64 is named
            by the `Package` itself.
        flavors: the files for the flavors of x86-64 other than the default one.
        pruned: whether the repository's retention has removed its images.
        cohort: for a hotfix, the release whose unfinished rollout it continues, and otherwise
            empty. If 401.0.1 has the cohort 401.0.0, it goes first to the machines that 401.0.0
            went to first.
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
        sha1, sha256: the file's hashes in base64, as Omaha sends them. An unknown one is empty.
        offers: for a signed package, the `Offer` of each channel of the repository that has or had
            the package, by the channel's name.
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
    """The stop, cancellation or pause of a version in a group. It outlasts the rollout.

    Attributes:
        rollout: the version of the rollout that was halted. That is usually the halted version
            itself. But if the rollout of 403.0.0 stops because machines roll back its update
            barrier 402.0.0, both versions get a halt, and both halts name 403.0.0 here.
        note: why the rollout stopped.
        back_to: if an operator downgraded the group from the halted version, the version to which
            the group went back. Otherwise empty.
        recalled: whether that downgrade had reached 100 % when a newer rollout replaced it. A
            machine that turns up later with the halted version is then still sent to `back_to`.
        paused: whether the rollout was only paused when a newer one replaced it.
    """

    rollout: str
    time: float
    note: str = ""
    cancelled: bool = False
    back_to: str = ""
    recalled: bool = False
    paused: bool = False


@dataclass(frozen=True, slots=True)
class Group:
    """Machines that share a channel and a policy. They send `id` as the `track` in Omaha requests.

    Attributes:
        paused_at: when an operator paused all updates of the group, or None.
        rollout_id: the latest rollout.
        followed: the channel's version when the group last started or kept a rollout. A group that
            follows its channel acts when the channel's version differs from this.
        halts: the versions that no machine gets until an operator says so.
        last_plan: the plan of the latest rollout that was not a downgrade.
        earlier: the versions, oldest first, whose rollouts go on although they were replaced.
            They serve the machines that the latest rollout has not reached.
        outdated_since: for each version that machines run, since when a newer one is available.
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
    outdated_since: dict[str, float] = field(default_factory=dict)
    alarms: tuple[Alarm, ...] = ()

    @property
    def next_plan(self) -> Plan:
        """The plan of a rollout that is given none."""
        return self.policy.plan or self.last_plan
