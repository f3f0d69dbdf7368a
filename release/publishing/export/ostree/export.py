"""Bring an OSTree repository up to date with the channels of a release repository."""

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
        """What identifies its files. Any exporter reuses the files of a commit with this key."""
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
    wanted: dict[str, list[_Build]] = {name: [] for name in channels}
    for build in _builds(session, channels):
        wanted.setdefault(build.ref, []).insert(0, build)
    with Store.opened(directory) as store:
        before = {ref: store.history(ref) for ref in store.refs()}
        # A ref whose releases have all been withdrawn must go too.
        wanted |= {r: [] for r in before if r not in wanted and r.partition("/")[2] in channels}
        roots = {each.manifest: each.root for commits in before.values() for each in commits}
        after = dict(before)
        for ref, offered in wanted.items():
            _check_same_releases(before.get(ref, []), offered, directory)
            exported = {each.manifest for each in before.get(ref, [])}
            builds = []
            for build in offered:
                slot = build.variant.kind("slot")
                if build.key in exported or not channel_log.is_pruned(session, build.entry, slot):
                    builds.append(build)
                else:
                    report(f"left out {build.version} of {ref}: retention has removed its image")
            commits = kept_commits(before.get(ref, []), [each.version for each in builds])
            done = {commit.version for commit in commits}
            for build in (each for each in builds if each.version not in done):
                if build.key not in roots:
                    report(f"writing the files of {build.variant.suffixed(build.version)}")
                    roots[build.key] = _add_tree(store, session, build)
                commits.append(_commit(build, commits, roots[build.key]))
                store.add_metadata(Kind.COMMIT, commits[-1].encode())
                store.publish_objects()
            after[ref] = commits
        _repair(store, session, [each for commits in after.values() for each in commits], report)
        _publish(store, after, report)
        live = {each.checksum() for commits in after.values() for each in commits}
        if removed := store.remove_broken_commits(live):
            report(f"removed damaged commits that no channel has any longer: {removed}")
    return {
        name: [
            ExportedRelease(
                each.version,
                each.checksum().hex(),
                each not in before.get(name, ()),
                each.content_checksum().hex(),
                all(build.version != each.version for build in wanted[name]),
            )
            for each in reversed(after[name])
        ]
        for name in wanted
    }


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
    kept = offered = 0
    for count, commit in enumerate(commits, 1):
        if commit.version in versions:
            if commit.version != versions[offered]:
                break  # an older release has entered the channel, and must come first
            kept = count
            offered = offered + 1
    return list(commits[:kept])


def _check_same_releases(
    commits: Sequence[Commit], builds: Sequence[_Build], directory: Path
) -> None:
    digests = {build.version: build.key for build in builds}
    for commit in commits:
        if digests.get(commit.version, commit.manifest) != commit.manifest:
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
            if build := next((each for each in builds if each.key == commit.manifest), None):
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
