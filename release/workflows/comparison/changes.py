"""Write a channel's notes: every change since the release that its machines had before.

For example, stable offers 400.0.0 to all machines and 403.0.0 to a tenth of them, and has withdrawn
404.0.0. Its notes about 406.0.0 start at 400.0.0, whichever releases alpha has had in between.

The `Guard` reads published releases and the git checkout. `Contents` has a release's commit, its
packages for each part (image, extension or toolbox), and its vulnerabilities for each flavor.
"""

from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace

from release.contents import notes, written_notes
from release.contents.notes import SourceChanges
from release.repository import DamagedError, State
from release.repository.channel_notes import ChannelNotes
from release.rules.decide import ApprovedChange
from release.rules.losses import AcceptedLoss, accepted_losses
from release.workflows.comparison.guard import Guard, replaced
from release.workflows.hotfix import contents
from release.workflows.hotfix.contents import Contents
from services.lib.errors import StrakeError
from services.lib.release.debian_changelog import fixed_cves
from services.lib.release.version import Version, parse_version
from tools.brand import Brand
from tools.debian import lock


def channel_notes(
    guard: Guard, brand: Brand, new: Contents, state: State, change: ApprovedChange
) -> ChannelNotes:
    """Describe `new` for the channel that `change` adds it to.

    `state` is the repository before the change. The section "Taken back on purpose" lists the
    accepted losses of all releases since the previous one. An accepted loss is a regression, such
    as an older podman, that the channel has let through with a published reason.
    """
    (name,) = change.channels
    old = _previous(guard, state, name, new.version)
    source, gaps = _source_changes(guard, brand, old, new)
    if old is None:
        return ChannelNotes(str(new.version), "", source.text)
    taken_back = (
        _describe_loss(loss)
        for loss in accepted_losses(change.state.channel(name))
        if old.version < loss.version <= new.version
    )
    sections = (
        ("Taken back on purpose", tuple(dict.fromkeys(taken_back))),
        ("Fixed vulnerabilities", tuple(_fixed_vulnerabilities(old, new))),
        *source.with_packages(_package_changes(old, new)).sections(),
        ("Not compared", gaps),
    )
    listed = tuple((title, lines) for title, lines in sections if lines)
    return ChannelNotes(str(new.version), str(old.version), source.text, listed)


def corrected_notes(
    guard: Guard, brand: Brand, state: State, name: str, recorded: ChannelNotes
) -> ChannelNotes:
    """Return a channel's published notes with the text that the checkout has for them now.

    They stay as they are if no commit since the release has edited the vendor's written notes, or
    if the checkout lacks the history, or may be out of date.
    """
    checkout = guard.checkout
    version = parse_version(recorded.version)
    since = parse_version(recorded.since) if recorded.since else None
    try:
        start = _commit_of(guard, state, name, since) if since else ""
        end = _commit_of(guard, state, name, version)
        needed = {end, start} if since else {end}
        has_history = all(commit and checkout.find(commit) for commit in needed)
        if not (has_history and _were_notes_edited_after(guard, end)):
            return recorded
        written_notes.require_publishable(brand.directory)
        text = notes.written_text(checkout.built, brand, start, end, (since, version))
        if text == recorded.text:
            return recorded
        # `why_not_current` rejects every hotfix branch, but such a branch may correct notes.
        why = "" if checkout.hotfix_channel() else checkout.why_not_current()
        if why:
            guard.log(f"the notes of {version} stay as they are, because this checkout {why}")
            return recorded
        guard.log(f"the notes of {version} in {name} are corrected")
    except StrakeError as error:
        # A rollout, which may be an urgent pause, does not fail because of its notes.
        guard.log(f"the notes of {version} stay as they are: {error.message}")
        return recorded
    return replace(recorded, text=text)


def _were_notes_edited_after(guard: Guard, commit: str) -> bool:
    later_commits = guard.checkout.built.changes(f"{commit}..HEAD")
    changed_paths = (path for later in later_commits for path in later.paths)
    return any(f"/{written_notes.DIRECTORY}/" in path for path in changed_paths)


