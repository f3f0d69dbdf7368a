"""Check that the metadata on the server matches the metadata that the client trusts.

A TUF client does not download a role that it has already cached. A session can therefore succeed
from its cache while the server's copy is damaged. This module checks the server's copies.
"""

from collections.abc import Iterator, Mapping, Sequence

from tuf.api.exceptions import BadVersionNumberError, RepositoryError
from tuf.api.metadata import Metadata, MetaFile, Root, Targets

from release.assurance.verify.report import Problem
from release.repository.statements import Fetch
from services.lib.trust import LIMITS, Session, TrustError

_ROLES_BELOW_ROOT = ("timestamp", "snapshot", "targets")


def check_published_metadata(
    session: Session, channels: Sequence[str] | None = None, read: Fetch | None = None
) -> Iterator[Problem]:
    """Yield a problem for each current metadata file that is missing or invalid on the server.

    Args:
        channels: the channels to check. The default is all that the source holds.
        read: downloads the files in place of `Session.unsigned`.
    """
    read = read or session.unsigned
    is_checked = session.source.has_channel if channels is None else channels.__contains__
    snapshot = session.timestamp.snapshot_meta
    named: Mapping[str, MetaFile] = {"snapshot.json": snapshot, **session.snapshot.meta}
    for name, meta in named.items():
        role = name.removesuffix(".json")
        channel = role.partition("-")[0]  # The role of a release is named `CHANNEL-VERSION`.
        if role in _ROLES_BELOW_ROOT or is_checked(channel):
            yield from _check_role(session, read, role, meta)
    for version in range(1, session.root.version + 1):
        yield from _check_root(session, read, version)


def _check_role(session: Session, read: Fetch, name: str, meta: MetaFile) -> Iterator[Problem]:
    path = f"metadata/{meta.version}.{name}.json"
    try:
        data = read(path, LIMITS.targets_max_length)
        if data is None:
            yield Problem(path, "is missing")
            return
        meta.verify_length_and_hashes(data)
        if meta.hashes is None:
            _check_unhashed_role(session, name, Metadata[Targets].from_bytes(data), meta)
    except TrustError as error:
        yield Problem(path, error.message)
    except RepositoryError:
        yield Problem(path, "does not match the signed metadata")


def _check_unhashed_role(
    session: Session, name: str, document: Metadata[Targets], meta: MetaFile
) -> None:
    """Check a role whose snapshot entry has only a version, by comparing it to the trusted role.

    The role of a withdrawn release is no longer trusted, so it only has to exist with the right
    version.
    """
    trusted = session.role(name)
    if document.signed.version != meta.version or trusted not in (None, document.signed):
        raise BadVersionNumberError(f"{name} differs from the trusted metadata")


def _check_root(session: Session, read: Fetch, version: int) -> Iterator[Problem]:
    """Check one version of the root. Clients need every version to reach the newest root."""
    path = _root(version)
    try:
        data = read(path, LIMITS.root_max_length)
        if data is None:
            if not _may_be_unpublished(session, version):
                yield Problem(path, "is missing: clients that start from an older root need it")
            return
        root = Metadata[Root].from_bytes(data)
        root.signed.verify_delegate("root", root.signed_bytes, root.signatures)
        if version == session.root.version and root.signed != session.root:
            yield Problem(path, "differs from the trusted root")
    except TrustError as error:
        yield Problem(path, error.message)
    except (RepositoryError, ValueError) as error:
        yield Problem(path, f"is not valid root metadata: {error}")


def _may_be_unpublished(session: Session, version: int) -> bool:
    """Return whether a root that the client has pinned may still be unpublished.

    A client can be given a renewed root before the repository publishes it. This is allowed if no
    later root is published, and the last published root has the same timestamp, snapshot and
    targets keys as the trusted root.
    """
    later = range(version + 1, session.root.version + 1)
    if any(session.unsigned(_root(other), LIMITS.root_max_length) is not None for other in later):
        return False
    for earlier in range(version - 1, 0, -1):
        data = session.unsigned(_root(earlier), LIMITS.root_max_length)
        if data is not None:
            roles = Metadata[Root].from_bytes(data).signed.roles
            return all(roles[name] == session.root.roles[name] for name in _ROLES_BELOW_ROOT)
    return False


def _root(version: int) -> str:
    return f"metadata/{version}.root.json"
