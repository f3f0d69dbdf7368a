"""Load a repository's published metadata for editing. Signatures are verified, expiry is not.

Targets delegates to each channel's role. That role lists the newest releases, and delegates to a
role for each of them, such as `alpha-401.0.0`. Older releases are listed in the same way by the
channel's *archive* role.
"""

import datetime
import re
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, field, replace
from typing import TypeVar

from tuf.api.exceptions import RepositoryError as TufError
from tuf.api.metadata import Metadata, MetaFile, Root, Snapshot, Targets, Timestamp
from tuf.api.serialization.json import JSONSerializer

from release.repository.errors import DamagedError, DamagedMetadataError
from release.repository.store import Store
from release.repository.transaction import TIMESTAMP
from release.rules.fields import read_channel, read_outages
from release.rules.model import PublishedState
from release.signing.keys.ceremony import Document
from services.lib.trust.layout import (
    SUPPLEMENTS,
    Channel,
    archive_role,
    delegated_channels,
    parse_channel,
    supplement_role,
)

_SERIALIZER = JSONSerializer(compact=True)
_ROOT = re.compile(r"([1-9]\d*)\.root\.json")
_Kind = TypeVar("_Kind", Root, Timestamp, Snapshot, Targets)


@dataclass(slots=True)
class State:
    """The top-level metadata, and all delegated roles by name."""

    timestamp: Metadata[Timestamp]
    snapshot: Metadata[Snapshot]
    targets: Metadata[Targets]
    roles: dict[str, Metadata[Targets]] = field(default_factory=dict)
    _parsed: dict[str, tuple[list[Targets], Channel]] = field(default_factory=dict, compare=False)
    """A cache for `channel`: by name, the roles that were parsed, and the result."""

    def channel_names(self) -> tuple[str, ...]:
        """Return all channels, including those without metadata. The built-in ones come first."""
        return delegated_channels(self.targets.signed)

    def channel(self, name: str) -> Channel | None:
        """Return the releases of a channel, or None if the channel has no metadata yet."""
        channel_roles = self.channel_roles(name)
        if not channel_roles:
            return None
        lists = [role for role in (name, archive_role(name)) if role in channel_roles]
        expires = min(self.roles[role].signed.expires for role in channel_roles)
        documents = [self.roles[role].signed for role in lists]
        if name not in self._parsed or self._parsed[name][0] != documents:
            self._parsed[name] = documents, parse_channel(name, documents, expires)
        return replace(self._parsed[name][1], expires=expires)

    def for_rules(self, now: datetime.datetime) -> PublishedState:
        """Return the channels with their rules. Raises MetadataError."""
        roles = {name: role.signed for name, role in self.roles.items()}
        channels = {
            name: read_channel(self.channel(name) or Channel(name, now), roles.get)
            for name in self.channel_names()
        }
        return PublishedState(
            channels, read_outages(self.snapshot.signed, self.timestamp.signed, now)
        )

    def supplements(self, channel: str) -> tuple[str, ...]:
        """Return the kinds of supplements that a channel delegates to."""
        names = self.channel_roles(channel)
        return tuple(kind for kind in SUPPLEMENTS if supplement_role(channel, kind) in names)

    def channel_roles(self, channel: str) -> tuple[str, ...]:
        """Return the roles that a channel's keys sign: its own, and all that it delegates to."""
        if channel not in self.roles:
            return ()
        found = {channel: None}  # The keys serve as an ordered set.
        # The archive counts even if the channel does not delegate to it, because publishing with
        # the tools of release 351 or older drops that delegation.
        lists = [name for name in (channel, archive_role(channel)) if name in self.roles]
        for name in lists:
            found |= dict.fromkeys([name, *delegates(self.roles[name].signed)])
        return tuple(name for name in found if name in self.roles)


def encode(document: Document) -> bytes:
    """Serialize metadata as compact JSON for publishing."""
    return document.to_bytes(_SERIALIZER)


def meta_of(document: Document) -> MetaFile:
    """Return the entry (version, length, hash) for a document in a snapshot or timestamp."""
    return MetaFile.from_data(document.signed.version, encode(document), ["sha256"])


def published_roots(store: Store) -> int:
    """Return the version of the newest root in the repository, or 0 if there is none."""
    if not store.metadata.is_dir():
        return 0
    found = [_ROOT.fullmatch(path.name) for path in store.metadata.iterdir()]
    return max((int(match[1]) for match in found if match), default=0)


def is_root(name: str) -> bool:
    """Return whether a file name has the format `<version>.root.json`."""
    return _ROOT.fullmatch(name) is not None


def later_roots(store: Store, root: Root) -> list[Metadata[Root]]:
    """Return the repository's roots after `root`, as far as each is signed by the one before."""
    found = []
    while True:
        name = f"{root.version + 1}.root.json"
        data = store.read(name)
        if not data:
            break
        try:
            following = _parse(data, Root, name)
            for signer in (root, following.signed):
                signer.verify_delegate("root", following.signed_bytes, following.signatures)
        except TufError, DamagedError:
            break
        if following.signed.version != root.version + 1:
            break
        found.append(following)
        root = following.signed
    return found