def _commit_of(guard: Guard, state: State, name: str, version: Version) -> str:
    channel = state.channel(name)
    if channel and (offer := channel.offer(version)):
        return guard.published(state, name, offer).commit
    withdrawn = contents.of_withdrawn(guard.store, state, name, version)
    return withdrawn.commit if withdrawn else guard.tagged_commit(version)


def _previous(guard: Guard, state: State, name: str, version: Version) -> Contents | None:
    """Return the release at which the notes start, or None if `version` has no predecessor.

    Only releases below `version` are considered. The notes start at the newest one that the channel
    offers to all machines. Without such a release, they start at the oldest one that the channel
    offers. If it offers none, they start at the oldest one that it has withdrawn.

    If the files of the chosen release are damaged or gone, the result has no packages. It has only
    the commit that the release's git tag names.
    """
    channel = state.channel(name)
    if channel is None:
        return None
    if offers := list(replaced(channel, version)):
        start = offers[-1]  # `replaced` yields the newest first, and stops at an offer to all.
        with suppress(DamagedError):
            return guard.published(state, name, start)
        return Contents(start.version, guard.tagged_commit(start.version))
    if withdrawn := [gone.version for gone in channel.withdrawn if gone.version < version]:
        oldest = min(withdrawn)
        release = contents.of_withdrawn(guard.store, state, name, oldest)
        return release or Contents(oldest, guard.tagged_commit(oldest))
    return None


def _source_changes(
    guard: Guard, brand: Brand, old: Contents | None, new: Contents
) -> tuple[SourceChanges, tuple[str, ...]]:
    """Return the changes in git, and a remark for the notes if the history is not available."""
    checkout = guard.checkout
    versions = (old.version if old else None, new.version)
    commits = [release.commit for release in (old, new) if release]
    with suppress(StrakeError):
        if all(commit and checkout.find(commit, fetch=guard.fetch) for commit in commits):
            start = old.commit if old else ""
            return notes.source_changes(checkout.built, brand, start, new.commit, versions), ()
    # A commit is missing or cannot be read. Try to get at least the notes that the vendor has
    # written, which need only the new commit.
    text = ""
    if new.commit:
        with suppress(StrakeError):
            text = notes.written_text(checkout.built, brand, "", new.commit, versions)
    return SourceChanges(text, is_known=False), ("The history of the sources was not available.",)


def _package_changes(old: Contents, new: Contents) -> Iterator[lock.Change]:
    """Yield the changes in each image, extension and toolbox that both releases have."""
    for part in sorted(old.packages.keys() & new.packages.keys()):
        before = old.packages[part]
        after = new.packages[part]
        for name in sorted(before.keys() | after.keys()):
            was, now = (side[name]["version"] if name in side else "" for side in (before, after))
            if was != now:
                yield lock.Change(name, was, now)


def _fixed_vulnerabilities(old: Contents, new: Contents) -> Iterator[str]:
    """Yield a line such as "openssl: CVE-2026-1, CVE-2026-2" for each package with fixes.

    A vulnerability is fixed if Debian's changelog names it between the package's two versions. It
    is also fixed if the advisories list it for `old`, and show that `new` does not have it.
    """
    fixed: dict[str, set[str]] = {}
    for part in old.packages.keys() & new.packages.keys():
        before = old.packages[part]
        after = new.packages[part]
        for name in before.keys() & after.keys():
            with suppress(ValueError, KeyError):  # Only an image's Debian packages have changelogs.
                source = after[name]["source"]
                fixed.setdefault(source, set()).update(fixed_cves(before[name], after[name]))
    for flavor in old.assessments.keys() & new.assessments.keys():
        old_assessment = old.assessments[flavor]
        new_assessment = new.assessments[flavor]
        for name, findings in old_assessment.by_id.items():
            if new_assessment.is_free_of(name, old_assessment.as_of):
                fixed.setdefault(findings[0].package, set()).add(name)
    for package, names in sorted(fixed.items()):
        if names:
            yield f"{package}: {', '.join(sorted(names))}"


def _describe_loss(loss: AcceptedLoss) -> str:
    """Return a line such as "podman 5.4.3 -> 5.4.2: REASON" or "commit 0123456789ab: REASON"."""
    kind, _, subject = loss.name.partition(":")
    what = f"{subject} {loss.before} -> {loss.after}" if loss.before else f"{kind} {subject}"
    return f"{what}: {loss.reason}"
