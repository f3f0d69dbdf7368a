"""Find what a release would take away from a channel, and which fixes newer channels lack.

`Guard.losses` compares a new release with its *predecessors*, which are the releases from which the
channel's machines would update to it:

- the channel's newest release with a lower version;
- if only some machines get that release, also the releases before it, back to one that all get;
- the withdrawn releases that machines may still run.

A `Regression` is an older package, a missing commit, or a vulnerability that is open again. A
comparison that cannot be made is reported as a regression too. The channel's rules get each
regression as a `Loss`. They refuse the release unless the user waives the loss, or holds.toml holds
the package at the older version.

`Guard.lacking` makes the same comparison between the channels' current releases, for `./strake
channels`. A version is BUILD.BRANCH.PATCH. BRANCH is 0 for a release that was cut into alpha, and
any other BRANCH marks a hotfix. A *line* is a brand's own long-term channel.

An `Offer` is a release in a channel. Its `since` is when it entered the channel, and its `rollout`
is the percentage of machines that get it. `checkout.own` is the git repository in which the user
works, and `checkout.built` is the one whose commits releases name. The two differ only for a
product, whose own commits are merged with Strake's sources for a build.
"""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from itertools import combinations

from release.branding.brand import holds
from release.contents.artifacts import BRANDS
from release.repository import DamagedError, State, Store
from release.rules.requests import Loss
from release.source_tree.git import GitError
from release.workflows.comparison.regressions import (
    DATABASE,
    Kind,
    Regression,
    lost_packages,
    reopened,
)
from release.workflows.hotfix import commits, contents
from release.workflows.hotfix.checkout import Checkout
from release.workflows.hotfix.contents import Contents
from release.workflows.sources import archive
from services.lib.errors import StrakeError
from services.lib.release.version import Version
from services.lib.text import textfile
from services.lib.text.controls import blank_controls
from services.lib.trust.layout import CHANNELS, Channel, Offer
from tools.debian.lock import LockedPackage

_MAX_EARLIER = 5
_NOT_COMPARED = "cannot be compared: "
_BLAMES_CLONE = " clone"
"""The word that marks a comparison which has failed because this clone lacks some git history.

A `Regression` has the cause only as text, here "this clone lacks …" or "this is a shallow clone".
"""

_InChannel = tuple[Channel, Offer]


@dataclass(frozen=True, slots=True)
class Lack:
    """What the current release of `channel` lacks, compared with that of the older `of_channel`."""

    channel: str
    version: Version
    of_channel: str
    of_version: Version
    regressions: tuple[Regression, ...]

    @property
    def known(self) -> list[Regression]:
        """What the release is known to lack."""
        return [lost for lost in self.regressions if lost.kind is not Kind.UNKNOWN]

    @property
    def obstacles(self) -> list[str]:
        """Why the releases could not be compared in full."""
        unknown = (lost for lost in self.regressions if lost.kind is Kind.UNKNOWN)
        return [lost.detail.removeprefix(f"{lost.name} {_NOT_COMPARED}") for lost in unknown]


