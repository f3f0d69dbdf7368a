"""Find what a release would take away from a channel, and which fixes newer channels lack.

`Guard.losses` compares a release with each one from which the channel's machines would update to
it: the newest lower one, those behind a partial rollout, and withdrawn ones that machines may still
run. A `Regression` is an older package, a missing commit, or a vulnerability that is open again. A
comparison that cannot be made counts as one too. The channel's rules get each as a `Loss`, and
refuse the release unless a waiver or a hold on the package explains it.

For example, stable has the hotfix 400.2.0 with a newer openssl. 401.0.0 was cut before that fix, so
promoting it to stable gives the loss `package:openssl`.

`Guard.lacking` makes the same comparison between the channels' current releases, for `./strake
channels`. A *line* is a channel with the releases of one BUILD, the first number of a version.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from itertools import combinations

from release.branding.brand import holds
from release.contents.artifacts import BRANDS
from release.repository import DamagedError, State, Store
from release.rules.requests import Loss
from release.source_tree.git import GitError
from release.workflows.comparison.regressions import Kind, Regression, older_packages, reopened
from release.workflows.hotfix import commits, contents
from release.workflows.hotfix.checkout import Checkout
from release.workflows.hotfix.contents import Contents
from release.workflows.sources import archive
from services.lib.errors import StrakeError
from services.lib.release.version import Version
from services.lib.text import textfile
from services.lib.text.controls import replace_unprintable
from services.lib.trust.layout import CHANNELS, Channel, Offer
from tools.debian.lock import LockedPackage

_MAX_EARLIER = 5
_NOT_COMPARED = "cannot be compared: "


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
        """Return what the machines of a channel would lose by an update to `new`.

        A release that is in the channel already is compared with those that have entered since.
        """
        channel = state.channel(name) if state else None
        if state is None or channel is None:
            return ()
        own = channel.offer(new.version)
        if not own and channel.current and channel.current.version > new.version:
            self._say(
                f"warning: {name} has the higher version {channel.current.version}, so machines "
                f"in its rollout will not get or keep what only {new.version} has"
            )
        lost = list(self._withdrawn_losses(state, channel, new))
        for offer in replaced(channel, new.version):
            if own is None or offer.since >= own.since:
                found = self._compare(state, channel, offer, new)
                lost += self.as_losses(found, channel, offer.version, new)
        return tuple(lost)

    def as_losses(
        self, found: Sequence[Regression], channel: Channel, old: Version, new: Contents
    ) -> Iterator[Loss]:
        """Yield what the rules need to know about the regressions from `old` to `new`.

        A vulnerability that comes back with an older package is part of that package's loss.
        """
        where = f"{channel.name} has in {old}"
        if channel.offer(old) is None:
            where = (
                f"{channel.name} had in the withdrawn {'hotfix' if old.branch else 'release'} {old}"
            )
        older = {lost.name: lost for lost in found if lost.kind is Kind.PACKAGE}
        held = self._held(new) if older else {}
        for lost in found:
            cause = lost
            if lost.kind is Kind.VULNERABILITY:
                cause = older.get(_affected_package(new, lost.name), lost)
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
        """Yield what each channel's current release lacks of an older line's."""
        for (older, old), (newer, new) in _pairs_to_compare(state):
            if old.version == new.version or old.version.build > new.version.build:
                continue
            try:
                found = self._compare(state, older, old, self.published(state, newer.name, new))
            except DamagedError as error:
                found = [_unknown(new.version, error.message)]
            if found:
                yield Lack(newer.name, new.version, older.name, old.version, tuple(found))

    def _compare(
        self, state: State, channel: Channel, offer: Offer, new: Contents
    ) -> list[Regression]:
        """Return the commits, packages and fixes of a published release that `new` lacks."""
        try:
            old = self.published(state, channel.name, offer)
        except DamagedError as error:
            return [_unknown(offer.version, error.message)]
        packages = older_packages(old, new)
        earlier = (
            contents.assessments(self.store, state, channel.name, version)
            for version in (_earlier(channel, old.version) if new.assessments else ())
        )
        already_reported = {name for each in packages for name in each.fixes}
        open_again = [
            each for each in reopened(earlier, old, new) if each.name not in already_reported
        ]
        if (old.commit, new.commit) not in self._commits:
            self._commits[old.commit, new.commit] = self._missing_commits(old, new)
        return [*self._commits[old.commit, new.commit], *packages, *open_again]

    def _withdrawn_losses(self, state: State, channel: Channel, new: Contents) -> Iterator[Loss]:
        """Yield the losses from the withdrawn releases that machines may still run.

        One that cannot be read counts only if it is a hotfix, whose commits are on a branch of
        their own.
        """
        for gone in withdrawn_predecessors(channel, new.version):
            found = self._compare_withdrawn(state, channel.name, gone, new)
            found = [lost for lost in found if gone.branch or lost.kind is not Kind.UNKNOWN]
            yield from self.as_losses(found, channel, gone, new)

    def _held(self, release: Contents) -> dict[str, str]:
        """Return the reason for each source package that a release has at the version of a hold."""
        tree, path = self.checkout.built, BRANDS / self.checkout.brand / holds.FILE
        if not (release.commit and tree.has_path(release.commit, path)):
            return {}
        data = tree.read_object("blob", f"{release.commit}:{path.as_posix()}")
        found = {}
        for hold in holds.parse(textfile.decode(data, str(path)), self.checkout.brand):
            wanted = "linux" if hold.package == "kernel" else hold.package
            for name, package in (
                item for part in release.packages.values() for item in part.items()
            ):
                source = package.get("source", name)
                is_named = wanted in (name, source)
                is_at_version = hold.version in (package["version"], package.get("source_version"))
                if is_named and is_at_version and not hold.expired:
                    found[source] = replace_unprintable(hold.reason) or "it is held"
        return found

    def _compare_withdrawn(
        self, state: State, channel: str, version: Version, new: Contents
    ) -> list[Regression]:
        """Compare with the release's files while they last, and then with its tag."""
        if old := contents.of_withdrawn(self.store, state, channel, version):
            return [*self._missing_commits(old, new), *older_packages(old, new)]
        if not (commit := self.tagged_commit(version)):
            return [
                _unknown(version, f"this clone lacks the tag {self.checkout.tag_name(version)}")
            ]
        old = Contents(version, commit)
        missing = self._missing_commits(old, new)
        try:
            return [*missing, *older_packages(self._as_locked(old), self._as_locked(new))]
        except StrakeError as error:
            return [*missing, _unknown(version, error.message)]

    def _as_locked(self, release: Contents) -> Contents:
        """Return a release with the packages of its commit's locks, for want of its own files."""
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
            tree, brand = self.checkout.built, self.checkout.brand
            lost = [] if problem else commits.missing(tree, old.commit, new.commit, brand)
        except GitError as error:
            problem, lost = error.message, []
        if problem:
            return [_unknown(old.version, problem)]
        shown = ((self.checkout.find(each.id) or each.id, each.subject) for each in lost)
        return [
            Regression(Kind.COMMIT, commit, f"commit {commit[:12]} is missing: {subject}")
            for commit, subject in shown
        ]

    def _history_problem(self, old: Contents, new: Contents) -> str:
        for each in (old, new):
            if not self.checkout.find(each.commit, fetch=self.fetch):
                tag = self.checkout.tag_name(each.version)
                return f"this clone lacks commit {each.commit[:12]}, which has the tag {tag}"
        tree = self.checkout.built
        if tree.is_shallow() and not tree.is_ancestor(old.commit, new.commit):
            return "this is a shallow clone"
        return ""

    def _say(self, text: str) -> None:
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

    That is the newest lower one, and behind a partial rollout also those before it.
    """
    for offer in channel.offers:
        if offer.version < version:
            yield offer
            if offer.rollout == 100:
                return


def withdrawn_predecessors(channel: Channel, version: Version) -> Iterator[Version]:
    """Yield the withdrawn releases whose machines have `version` as their next release."""
    own = channel.offer(version)
    for gone in channel.withdrawn:
        is_not_superseded = not any(
            gone.version < offer.version < version
            and (offer.rollout == 100 or offer.since > gone.when)
            for offer in channel.offers
        )
        was_compared = own is not None and (gone.when < own.since or not gone.version.branch)
        if gone.version < version and is_not_superseded and not was_compared:
            yield gone.version


def _pairs_to_compare(state: State) -> list[tuple[tuple[Channel, Offer], tuple[Channel, Offer]]]:
    """Return pairs of releases, with their channels, where the second needs the first's fixes.

    A version's `branch` is 0 for a release that was cut into alpha, and otherwise marks a hotfix.
    """
    channels = filter(None, map(state.channel, state.channel_names()))
    current = [(channel, channel.current) for channel in channels if channel.current]
    current.sort(key=lambda each: _age(each[0].name, each[1]))
    pairs = list(combinations(current, 2))
    for (line, newest), (other, _) in combinations(current, 2):
        build = newest.version.build  # A line also needs the hotfixes of its own BUILD.
        hotfixes = [o for o in other.offers if o.version.build == build and o.version.branch]
        if line.name not in CHANNELS and hotfixes:
            pairs.append(((other, hotfixes[0]), (line, newest)))
    for channel, newest in current:  # Behind a partial rollout, machines still get hotfixes.
        for offer in replaced(channel, newest.version):
            if offer.version.branch and (newest.rollout < 100 or offer.since > newest.since):
                pairs += (
                    ((channel, offer), pair)
                    for pair in current
                    if pair[1].version.build > offer.version.build
                )
    return pairs


def _earlier(channel: Channel, version: Version) -> list[Version]:
    """Return the releases whose vulnerabilities `version` may have fixed."""
    lower = {each.version for each in channel.offers} | {each.version for each in channel.withdrawn}
    newest_first = sorted((each for each in lower if each < version), reverse=True)
    same_build = [each for each in newest_first if each.build == version.build]
    return same_build[-_MAX_EARLIER:] or newest_first[:1]


def _age(name: str, offer: Offer) -> tuple[int, int]:
    """Sort a brand's own channels by their BUILD, and then stable, beta and alpha."""
    return (-CHANNELS.index(name), 0) if name in CHANNELS else (-len(CHANNELS), offer.version.build)


def _unknown(version: Version, why: str) -> Regression:
    return Regression(Kind.UNKNOWN, str(version), f"{version} {_NOT_COMPARED}{why}")


def _affected_package(release: Contents, vulnerability: str) -> str:
    lists = (assessment.by_id.get(vulnerability) for assessment in release.assessments.values())
    return next((findings[0].package for findings in lists if findings), "")


def _remedy(lost: Regression) -> str:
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
    if " clone" in lost.detail:
        return "push the tag from the clone that cut it, or run git fetch --unshallow here"
    return "repair the cause"
