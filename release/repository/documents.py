"""Pure functions that build the content of delegated targets metadata.

`Edit` adds the version, expiry and signatures. A channel has two roles: the channel role lists the
newest releases, and the archive role lists the rest. To add or remove a release, `merge_archive`
combines the two roles into one list, and `split_archive` divides the list again.

Each entry of that list is an `Offer`: the target of a release's manifest, with its percentage and
barrier. The other files of a release are in a *release role* of its own.
"""

import copy
import datetime
import json
from collections.abc import Sequence
from dataclasses import dataclass

from securesystemslib.signer import Key
from tuf.api.metadata import DelegatedRole, Delegations, TargetFile, Targets

from release.rules.fields import HISTORY, channel_fields
from release.rules.model import ChannelState
from services.lib.release.flavors import LEAN
from services.lib.release.version import Version, parse_version
from services.lib.trust.layout import (
    MAX_RECENT_RELEASES,
    ROLE_PATHS,
    WITHDRAWN,
    Blob,
    Offer,
    archive_role,
    delta_custom,
    delta_name,
    release_role,
    supplement_role,
    target_path,
    without_labels,
)

_MAX_HISTORY_BYTES = 2000
"""The most that the field `HISTORY`, a channel's record of past rollouts, may add to its role.

A longer one goes into the archive role, which machines rarely download.
"""


@dataclass(frozen=True, slots=True)
class ChannelKeys:
    """The keys and signature threshold of a channel. Its release roles use the same keys."""

    keys: Sequence[Key]
    threshold: int


def file_target(channel: str, version: Version, blob: Blob) -> TargetFile:
    """Return the TUF target entry for a file of a release."""
    path = target_path(channel, version, blob.name)
    return TargetFile(blob.size, {"sha256": blob.sha256}, path)


def delta_target(
    channel: str,
    version: Version,
    old: Version,
    root_hash: str,
    content: tuple[str, int],
    flavor: str = LEAN,
) -> TargetFile:
    """Return the TUF target entry for a delta. `content` is the delta's SHA-256 and size."""
    file = file_target(channel, version, Blob(delta_name(old, flavor), *content))
    file.unrecognized_fields["custom"] = delta_custom(old, root_hash)
    return file


def location(target: TargetFile) -> str:
    """Return the hash-prefixed path of a target file, relative to `targets/`."""
    folder, _, name = target.path.rpartition("/")
    return f"{folder}/{target.hashes['sha256']}.{name}"


def release_targets(channel: str, version: Version, blobs: Sequence[Blob]) -> Targets:
    """Build the content of a release role, which lists the files of one release."""
    files = [file_target(channel, version, blob) for blob in blobs]
    return Targets(targets={file.path: file for file in files})


def with_offer(releases: Targets, channel: str, offer: Offer) -> Targets:
    """Return a copy of a channel's release list with an offer added or replaced."""
    new = copy.deepcopy(releases)
    file = file_target(channel, offer.version, offer.manifest)
    file.unrecognized_fields["custom"] = offer.as_custom()
    new.targets[file.path] = file
    return new


def with_state(releases: Targets, old: ChannelState, new: ChannelState) -> Targets:
    """Return a copy of a channel's release list, changed from one state to another.

    `releases` is the list that encodes `old`. The entry of an offer that has not changed is taken
    over as it is.
    """
    unchanged = set(old.offers)
    changed = Targets(unrecognized_fields=releases.unrecognized_fields | channel_fields(new))
    for offer in new.offers:
        path = target_path(new.name, offer.version, offer.manifest.name)
        if offer in unchanged:
            changed.targets[path] = releases.targets[path]
        else:
            changed.targets[path] = with_offer(Targets(), new.name, offer).targets[path]
    if new.listing.withdrawn:
        changed.unrecognized_fields[WITHDRAWN] = [
            withdrawal.as_fields() for withdrawal in new.listing.withdrawn
        ]
    return changed


def merge_archive(newest: Targets | None, archive: Targets | None) -> Targets:
    """Merge a channel role and its archive role into one list of releases and withdrawals."""
    roles = [role for role in (archive, newest) if role]
    new = Targets()
    for role in roles:
        new.targets |= role.targets
        new.unrecognized_fields |= role.unrecognized_fields
    withdrawn = [
        withdrawal for role in roles for withdrawal in role.unrecognized_fields.get(WITHDRAWN, ())
    ]
    if withdrawn:
        new.unrecognized_fields[WITHDRAWN] = withdrawn
    return new