@dataclass(slots=True)
class Guard:
    """Compares the releases of one repository. Each is read only once.

    Attributes:
        fetch: whether a commit that this clone lacks is fetched from `origin`.
    """

    store: Store
    checkout: Checkout
    log: Callable[[str], None]
    fetch: bool = True
    _read: dict[tuple[str, Version], Contents] = field(default_factory=dict, init=False)
    _commits: dict[tuple[str, str], list[Regression]] = field(default_factory=dict, init=False)
    _said: set[object] = field(default_factory=set, init=False)

    def published(self, state: State, channel: str, offer: Offer) -> Contents:
        """Return the contents of a published release. Raises DamagedError."""
        key = channel, offer.version
        if key not in self._read:
            self._read[key] = contents.of_published(self.store, state, channel, offer)
        return self._read[key]

    def losses(self, state: State | None, name: str, new: Contents) -> tuple[Loss, ...]:
        """Return what the machines of the channel `name` would lose by an update to `new`.

        `new` may be in the channel already, as when its rollout is raised. It was compared with its
        predecessors when it entered, so only later arrivals are compared now. For example, 401.0.0
        is at 10 %, and the hotfix 400.2.0 enters afterwards: 401.0.0 is compared with 400.2.0, but
        not again with 400.0.0.
        """
        channel = state.channel(name) if state else None
        if state is None or channel is None:
            return ()
        existing_offer = channel.offer(new.version)
        if not existing_offer and channel.current and channel.current.version > new.version:
            self._say(
                f"warning: {name} has the higher version {channel.current.version}, so machines "
                f"in its rollout will not get or keep what only {new.version} has"
            )
        lost = list(self._withdrawn_losses(state, channel, new))
        for offer in replaced(channel, new.version):
            if existing_offer is None or offer.since >= existing_offer.since:
                regressions = self._compare(state, channel, offer, new)
                lost += self.as_losses(regressions, channel, offer.version, new)
        return tuple(lost)

    def as_losses(
        self, regressions: Sequence[Regression], channel: Channel, old: Version, new: Contents
    ) -> Iterator[Loss]:
        """Turn the regressions from the release `old` to `new` into losses for the channel's rules.

        A loss has the name by which it can be waived. If a downgrade of openssl reopens a CVE, both
        regressions get the name `package:openssl`, so one waiver or hold covers both.
        """
        where = f"{channel.name} has in {old}"
        if channel.offer(old) is None:
            noun = "hotfix" if old.branch else "release"
            where = f"{channel.name} had in the withdrawn {noun} {old}"
        downgrades = {lost.name: lost for lost in regressions if lost.kind is Kind.PACKAGE}
        held = self._held(new) if downgrades else {}
        for lost in regressions:
            cause = lost
            if lost.kind is Kind.VULNERABILITY:
                cause = downgrades.get(_affected_package(new, lost.name), lost)
            subject = cause.name[:12] if cause.kind is Kind.COMMIT else cause.name
            yield Loss(
                name=f"{cause.kind}:{subject}",
                summary=f"would take away what {where}:",
                detail=lost.detail,
                remedy=_remedy(cause),
                release=old,
                before=cause.before,
                after=cause.after,
                reason=held.get(subject, "") if cause.kind is Kind.PACKAGE else "",
            )

    def tagged_commit(self, version: Version) -> str:
        """Return the commit that a release's tag names, or "" if there is none."""
        tag = self.checkout.tag_name(version)
        if self.fetch and not self.checkout.own.resolve(tag):
            self.checkout.fetch()
        commit = self.checkout.own.resolve(tag)
        if commit and self.checkout.product:
            return self.checkout.product.merged_commit(commit)
        return commit

    def lacking(self, state: State) -> Iterator[Lack]:
        """Yield the fixes that a channel has, and that a channel with a newer release lacks."""
        for (older, old), (newer, new) in _pairs_to_compare(state):
            # A channel with a lower BUILD is simply behind, and is expected to lack newer fixes.
            if old.version == new.version or old.version.build > new.version.build:
                continue
            try:
                regressions = self._compare(
                    state, older, old, self.published(state, newer.name, new)
                )
            except DamagedError as error:
                regressions = [_unknown(new.version, error.message)]
            if regressions:
                yield Lack(newer.name, new.version, older.name, old.version, tuple(regressions))

    def _compare(
        self, state: State, channel: Channel, offer: Offer, new: Contents
    ) -> list[Regression]:
        """Return the commits, packages and fixes of a published release that `new` lacks."""
        try:
            old = self.published(state, channel.name, offer)
        except DamagedError as error:
            return [_unknown(offer.version, error.message)]
        packages = lost_packages(old, new)
        # An assessment lists a release's vulnerabilities. Those of the releases before `old` show
        # which ones `old` has fixed. They are read only if `new` has assessments to compare.
        earlier_versions = _earlier(channel, old.version) if new.assessments else []
        earlier = (
            contents.assessments(self.store, state, channel.name, version)
            for version in earlier_versions
        )
        already_reported = {name for downgrade in packages for name in downgrade.fixes}
        open_again = [
            lost for lost in reopened(earlier, old, new) if lost.name not in already_reported
        ]
        if (old.commit, new.commit) not in self._commits:
            self._commits[old.commit, new.commit] = self._missing_commits(old, new)
        return [*self._commits[old.commit, new.commit], *packages, *open_again]

    def _withdrawn_losses(self, state: State, channel: Channel, new: Contents) -> Iterator[Loss]:
        """Yield the losses from the withdrawn releases that machines may still run.

        The comparison may be impossible, as when the release's files and its tag are gone. For a
        hotfix, that is a loss of the kind `UNKNOWN`, because a hotfix has commits on a branch of
        its own, which `new` may lack. For any other release, the failed comparison is ignored.
        """
        for gone in withdrawn_predecessors(channel, new.version):
            regressions = self._compare_withdrawn(state, channel.name, gone, new)
            regressions = [
                lost for lost in regressions if gone.branch or lost.kind is not Kind.UNKNOWN
            ]
            yield from self.as_losses(regressions, channel, gone, new)

    def _held(self, release: Contents) -> dict[str, str]:
        """Return the reasons of the holds that a release obeys, by source package.

        The holds are those in holds.toml at the release's commit. A hold is included if it has not
        expired, and the release has the package at exactly the held version.
        """
        tree = self.checkout.built
        path = BRANDS / self.checkout.brand / holds.FILE
        if not (release.commit and tree.has_path(release.commit, path)):
            return {}
        data = tree.read_object("blob", f"{release.commit}:{path.as_posix()}")
        packages = [item for part in release.packages.values() for item in part.items()]
        reasons = {}
        for hold in holds.parse(textfile.decode(data, str(path)), self.checkout.brand):
            wanted = "linux" if hold.package == "kernel" else hold.package
            for name, package in packages:
                source = package.get("source", name)
                is_named = wanted in (name, source)
                is_at_version = hold.version in (package["version"], package.get("source_version"))
                if is_named and is_at_version and not hold.expired:
                    reasons[source] = blank_controls(hold.reason) or "it is held"
        return reasons

    def _compare_withdrawn(
        self, state: State, channel: str, version: Version, new: Contents
    ) -> list[Regression]:
        """Return the commits and packages of the withdrawn release `version` that `new` lacks.

        The files of a withdrawn release are removed after a while. Once they are gone, the
        release's git tag supplies its commit, and the package locks of the two commits are
        compared.
        """
        if old := contents.of_withdrawn(self.store, state, channel, version):
            return [*self._missing_commits(old, new), *lost_packages(old, new)]
        if not (commit := self.tagged_commit(version)):
            return [
                _unknown(version, f"this clone lacks the tag {self.checkout.tag_name(version)}")
            ]
        old = Contents(version, commit)
        missing = self._missing_commits(old, new)
        try:
            return [*missing, *lost_packages(self._as_locked(old), self._as_locked(new))]
        except StrakeError as error:
            return [*missing, _unknown(version, error.message)]

    def _as_locked(self, release: Contents) -> Contents:
        """Return a release with the packages of its commit's locks, by set and architecture."""
        locked = archive.locked_at(self.checkout.built, release.commit, self.checkout.brand)
        by_set: dict[str, dict[str, contents.Package]] = {}
        for package in locked:
            for name in package.sets:
                packages = by_set.setdefault(f"{name} {package.arch}", {})
                packages[package.name] = locked_package(package)
        return replace(release, packages=by_set)

    def _missing_commits(self, old: Contents, new: Contents) -> list[Regression]:
        if not (old.commit and new.commit):
            return []
        try:
            problem = self._history_problem(old, new)
            tree = self.checkout.built
            brand = self.checkout.brand
            lost = [] if problem else commits.missing(tree, old.commit, new.commit, brand)
        except GitError as error:
            problem = error.message
            lost = []
        if problem:
            return [_unknown(old.version, problem)]
        # For a product, show the ID of its own commit, and not that of the merged one.
        shown = ((self.checkout.find(change.id) or change.id, change.subject) for change in lost)
        return [
            Regression(Kind.COMMIT, commit, f"commit {commit[:12]} is missing: {subject}")
            for commit, subject in shown
        ]

    def _history_problem(self, old: Contents, new: Contents) -> str:
        """Return why this clone cannot compare the commits of two releases, or "" if it can."""
        for release in (old, new):
            if not self.checkout.find(release.commit, fetch=self.fetch):
                tag = self.checkout.tag_name(release.version)
                return f"this clone lacks commit {release.commit[:12]}, which has the tag {tag}"
        tree = self.checkout.built
        if tree.is_shallow() and not tree.is_ancestor(old.commit, new.commit):
            return "this is a shallow clone"
        return ""

    def _say(self, text: str) -> None:
        """Log a message, unless it has been logged before."""
        if text not in self._said:
            self._said.add(text)
            self.log(text)


