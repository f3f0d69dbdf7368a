"""Get a lost or outdated repository back, in a way that its machines accept.

`take_copy` first brings the files back from a copy. What follows depends on that copy:

- The *served* copy, which machines read, has all that they have seen. `resume_from_served` simply
  allows publishing again.
- A backup may be older than what machines have seen. Each release has a TUF role in each of its
  channels, such as `stable-401.0.0`, so the backup may lack roles. TUF clients refuse a snapshot
  that drops a role, and forget their old snapshot only when its key is replaced (TUF specification,
  section 5.3.11). So `move_past_lost_state` requires new snapshot and timestamp keys, and skips
  ahead in the metadata's version numbers. By default it pauses every release, because withdrawals
  that were made after the backup may be lost.

For example, the backup is from Monday. On Tuesday, this host published 402.0.0 and withdrew
401.0.0. A restore from the backup repeats the withdrawal, which the host remembers. It also records
402.0.0 as withdrawn, because its files are lost.
"""

import datetime
import tempfile
from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from pathlib import Path

from tuf.api.metadata import Targets

from release.errors import RefusedError, RepositoryError
from release.repository import settings
from release.repository.bucket import contents
from release.repository.bucket.contents import Progress
from release.repository.copying import (
    PACKAGE_ARCHIVE,
    TIMESTAMP_PATH,
    copy_repository,
    require_successor,
)
from release.repository.edit import Edit
from release.repository.garbage import live_files
from release.repository.integrity import is_intact, named_digest
from release.repository.last_seen import COPY, RESTORING, LastSeen, later_states
from release.repository.repository import Repository
from release.repository.salvage import SalvagedStore
from release.repository.shell_directory import ShellDirectory
from release.repository.state import is_root, published_roots
from release.repository.statements import INDEX, is_statement_path
from release.rules.decide import ApprovedChange
from release.rules.requests import (
    MISSING_FROM_BACKUP,
    PauseChannels,
    RenewChannels,
    WithdrawRelease,
)
from release.rules.version_lists import named_versions
from services.lib.release.version import parse_version
from services.lib.trust.layout import CHANNELS, release_role

Log = Callable[[str], None]

_ONLINE = ("snapshot", "timestamp")
_UNLISTED = (PACKAGE_ARCHIVE, "sources/", "qualifications/", "reproductions/", settings.FILE)
"""The parts of a repository that no TUF metadata lists."""
_VERSIONS_SKIPPED = 1_000_000
"""After a restore, versions start at this multiple of the root's version: 3000000 under root 3."""


def take_copy(
    repository: Repository,
    origin: ShellDirectory,
    copies: Sequence[ShellDirectory],
    progress: Progress,
    log: Log,
    *,
    is_served: bool,
) -> list[str]:
    """Restore the repository's directory from the copy `origin`.

    If the copy is newer, the directory is brought up to the copy's state. Otherwise the directory
    keeps its own state, and takes only the files that it has lost. If a metadata file is damaged on
    either side, a `SalvagedStore` looks for a good one in the further `copies`, and collects the
    good files in its `replacements`.

    `is_served` means that machines read `origin`. That matters if the directory keeps its own
    state, which machines will get next. The directory must then have had the snapshot of `origin`
    at some time. If it never had, someone else has published there, and the restore is refused.

    Returns:
        the paths of the signed test results and rebuilder statements that the caller must add to
        their folder's index again: those that only one side had, and those whose index is damaged.

    Raises:
        RepositoryError: the copy is damaged or not ours, or the copy and the directory each have
            changes that the other lacks.
    """
    store = repository.store
    here = ShellDirectory(str(repository.store.directory.resolve()))
    if store.is_bucket:
        raise RepositoryError(
            "a copy can be restored only into a directory", "then move that to the bucket"
        )
    store.directory.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=store.directory.parent, prefix=".restore-") as scratch:
        if origin.host:
            origin.download(Path(scratch), progress)
        roots = [root.signed for root in repository.keys.complete_roots()]
        their_store = SalvagedStore(Path(scratch if origin.host else origin.path), [here, *copies])
        if (their_state := their_store.load(roots)) is None:
            raise RepositoryError(f"no repository in {origin}", "check the path")
        our_store = SalvagedStore(store.directory, copies)
        our_state = our_store.load(roots)
        own_retention = settings.load(store).keep_releases
        names = their_store.all_sizes().keys()
        # These are the files that only the copy has, or only the directory.
        on_one_side = names ^ store.all_sizes().keys() if store.directory.is_dir() else ()
        if (
            our_state is None
            or our_state.timestamp.signed.version < their_state.timestamp.signed.version
        ):
            copy_repository(
                their_store, their_state, here, whole=True, merge=True, progress=progress
            )
            replacements = their_store.replacements
        else:
            require_successor(
                our_store, our_state, origin, [TIMESTAMP_PATH], require_ancestry=is_served
            )
            replacements = our_store.replacements
        for name, data in replacements.items():
            store.replace(store.metadata / name, data)
        _repair(repository, their_store.directory, names)
    _set_retention(repository, own_retention, log)
    statements = filter(is_statement_path, {*names, *on_one_side})
    return sorted(
        name
        for name in statements
        if name in on_one_side or not _has_intact_index(store.directory, name)
    )


