"""Verify deltas by applying them and checking that they produce the target release."""

from collections.abc import Callable, Collection, Iterator
from pathlib import Path

from release.errors import ReleaseError
from release.repository import Payload
from services.lib.errors import StrakeError
from services.lib.release.version import Version
from services.lib.trust import Delta, NotFoundError, Offer, Session, Target
from services.lib.trust.layout import target_path

ApplyDelta = Callable[[Payload, Payload, Path], str | None]
"""Applies a delta between two releases, and returns the root hash of the old slot.

It returns None if machines that run the old release cannot apply deltas. It raises StrakeError if
the result is not the new release.
"""


def check_deltas(
    session: Session,
    directory: Path | None,
    scratch: Path,
    apply: ApplyDelta,
    channel: str,
    version: Version,
    absent: Collection[Version] = (),
    only: Collection[Delta] | None = None,
) -> Iterator[tuple[str, str]]:
    """Apply each delta to a release. Yield the file name and error message of each bad delta.

    A delta is skipped if its source release is no longer in the channel, or is `absent`.

    Args:
        directory: the repository directory if it is local. If None, files are downloaded to
            `scratch`.
        absent: the releases that an export, a partial copy of a repository, has left out.
        only: the deltas to apply, if an export has left out the others.
    """
    offers = session.channel(channel)
    deltas = session.differences(channel, version) if only is None else only
    for delta in deltas:
        old_offer = offers.offer(delta.version)
        old = old_offer.of_variant(delta.variant) if old_offer else None
        new_offer = offers.offer(version)
        new = new_offer.of_variant(delta.variant) if new_offer else None
        if old is None or new is None or delta.version in absent:
            continue
        try:
            root_hash = apply(
                _payload(session, directory, scratch, channel, old),
                _payload(session, directory, scratch, channel, new),
                _copy(session, scratch, delta.target),
            )
            _check_root_hash(delta, root_hash)
        except StrakeError as error:
            yield delta.target.path.rpartition("/")[2], error.message


def _check_root_hash(delta: Delta, root_hash: str | None) -> None:
    if root_hash is None:
        raise ReleaseError(f"machines that run {delta.version} cannot apply deltas")
    if root_hash != delta.root_hash:
        raise ReleaseError(
            f"the metadata has a different root hash for the slot of {delta.version}"
        )


def _payload(
    session: Session, directory: Path | None, scratch: Path, channel: str, offer: Offer
) -> Payload:
    paths = []
    for blob in (offer.slot, offer.uki):
        path = target_path(channel, offer.version, blob.name)
        target = session.find(path)
        if target is None:
            raise NotFoundError(f"{path} is not listed in the trusted metadata")
        paths.append(_local(session, directory, scratch, target))
    slot, uki = paths
    return Payload(offer.version, slot, uki)


def _copy(session: Session, scratch: Path, target: Target) -> Path:
    """Fetch a target into `scratch`, because applying a delta may create files next to it."""
    path = scratch / target.sha256
    session.fetch(target, path)
    return path


def _local(session: Session, directory: Path | None, scratch: Path, target: Target) -> Path:
    if directory is not None:
        return directory / "targets" / target.location
    return _copy(session, scratch, target)