def locked_package(package: LockedPackage) -> contents.Package:
    """Return the version and the source package of a locked package."""
    # Debian's pool has a directory for each source: ARCHIVE/pool/COMPONENT/LETTER/SOURCE/FILE.
    parts = package.pool.split("/")
    has_source_directory = package.is_debian and len(parts) >= 6
    source = parts[-2] if has_source_directory else package.name
    return {"version": package.version, "source": source}


def replaced(channel: Channel, version: Version) -> Iterator[Offer]:
    """Yield the releases from which the channel's machines would update to `version`.

    They come newest first, and end with the first release that all machines get. If a channel
    offers 402.0.0 to 10 %, and 401.0.0 and 400.0.0 to 100 %, the result for 403.0.0 is 402.0.0 and
    401.0.0.
    """
    for offer in channel.offers:
        if offer.version < version:
            yield offer
            if offer.rollout == 100:
                return


def withdrawn_predecessors(channel: Channel, version: Version) -> Iterator[Version]:
    """Yield the withdrawn releases whose machines would update straight to `version`.

    For example, 402.0.0 is withdrawn, and `version` is 404.0.0. 402.0.0 is left out in two cases:

    - The channel has a release in between, 403.0.0, that takes those machines first. That requires
      that 403.0.0 is offered to all machines, or that it entered after the withdrawal.
    - 404.0.0 is in the channel already, and counts as compared with 402.0.0. That is so if it
      entered after the withdrawal. It is also assumed if the withdrawn release is not a hotfix,
      because such releases normally enter in the order of their versions. A hotfix, in contrast,
      may have both entered and been withdrawn since 404.0.0 entered.
    """
    existing_offer = channel.offer(version)
    for gone in channel.withdrawn:
        is_superseded = any(
            gone.version < offer.version < version
            and (offer.rollout == 100 or offer.since > gone.when)
            for offer in channel.offers
        )
        was_compared = existing_offer is not None and (
            gone.when < existing_offer.since or not gone.version.branch
        )
        if gone.version < version and not is_superseded and not was_compared:
            yield gone.version