def _has_intact_index(directory: Path, statement: str) -> bool:
    return is_intact(directory, str(Path(statement).with_name(INDEX)))


def lost_packages(repository: Repository, names: Iterable[str]) -> list[str]:
    """Return the archived packages among `names` that are missing or damaged in the repository."""
    packages = (
        path for path in names if path.startswith(PACKAGE_ARCHIVE) and named_digest(Path(path))
    )
    return sorted(name for name in packages if not is_intact(repository.store.directory, name))


def damaged_files(repository: Repository) -> list[str]:
    """Return the files of a directory that machines need, and that are missing or damaged."""
    if repository.store.is_bucket:
        return []
    return sorted(
        name for name in _needed(repository) if not is_intact(repository.store.directory, name)
    )


def _needed(repository: Repository) -> set[str]:
    """Return the paths of all roots, and of all files that clients can reach from the timestamp."""
    state = repository.state()
    roots = (f"metadata/{n + 1}.root.json" for n in range(published_roots(repository.store)))
    return {*roots, *(live_files(state) if state else ())}


def _repair(repository: Repository, copy: Path, names: Iterable[str]) -> None:
    """Replace the missing or damaged files among `names` with the good ones of a copy."""
    store = repository.store
    with store.transaction():
        needed = _needed(repository)
        for name in names:
            is_wanted = (
                name in needed
                or name.startswith(_UNLISTED)
                or is_root(name.removeprefix("metadata/"))
            )
            if not is_wanted or is_intact(store.directory, name):
                continue
            path = store.directory / name
            # A test result that we lack is taken even if it is damaged. It may have been a
            # failure, and must go on blocking its release.
            if is_intact(copy, name) or (is_statement_path(name) and not path.exists()):
                store.make_directory(path.parent)
                contents.download(copy / name, path, None)
                store.set_permissions(path)


def _set_retention(repository: Repository, keep: int | None, log: Log) -> None:
    """Set the number of releases that keep their images to `keep`, or to all if that is None.

    A restore also brings the copy's setting, which may be outdated. If the copy says 3 and the
    owner has since chosen 10, the images of seven releases would be deleted. So the caller passes
    the value that should apply, and the user is told how to get the copy's value.
    """
    restored = settings.load(repository.store).keep_releases
    if restored != keep:
        settings.change(repository.store, lambda old: replace(old, keep_releases=keep))
        log(
            "note: the copy's retention is not restored; if you still want it, run "
            f"`repository configure --keep-releases {restored or 'all'}`"
        )


def resume_from_served(repository: Repository, now: datetime.datetime) -> None:
    """Allow publishing after `take_copy` of the copy that machines read.

    This host or a git tag may know of a later state, which never reached that copy. Its version
    numbers are then skipped, its withdrawals are repeated, and the user gets a warning.
    """
    store = repository.store
    with store.transaction() as transaction:
        state = repository.state()
        if state and (later := later_states(store, state, repository.publisher.seen_states())):
            edit = Edit(store, repository.keys, transaction, now)
            _skip_lost_changes(repository, edit, now)
            edit.notes.append(
                f"warning: {later[0].witness} knows of later changes, which are lost; "
                "if any machine can have seen them, run `repository restore` again without --served"
            )
            repository.publish(edit)
    _resume(repository)


def _resume(repository: Repository) -> None:
    """Allow publishing, by removing the files that mark a copy and an unfinished restore."""
    for name in (COPY, RESTORING):
        (repository.store.directory / name).unlink(missing_ok=True)


def move_past_lost_state(
    repository: Repository, now: datetime.datetime, log: Log, *, pause: bool
) -> ApprovedChange:
    """After a restore from a backup, publish a state that machines accept whatever they have seen.

    Withdrawals that this host remembers are repeated. Other hosts may have withdrawn more releases,
    which the backup would offer again. So with `pause`, every release is set to 0 %.

    Raises:
        RefusedError: the snapshot and timestamp keys must be replaced first.
    """
    store = repository.store
    _require_new_online_keys(repository)
    _set_retention(repository, None, log)  # Keep all images: the setting may be outdated too.
    with store.transaction() as transaction:
        edit = Edit(store, repository.keys, transaction, now)
        _skip_lost_changes(repository, edit, now)
        _assume_promotions(edit)
        names = tuple(name for name, channel in edit.published.channels.items() if channel.offers)
        approved = repository.change(
            edit, PauseChannels(names) if pause else RenewChannels(names), now
        )
        repository.publish(edit)
    _resume(repository)
    return approved