def split_archive(
    releases: Targets, channel: str, keys: ChannelKeys, supplements: Sequence[str] = ()
) -> tuple[Targets, Targets | None]:
    """Split a release list into the channel role and the archive role.

    The channel role gets the newest `MAX_RECENT_RELEASES` releases, and as many withdrawals. If
    there are no more than that, and the field `HISTORY` is within `_MAX_HISTORY_BYTES`, the archive
    is None. Otherwise the archive gets the older entries, and the whole of `HISTORY`.

    The channel role also delegates to a role for each kind in `supplements`, such as `advisories`.
    """
    # `versions` is newest first, but `withdrawn` has its newest entries at the end.
    versions = sorted((_version(path) for path in releases.targets), reverse=True)
    withdrawn = releases.unrecognized_fields.get(WITHDRAWN, [])
    newest = _part(
        releases, channel, versions[:MAX_RECENT_RELEASES], withdrawn[-MAX_RECENT_RELEASES:], keys
    )
    lists_fit = len(versions) <= MAX_RECENT_RELEASES and len(withdrawn) <= MAX_RECENT_RELEASES
    history_bytes = len(json.dumps(releases.unrecognized_fields.get(HISTORY)))
    fits = lists_fit and history_bytes <= _MAX_HISTORY_BYTES
    others = [] if fits else [archive_role(channel)]
    newest.delegations = delegations(
        channel, versions[:MAX_RECENT_RELEASES], keys, others, supplements
    )
    if fits:
        return newest, None
    newest.unrecognized_fields.pop(HISTORY, None)
    return newest, _part(
        releases, channel, versions[MAX_RECENT_RELEASES:], withdrawn[:-MAX_RECENT_RELEASES], keys
    )


def _part(
    releases: Targets,
    channel: str,
    versions: Sequence[Version],
    withdrawn: Sequence[object],
    keys: ChannelKeys,
) -> Targets:
    """Return a role with only these releases and withdrawals of a channel's list."""
    selected = frozenset(versions)
    part = Targets(
        targets={
            path: file for path, file in releases.targets.items() if _version(path) in selected
        },
        delegations=delegations(channel, versions, keys),
        unrecognized_fields=dict(releases.unrecognized_fields),
    )
    part.unrecognized_fields.pop(WITHDRAWN, None)
    if withdrawn:
        part.unrecognized_fields[WITHDRAWN] = list(withdrawn)
    return part


def _version(path: str) -> Version:
    """Return the version in a target path, which is CHANNEL/VERSION/NAME."""
    return parse_version(path.split("/")[1])


def delegations(
    channel: str,
    versions: Sequence[Version],
    keys: ChannelKeys,
    other_roles: Sequence[str] = (),
    supplements: Sequence[str] = (),
) -> Delegations:
    """Build the delegations to the roles of `versions` and `supplements`, and to other roles.

    A release or a supplement is trusted only for its own folder. The `other_roles`, such as the
    archive, are trusted for all paths of the channel. A client stops at the first delegation that
    matches a path, so the `other_roles` must come last.
    """
    paths = {
        release_role(channel, version): target_path(channel, version, "*") for version in versions
    }
    paths |= {
        supplement_role(channel, kind): target_path(channel, kind, "*") for kind in supplements
    }
    paths |= {name: ROLE_PATHS.format(role=channel) for name in other_roles}
    keyids = [key.keyid for key in keys.keys]
    roles = {
        name: DelegatedRole(name, keyids, keys.threshold, terminating=True, paths=[path])
        for name, path in paths.items()
    }
    return Delegations(
        {key.keyid: without_labels(key) for key in keys.keys} if roles else {}, roles
    )


def expires_in(now: datetime.datetime, days: int) -> datetime.datetime:
    """Return the expiry time of metadata that is signed at `now` and valid for `days`."""
    return now.replace(microsecond=0) + datetime.timedelta(days=days)


def is_aging(expires: datetime.datetime, now: datetime.datetime, days: int) -> bool:
    """Return whether more than a third of a document's lifetime has passed."""
    return expires - now < datetime.timedelta(days=days) * 2 / 3


def needs_renewal(expires: datetime.datetime, now: datetime.datetime, days: int) -> bool:
    """Return whether more than two thirds of a document's lifetime have passed."""
    return expires - now < datetime.timedelta(days=days) / 3