def _pairs_to_compare(state: State) -> list[tuple[_InChannel, _InChannel]]:
    """Return pairs of (channel, release), in which the second needs the fixes of the first.

    There are three kinds of pairs:

    1. The current releases of any two channels, in the order of `_age`: beta needs stable's fixes.
    2. A line needs the newest hotfix of its own BUILD in another channel. If the line lts has
       400.0.0, and stable has had 400.2.0 before 401.0.0, lts needs the fixes of 400.2.0.
    3. Stable's current release is 401.0.0, but stable also has the hotfix 400.2.0. Machines may
       still get that hotfix if 401.0.0 is in a partial rollout, or if the hotfix entered after
       401.0.0. Every channel's current release with a BUILD above 400 then needs its fixes.
    """
    channels = filter(None, map(state.channel, state.channel_names()))
    current = [(channel, channel.current) for channel in channels if channel.current]
    current.sort(key=lambda pair: _age(pair[0].name, pair[1]))
    return [*combinations(current, 2), *_pairs_for_lines(current), *_pairs_for_hotfixes(current)]


def _pairs_for_lines(current: Sequence[_InChannel]) -> Iterator[tuple[_InChannel, _InChannel]]:
    """Yield the second kind of `_pairs_to_compare`. In `current`, the lines come first."""
    for (channel, newest), (other, _) in combinations(current, 2):
        is_line = channel.name not in CHANNELS
        hotfixes_newest_first = [
            offer
            for offer in other.offers
            if offer.version.build == newest.version.build and offer.version.branch
        ]
        if is_line and hotfixes_newest_first:
            yield (other, hotfixes_newest_first[0]), (channel, newest)


