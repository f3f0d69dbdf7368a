"""Find what a release would take away from a channel, and list what newer lines lack."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass, field, replace
from itertools import combinations

from release.repository import DamagedError, State, Store
from release.rules.requests import Loss
from release.source_tree.git import GitError
from release.workflows.hotfix import commits, contents
from release.workflows.hotfix.checkout import Checkout
from release.workflows.hotfix.contents import Contents
from release.workflows.hotfix.regressions import Kind, Regression, listing, older_packages, reopened
from release.workflows.sources import archive
from services.lib.errors import StrakeError
from services.lib.release.version import Version
from services.lib.trust.layout import CHANNELS, Channel, Offer

FLAG = "--allow-regressions"
_MAX_EARLIER = 5


@dataclass(frozen=True, slots=True)
class Lack:
    """What the current release of `channel` lacks, compared with that of the older `of_channel`."""

    channel: str
    version: Version
    of_channel: str
    of_version: Version
    regressions: tuple[Regression, ...]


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
        lost = self._withdrawn_losses(state, channel, new)
        return tuple(lost) + tuple(
            Loss(f"what {name} has in {offer.version}:{listing(found)}", _hint(found))
            for offer in replaced(channel, new.version)
            if own is None or offer.since >= own.since
            if (found := self._compare(state, channel, offer, new))
        )

    def lacking(self, state: State) -> Iterator[Lack]:
        """Yield what each channel's current release lacks of an older line's."""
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
        for (older, old), (newer, new) in pairs:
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
        try:
            old = self.published(state, channel.name, offer)
        except DamagedError as error:
            return [_unknown(offer.version, error.message)]
        packages = older_packages(old, new)
        earlier = (
            contents.assessments(self.store, state, channel.name, version)
            for version in (_earlier(channel, old.version) if new.assessments else ())
        )
        named = {name for each in packages for name in each.fixes}
        again = [each for each in reopened(earlier, old, new) if each.name not in named]
        if (old.commit, new.commit) not in self._commits:
            self._commits[old.commit, new.commit] = self._missing_commits(old, new)
        return [*self._commits[old.commit, new.commit], *packages, *again]

    def _withdrawn_losses(self, state: State, channel: Channel, new: Contents) -> Iterator[Loss]:
        """Only a hotfix blocks by being unreadable, because it branches off the main line."""
        for gone in _withdrawn_predecessors(channel, new.version):
            found = self._compare_withdrawn(state, channel.name, gone, new)
            if found := [lost for lost in found if gone.branch or lost.kind is not Kind.UNKNOWN]:
                what = f"the withdrawn {'hotfix' if gone.branch else 'release'} {gone}"
                yield Loss(f"what {channel.name} had in {what}:{listing(found)}", _hint(found))

    def _compare_withdrawn(
        self, state: State, channel: str, version: Version, new: Contents
    ) -> list[Regression]:
        """Compare with the release's files while they last, and then with its tag."""
        if old := contents.of_withdrawn(self.store, state, channel, version):
            return [*self._missing_commits(old, new), *older_packages(old, new)]
        tag = self.checkout.tag_name(version)
        if self.fetch and not self.checkout.own.resolve(tag):
            self.checkout.fetch()
        if not (commit := self.checkout.own.resolve(tag)):
            return [_unknown(version, f"this clone lacks the tag {tag}")]
        if self.checkout.product:
            commit = self.checkout.product.merged_commit(commit)
        old = Contents(version, commit)
        missing = self._missing_commits(old, new)
        try:
            return [*missing, *older_packages(self._as_locked(old), self._as_locked(new))]
        except StrakeError as error:
            return [*missing, _unknown(version, error.message)]

    def _as_locked(self, release: Contents) -> Contents:
        locked = archive.locked_at(self.checkout.built, release.commit, self.checkout.brand)
        by_set: dict[str, dict[str, contents.Package]] = {}
        for package in locked:
            for name in package.sets:
                packages = by_set.setdefault(f"{name} {package.arch}", {})
                packages[package.name] = {"version": package.version}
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


def replaced(channel: Channel, version: Version) -> Iterator[Offer]:
    """Yield the releases from which the channel's machines would update to `version`.

    That is the newest lower one, and behind a partial rollout also those before it.
    """
    for offer in channel.offers:
        if offer.version < version:
            yield offer
            if offer.rollout == 100:
                return


def _withdrawn_predecessors(channel: Channel, version: Version) -> Iterator[Version]:
    """Yield the withdrawn releases whose machines have `version` as their next release."""
    own = channel.offer(version)
    for gone in channel.withdrawn:
        is_last = not any(
            gone.version < offer.version < version
            and (offer.rollout == 100 or offer.since > gone.when)
            for offer in channel.offers
        )
        was_compared = own is not None and (gone.when < own.since or not gone.version.branch)
        if gone.version < version and is_last and not was_compared:
            yield gone.version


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
    return Regression(Kind.UNKNOWN, str(version), f"{version} cannot be compared: {why}")


def _hint(found: list[Regression]) -> str:
    remedy = "bring the fixes to this release's branch and cut again"
    if commit := next((lost.name for lost in found if lost.kind is Kind.COMMIT), ""):
        remedy += (
            f" (if it has that fix in another form, put `(cherry picked from commit {commit[:12]})`"
            " into the message of a commit, which may be empty)"
        )
    if all(each.kind is Kind.UNKNOWN for each in found):
        remedy = "push the tag from the clone that cut it, or run git fetch --unshallow here"
        if not any(" clone" in each.detail for each in found):
            remedy = "repair the cause"
    return f"nothing was published; {remedy}, or accept the loss with {FLAG}"
