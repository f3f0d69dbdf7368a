"""Bring an OSTree repository up to date with the channels of a release repository.

A *ref* is OSTree's name for a branch. Each has one commit for each release of its channel.
"""

import itertools
import json
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from release.publishing.export.ostree import objects, static_delta
from release.publishing.export.ostree.objects import Commit, Directory, Kind
from release.publishing.export.ostree.slot_tree import add_slot
from release.publishing.export.ostree.store import OstreeError, Store
from release.repository import channel_log
from services.lib.release import architectures
from services.lib.release.variants import Variant
from services.lib.trust import Session


@dataclass(frozen=True, slots=True)
class _Build:
    """A release in a channel, for one architecture."""

    entry: channel_log.Entry
    variant: Variant

    @property
    def ref(self) -> str:
        """The channel for x86-64, and otherwise ARCHITECTURE/CHANNEL."""
        channel = self.entry.channel
        return channel if self.variant.is_x86 else f"{self.variant.architecture}/{channel}"

    @property
    def version(self) -> str:
        return str(self.entry.version)

    @property
    def key(self) -> str:
        """What identifies its files. Its commit stores this as `Commit.manifest`.

        A later export, or another ref, reuses the files of a commit with the same key.
        """
        return self.variant.suffixed(self.entry.manifest.digest)


@dataclass(frozen=True, slots=True)
class ExportedRelease:
    """A release's commit in a channel.

    Attributes:
        new: false if an earlier export made the commit.
        content: the checksum of the files, which is the same in every export.
        withdrawn: the release has left the channel, so a fresh export would lack this commit.
    """

    version: str
    commit: str
    new: bool
    content: str
    withdrawn: bool


def export(
    session: Session, channels: Sequence[str], directory: Path, report: Callable[[str], None]
) -> dict[str, list[ExportedRelease]]:
    """Export channels, and return the commits of each ref, newest first.

    The refs and the summary change last, so readers never see a commit without its objects. What
    an earlier export wrote is verified, and written again if it is missing or damaged.

    Raises:
        OstreeError: the directory holds something else, or is damaged beyond repair.
        TrustError: a file of a release does not match the signed metadata.
    """
    wanted: dict[str, list[_Build]] = {name: [] for name in channels}  # By ref, oldest first.
    for build in _builds(session, channels):
        wanted.setdefault(build.ref, []).insert(0, build)
    with Store.opened(directory) as store:
        before = {ref: store.history(ref) for ref in store.refs()}
        # A ref whose releases have all been withdrawn must go too.
        for ref in before:
            if ref.partition("/")[2] in channels:  # The ref is ARCHITECTURE/CHANNEL.
                wanted.setdefault(ref, [])
        # The root directory of each build whose files are stored already, by the build's key.
        roots = {commit.manifest: commit.root for commits in before.values() for commit in commits}
        after = dict(before)
        for ref, offered in wanted.items():
            earlier = before.get(ref, [])
            _check_same_releases(earlier, offered, directory)
            builds = _exportable(session, offered, earlier, report)
            commits = kept_commits(earlier, [build.version for build in builds])
            kept_versions = {commit.version for commit in commits}
            for build in (build for build in builds if build.version not in kept_versions):
                if build.key not in roots:
                    report(f"writing the files of {build.variant.suffixed(build.version)}")
                    roots[build.key] = _add_tree(store, session, build)
                commits.append(_commit(build, commits, roots[build.key]))
                store.add_metadata(Kind.COMMIT, commits[-1].encode())
                store.publish_objects()
            after[ref] = commits
        _finish(store, session, after, report)
    return {ref: _described(after[ref], before.get(ref, ()), wanted[ref]) for ref in wanted}


def _finish(
    store: Store,
    session: Session,
    histories: Mapping[str, Sequence[Commit]],
    report: Callable[[str], None],
) -> None:
    """Repair the commits' files, move the refs, and remove damaged commits that no ref has."""
    all_commits = [commit for commits in histories.values() for commit in commits]
    _repair(store, session, all_commits, report)
    _publish(store, histories, report)
    live = {commit.checksum() for commit in all_commits}
    if removed := store.remove_broken_commits(live):
        report(f"removed damaged commits that no channel has any longer: {removed}")