def _pairs_for_hotfixes(current: Sequence[_InChannel]) -> Iterator[tuple[_InChannel, _InChannel]]:
    """Yield the third kind of `_pairs_to_compare`."""
    for channel, newest in current:
        for offer in _served_hotfixes(channel, newest):
            for other, release in current:
                if release.version.build > offer.version.build:
                    yield (channel, offer), (other, release)


def _served_hotfixes(channel: Channel, newest: Offer) -> Iterator[Offer]:
    for offer in replaced(channel, newest.version):
        is_still_served = newest.rollout < 100 or offer.since > newest.since
        if offer.version.branch and is_still_served:
            yield offer


def _earlier(channel: Channel, version: Version) -> list[Version]:
    """Return the releases whose vulnerabilities `version` may have fixed.

    These are the channel's lower versions of the same BUILD: for the hotfix 400.2.1, they are
    400.2.0 and 400.0.0. If there are none, as for 401.0.0, the result is the channel's next lower
    version. Withdrawn releases are included.

    The assessments of each release have to be read, so at most `_MAX_EARLIER` are returned. The
    oldest are chosen, because they have the fewest fixes, and so show most of what was fixed later.
    """
    known = {offer.version for offer in channel.offers}
    known |= {withdrawal.version for withdrawal in channel.withdrawn}
    newest_first = sorted((other for other in known if other < version), reverse=True)
    same_build = [other for other in newest_first if other.build == version.build]
    return same_build[-_MAX_EARLIER:] or newest_first[:1]


def _age(name: str, offer: Offer) -> tuple[int, int]:
    """Return a sort key that puts the lines first, by BUILD, and then stable, beta and alpha."""
    if name in CHANNELS:
        return -CHANNELS.index(name), 0
    return -len(CHANNELS), offer.version.build


def _unknown(version: Version, why: str) -> Regression:
    return Regression(Kind.UNKNOWN, str(version), f"{version} {_NOT_COMPARED}{why}")


def _affected_package(release: Contents, vulnerability: str) -> str:
    lists = (assessment.by_id.get(vulnerability) for assessment in release.assessments.values())
    return next((findings[0].package for findings in lists if findings), "")


def _remedy(lost: Regression) -> str:
    if DATABASE.fullmatch(lost.name) and not lost.after:
        return (
            "publish a release that dumps the databases, make this one restore them, and name that "
            "release with --barrier"
        )
    if lost.kind is Kind.PACKAGE:
        return (
            "take the newer package with `bump --only NAME` and cut again, or, if you go back on "
            f"purpose, hold the older one in {holds.FILE}"
        )
    if lost.kind is Kind.COMMIT:
        return (
            "bring the commit to this release's branch and cut again (if it has that fix in "
            "another form, put `(cherry picked from commit ID)` into the message of a commit, "
            "which may be empty)"
        )
    if lost.kind is Kind.VULNERABILITY:
        return "bring the fix to this release's branch and cut again"
    # The only kind that is left is `UNKNOWN`.
    if _BLAMES_CLONE in lost.detail:
        return "push the tag from the clone that cut it, or run git fetch --unshallow here"
    return "repair the cause"