def _assume_promotions(edit: Edit) -> None:
    """Make new machines follow the safest channel, if their release may have been promoted to it.

    The safest channel is the last of alpha, beta and stable that has had a release. A new machine
    follows the safest of those channels that have a role for the release that it runs.

    For example, the backup has 400.0.0 in stable and 401.0.0 in beta. 401.0.0 may have reached
    stable since, and users may have downloaded its images from there. Without a role
    `stable-401.0.0`, their machines would follow beta, so this function adds that role. The role is
    empty, and so offers nothing.
    """
    channels = edit.published.channels
    used = [channels[name] for name in CHANNELS if name in channels and channels[name].versions]
    if not used:
        return
    *earlier, safest = used
    current = safest.listing.current
    uncertain = {
        version
        for channel in earlier
        for version in channel.versions
        if current is None or version > current.version
        if release_role(safest.name, version) not in edit.state.roles
    }
    for version in uncertain:
        edit.set(release_role(safest.name, version), Targets())
    if uncertain:
        edit.notes.append(
            f"note: {named_versions(uncertain)} may have been promoted since the backup, so new "
            f"machines from those images follow {safest.name} unless they set GROUP"
        )


def _require_new_online_keys(repository: Repository) -> None:
    """Raise RefusedError until the snapshot and timestamp keys are new to all machines.

    Machines may have seen any root that existed when the restore began, even one that the backup
    lacks. So the first call writes the number of roots into the file `RESTORING`, say 2, and
    refuses. The user rotates the keys, which makes root 3. The next call passes if none of the
    snapshot and timestamp keys of root 3 is in root 1 or 2.
    """
    store = repository.store
    roots = [root.signed for root in repository.keys.complete_roots()]
    marker = store.directory / RESTORING
    if not marker.is_file():
        store.replace(marker, str(len(roots)).encode())
    seen = roots[: max(int(marker.read_bytes()), published_roots(store))]
    old = {key for root in seen for role in _ONLINE for key in root.roles[role].keyids}
    if any(key in old for role in _ONLINE for key in roots[-1].roles[role].keyids):
        names = {entry.name for role in _ONLINE for entry in repository.keys.keyring.keys_for(role)}
        raise RefusedError(
            f"machines may have seen a later state than that in {store.directory}, and "
            "would refuse it",
            "if the copy that they read still exists, pass it as --served; otherwise replace the "
            "online key, sign with the root keys, commit, and run this command again",
            command="./strake keys rotate "
            + " ".join(f"--replace {name}" for name in sorted(names)),
        )


def _skip_lost_changes(repository: Repository, edit: Edit, now: datetime.datetime) -> None:
    """Number the metadata past the lost states, and repeat what is known to have been in them.

    A `LastSeen` is the evidence of such a state, from this host's memory or from a git tag. It has
    the versions that each channel `carried`, and the reasons of those that were `withdrawn`.
    """
    seen_states = later_states(repository.store, edit.state, repository.publisher.seen_states())
    known = max([edit.state.timestamp.signed.version, *(seen.version for seen in seen_states)])
    # Caches keep numbered files forever. Each restore has a new root, and so its own numbers.
    edit.skip_versions(max(known + 1, edit.root.version * _VERSIONS_SKIPPED))
    for seen in seen_states:
        _record_lost_releases(repository, edit, seen, now)
        _repeat_withdrawals(repository, edit, seen, now)


def _repeat_withdrawals(
    repository: Repository, edit: Edit, seen: LastSeen, now: datetime.datetime
) -> None:
    for name, channel in edit.published.channels.items():
        for offer in channel.offers:
            if why := seen.withdrawn.get(name, {}).get(str(offer.version)):
                request = WithdrawRelease(offer.version, why, (name,), allow_stranding=True)
                repository.change(edit, request, now)


def _record_lost_releases(
    repository: Repository, edit: Edit, seen: LastSeen, now: datetime.datetime
) -> None:
    """Record each release that a channel had according to `seen`, but lacks in the backup.

    Machines may run such a release, and a new machine finds its channel by the name of the
    release's role. So the release gets an empty role. If another channel still has the release, and
    it is not known to be withdrawn, only a promotion is lost, and the user is told to repeat that.
    Otherwise the release is recorded as withdrawn.
    """
    channels = edit.published.channels
    still_offered = {offer.version for channel in channels.values() for offer in channel.offers}
    for name in sorted(seen.carried.keys() & channels.keys()):
        for version in map(parse_version, seen.carried[name]):
            if release_role(name, version) in edit.state.roles:
                continue
            edit.set(release_role(name, version), Targets())
            why = seen.withdrawn.get(name, {}).get(str(version))
            if version in still_offered and not why:
                edit.notes.append(
                    f"warning: the promotion of {version} to {name} is lost; repeat it"
                )
                continue
            edit.notes.append(f"warning: {version} is lost, and counts as withdrawn from {name}")
            request = WithdrawRelease(
                version, why or MISSING_FROM_BACKUP, (name,), allow_stranding=True, is_lost=True
            )
            repository.change(edit, request, now)