def _described(
    commits: Sequence[Commit], earlier: Sequence[Commit], offered: Sequence[_Build]
) -> list[ExportedRelease]:
    return [
        ExportedRelease(
            version=commit.version,
            commit=commit.checksum().hex(),
            new=commit not in earlier,
            content=commit.content_checksum().hex(),
            withdrawn=all(build.version != commit.version for build in offered),
        )
        for commit in reversed(commits)
    ]


def _exportable(
    session: Session,
    offered: Sequence[_Build],
    earlier: Sequence[Commit],
    report: Callable[[str], None],
) -> list[_Build]:
    """Return the builds that have an `earlier` commit, or whose root slot is still published."""
    exported = {commit.manifest for commit in earlier}
    builds = []
    for build in offered:
        slot = build.variant.kind("slot")
        if build.key in exported or not channel_log.is_pruned(session, build.entry, slot):
            builds.append(build)
        else:
            report(f"left out {build.version} of {build.ref}: retention has removed its image")
    return builds


def _builds(session: Session, channels: Sequence[str]) -> Iterator[_Build]:
    """Yield the releases of each channel, newest first, once for each of their architectures."""
    for channel in dict.fromkeys(channels):
        for entry in channel_log.entries(session, channel):
            for name in entry.manifest.architectures:
                yield _Build(entry, entry.manifest.main_variant(architectures.named(name)))


def kept_commits(commits: Sequence[Commit], versions: Sequence[str]) -> list[Commit]:
    """Return the commits of an earlier export that stay. Both arguments are oldest first.

    A ref never points at a withdrawn release, but moves back. A withdrawn release in the middle
    stays, because removing it would change the IDs of all later commits.
    """
    kept_count = 0
    next_version = 0  # The index in `versions` of the release that must come next.
    for count, commit in enumerate(commits, 1):
        if commit.version in versions:
            if commit.version != versions[next_version]:
                break  # an older release has entered the channel, and must come first
            kept_count = count
            next_version += 1
    return list(commits[:kept_count])


def _check_same_releases(
    commits: Sequence[Commit], builds: Sequence[_Build], directory: Path
) -> None:
    digests = {build.version: build.key for build in builds}
    for commit in commits:
        if commit.version in digests and digests[commit.version] != commit.manifest:
            raise OstreeError(
                f"{directory} holds a different release {commit.version}, from another repository",
                "export to an empty directory",
            )


def _repair(
    store: Store, session: Session, commits: Sequence[Commit], report: Callable[[str], None]
) -> None:
    """Write the files of damaged commits again. Raises OstreeError if their release is gone."""
    for commit in commits:
        try:
            store.check(commit.root)
        except OstreeError as error:
            builds = _builds(session, session.channel_names())
            build = next((build for build in builds if build.key == commit.manifest), None)
            if build:
                report(f"repairing the files of {commit.version}: {error.message}")
                _add_tree(store, session, build)
                store.publish_objects()
    for commit in commits:  # A withdrawn release may share its damaged files with a later one.
        try:
            store.check(commit.root)
        except OstreeError as error:
            raise OstreeError(
                f"{error.message}, and the repository no longer has its release {commit.version}",
                error.hint,
            ) from error


def _add_tree(store: Store, session: Session, build: _Build) -> Directory:
    entry = build.entry
    kind = build.variant.kind
    file_list = json.loads(session.read(channel_log.artifact(session, entry, kind("files"))))
    slot = store.scratch / "slot"
    session.fetch(channel_log.artifact(session, entry, kind("slot")), slot)
    return add_slot(store, slot, file_list)


def _commit(build: _Build, earlier: Sequence[Commit], root: Directory) -> Commit:
    entry = build.entry
    return Commit(
        ref=build.ref,
        parent=earlier[-1].checksum() if earlier else b"",
        version=str(entry.version),
        manifest=build.key,
        subject=entry.title,
        body=entry.notes,
        timestamp=int(entry.since.timestamp()),
        root=root,
    )


def _publish(
    store: Store, histories: Mapping[str, Sequence[Commit]], report: Callable[[str], None]
) -> None:
    deltas = {
        static_delta.name(commit): static_delta.ensure(store, parent, commit, report)
        for commits in histories.values()
        for parent, commit in itertools.pairwise(commits)
    }
    heads = {ref: commits[-1] for ref, commits in histories.items() if commits}
    for ref in histories:
        store.set_ref(ref, heads.get(ref))
    if store.write("summary", objects.summary(heads, deltas)):
        (store.directory / "summary.sig").unlink(missing_ok=True)  # it signed the old summary