def load_state(store: Store, roots: Sequence[Root]) -> State | None:
    """Load and verify the published metadata. Return None if nothing has been published yet.

    Verification ensures that we never re-sign content that someone else wrote. `roots` are those of
    the key directory, oldest first. Later roots in the repository are trusted too, if each is
    signed by the one before.

    If root 3 is the newest in the repository, the timestamp, the snapshot and the targets must be
    valid under root 2, root 3 or a later one. Root 2 is accepted because a publisher may have
    crashed after writing root 3, and before publishing the other metadata.

    Raises:
        DamagedError: a document is missing, malformed, or not signed with our keys.
    """
    roots = [*roots, *(root.signed for root in later_roots(store, roots[-1]))] if roots else []
    data = store.read(TIMESTAMP)
    if data is None:
        return None
    # Root N is at index N - 1, so this starts at the root before the newest published one.
    trusted_roots = roots[max(0, published_roots(store) - 2) :]
    if not any(_accepts(root, data) for root in trusted_roots):
        raise DamagedError(
            f"{store.metadata / TIMESTAMP} was not signed with the keys of this keyring",
            "the repository belongs to another keyring, or was tampered with",
        )
    timestamp = _parse(data, Timestamp, TIMESTAMP)
    snapshot = _load(store, "snapshot", timestamp.signed.snapshot_meta, Snapshot, trusted_roots)
    metas = {name.removesuffix(".json"): meta for name, meta in snapshot.signed.meta.items()}
    store.preload(f"{meta.version}.{name}.json" for name, meta in metas.items())
    targets = _load(store, "targets", metas.pop("targets"), Targets, trusted_roots)
    state = State(timestamp, snapshot, targets)
    # Load the channel and archive roles before the release roles that they delegate to.
    for name in sorted(metas, key=lambda name: (name not in _listing_roles(name), name)):
        delegators, verify_as = _delegators(state, name)
        state.roles[name] = _load_once(store, name, metas[name], delegators, verify_as)
    return state


def _delegators(state: State, role: str) -> tuple[list[Targets], str]:
    """Return the roles that say which keys must sign `role`, and the name under which they say so.

    `alpha` and `alpha-archive` must both be signed with the keys that targets gives to `alpha`.
    Any other role, such as `alpha-401.0.0`, is verified under its own name, by whichever of those
    two delegates to it. For a withdrawn release, neither does, and the list is empty.
    """
    channel, archive = _listing_roles(role)
    if role in (channel, archive):
        return [state.targets.signed], channel
    parents = [state.roles[name].signed for name in (channel, archive) if name in state.roles]
    return [parent for parent in parents if role in delegates(parent)], role


def _load_once(
    store: Store, role: str, meta: MetaFile, delegators: Sequence[Targets], verify_as: str
) -> Metadata[Targets]:
    """Like `_load`, but cached, because a command loads the state several times.

    A role is verified again only if its file, its hashes in the snapshot, or the keys that must
    sign it have changed. `store.verified` holds pairs of a file's bytes and its verified document.
    """
    name = f"{meta.version}.{role}.json"
    signers = (delegator.get_delegated_role(verify_as) for delegator in delegators)
    key = (
        name,
        str(meta.hashes),
        tuple((*signer.keyids, signer.threshold) for signer in signers),
    )
    data = store.read(name)
    if key not in store.verified or store.verified[key][0] != data:
        store.verified[key] = data, _load(store, role, meta, Targets, delegators, verify_as)
    return store.verified[key][1]


def _listing_roles(role: str) -> tuple[str, str]:
    """Return the channel and archive roles of the channel that `role` belongs to.

    Both roles list releases, and both use the same keys.
    """
    channel = role.partition("-")[0]
    return channel, archive_role(channel)


def delegates(role: Targets) -> Collection[str]:
    """Return the names of the roles that a role delegates to."""
    return (role.delegations.roles if role.delegations else None) or ()


def _load(
    store: Store,
    role: str,
    meta: MetaFile,
    kind: type[_Kind],
    delegators: Sequence[Root | Targets],
    verify_as: str = "",
) -> Metadata[_Kind]:
    """Load the document that `meta` refers to, and verify it against `delegators`.

    At least one delegator must accept the signatures for the role `verify_as`, which defaults to
    `role`. The role of a withdrawn release has no delegator, so its signatures are not checked.
    """
    name = f"{meta.version}.{role}.json"
    data = store.read(name)
    if data is None:
        raise DamagedMetadataError(name, f"{store.metadata / name} is missing")
    try:
        meta.verify_length_and_hashes(data)
        document = _parse(data, kind, name)
    except (TufError, DamagedError) as error:
        raise DamagedMetadataError(name, f"{store.metadata / name}: {error}") from error
    if document.signed.version != meta.version:
        raise DamagedMetadataError(name, f"{store.metadata / name} has the wrong version")
    if delegators and not any(
        delegator.get_verification_result(verify_as or role, payload, document.signatures)
        for payload in _payloads(data, document)
        for delegator in delegators
    ):
        raise DamagedMetadataError(name, f"{store.metadata / name} was not signed with our keys")
    return document


def _payloads(data: bytes, document: Metadata[_Kind]) -> Iterator[bytes]:
    """Yield the byte strings to try as the signed part of a metadata file, the cheapest first.

    A signature covers the canonical JSON of the object `signed`, and encoding that is slow. The
    files that we write end with exactly those bytes, so the end of the file is tried first. That is
    safe: if a file has the key `signed` twice, the parser also returns the last one.
    """
    _, found, rest = data.partition(b'}],"signed":')
    if found and rest.endswith(b"}}"):
        yield rest[:-1]
    yield document.signed_bytes


def _parse(data: bytes, kind: type[_Kind], name: str) -> Metadata[_Kind]:
    try:
        document: Metadata[_Kind] = Metadata.from_bytes(data)
    except TufError as error:
        raise DamagedError(f"{name}: {error}") from error
    if not isinstance(document.signed, kind):
        raise DamagedError(f"{name} unexpectedly contains {document.signed.type} metadata")
    return document


def _accepts(root: Root, data: bytes) -> bool:
    try:
        timestamp = _parse(data, Timestamp, TIMESTAMP)
        root.verify_delegate("timestamp", timestamp.signed_bytes, timestamp.signatures)
    except TufError, DamagedError:
        return False
    return True
