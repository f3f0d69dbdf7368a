"""Apply one set of changes to a repository's metadata, and sign and publish the result.

An `Edit` collects the new content of TUF roles. `publish` gives each changed role a new version,
signs it, and then signs the snapshot and the timestamp. For example, adding 401.0.0 to alpha
changes the roles `alpha-401.0.0` and `alpha`.

The *ceremony* is the key directory, with the root and targets metadata that the holders of the
offline keys have signed. An *outage* is a period in which the timestamp had expired. The snapshot
records those, because they do not count towards the days for which a release was offered.
"""

import copy
import datetime
import secrets
from collections.abc import Mapping, Sequence
from dataclasses import replace

from tuf.api.metadata import Metadata, MetaFile, Root, Snapshot, Targets, Timestamp

from release.repository.current_keys import with_published_keys
from release.repository.documents import (
    ChannelKeys,
    expires_in,
    is_aging,
    merge_archive,
    needs_renewal,
    split_archive,
    with_state,
)
from release.repository.errors import RefusedError, RepositoryError
from release.repository.last_seen import (
    ANCESTORS,
    IDENTITY,
    RESTORED,
    lowest_version,
    next_ancestors,
)
from release.repository.state import (
    State,
    delegates,
    encode,
    load_state,
    meta_of,
    published_roots,
)
from release.repository.store import Store
from release.repository.transaction import Transaction
from release.rules.decide import ApprovedChange
from release.rules.fields import OUTAGES
from release.rules.model import ChannelState, PublishedState
from release.signing.keys import KeyDirectory, KeysError, is_test_key
from release.signing.keys.ceremony import Document, require_channels, sign
from release.signing.keys.testkeys import known_key_ids
from services.lib.text.times import rfc3339
from services.lib.trust.errors import ClockError
from services.lib.trust.layout import (
    CHANNELS,
    KEYS,
    SIGNED_AT,
    SUPPLEMENTS,
    TEST_KEY_CHANNEL,
    Channel,
    archive_role,
    delegated_channels,
    labelled_keys,
    parse_time,
    supplement_role,
)

_MAX_TAKEN_VERSIONS = 200


class Edit:
    """A pending change to the metadata. It collects new role content until `publish` is called.

    An edit starts from the published metadata. For root and targets, it takes the newer of the
    ceremony's and the repository's. If new targets metadata replaces a channel's keys, that channel
    is re-signed. `state` reflects all changes made so far.

    If the last publisher's clock was ahead, the repository seems to have been signed in the future,
    and an edit is refused. `trust_clock` says that this host's clock is right, and allows the edit.
    The metadata that the wrong clock has signed is then due for renewal; see `_is_due`.

    Attributes:
        keys: the key directory, with the repository's root and targets where those are newer.
        notes: what the user should know once the edit is published.

    Raises:
        DamagedError: the published metadata was not signed with our keys.
        ThresholdError: the ceremony has no fully signed root and targets, or a channel's new keys
            are not available.
        RefusedError: the root or targets metadata has expired, so no client would trust new
            signatures. Or the repository has moved.
        ClockError: the system clock is earlier than the time of the last signature.
    """

    def __init__(
        self,
        store: Store,
        keys: KeyDirectory,
        transaction: Transaction,
        now: datetime.datetime,
        *,
        trust_clock: bool = False,
    ) -> None:
        store.refuse_moved()
        self._trust_clock = trust_clock
        self._store = store
        self.transaction = transaction
        self._now = now
        self.notes: list[str] = []
        published = load_state(store, [root.signed for root in keys.complete_roots()])
        self.keys = with_published_keys(keys, store, published)
        self._roots = [root.signed for root in self.keys.complete_roots()]
        self._refuse_expired(self.root, self.keys.complete_targets().signed)
        self.state = published or self._empty()
        self.is_new = published is None
        self._changed: set[str] = set()
        self._snapshot_fields: dict[str, object] = {}
        self._rules_state = self.state.for_rules(now)
        self._set_identity_or_outages()
        self._adopt_targets()
        if not trust_clock:
            self._check_clock()
        self._create_missing_channels()
        for channel in self.state.channel_names():
            if channel in self.state.roles and not self._accepted(channel):
                self.renew(channel)

    @property
    def root(self) -> Root:
        """The newest fully signed root."""
        return self._roots[-1]

    @property
    def published(self) -> PublishedState:
        """The channels with their rules, including the changes so far."""
        empty = {
            name: ChannelState(Channel(name, self._now)) for name in self.state.channel_names()
        }
        return replace(self._rules_state, channels={**empty, **self._rules_state.channels})

    def apply(self, change: ApprovedChange) -> None:
        """Put what the rules have approved into the channels' roles."""
        channels = dict(self.published.channels)
        for name in change.changed:
            new = change.state.channels[name]
            self.set_releases(name, with_state(self.releases(name), channels[name], new))
            channels[name] = new
        self._rules_state = replace(self._rules_state, channels=channels)

    def skip_versions(self, lowest: int) -> None:
        """After a restore from a backup, give all further metadata a version of at least `lowest`.

        The backup may have timestamp 51 while machines have seen 57, and they refuse a lower one.
        Nobody knows what machines were offered since the backup was signed, so that time is
        recorded as an outage.
        """
        self._snapshot_fields[RESTORED] = [self.state.timestamp.signed.version, lowest]
        if signed_at := self.state.timestamp.signed.unrecognized_fields.get(SIGNED_AT):
            unknown = [int(parse_time(signed_at).timestamp()), int(self._now.timestamp())]
            earlier = self.state.snapshot.signed.unrecognized_fields.get(OUTAGES, [])
            self._snapshot_fields[OUTAGES] = [*earlier, unknown]

    def channel_keys(self, channel: str) -> ChannelKeys:
        """Return the keys and threshold of a channel from the top-level targets metadata."""
        delegated = self.state.targets.signed.delegations
        if delegated is None or channel not in (delegated.roles or {}):
            has = ", ".join(self.state.channel_names())
            raise RepositoryError(f"there is no channel {channel}", f"the channels are: {has}")
        assert delegated.roles is not None
        role = delegated.roles[channel]
        return ChannelKeys([delegated.keys[keyid] for keyid in role.keyids], role.threshold)

    def refuse_test_keys(self, channel: str) -> None:
        """Prevent test keys, marked or not, from signing any channel but alpha.

        Raises:
            RefusedError: a root, top-level, channel or artifact key is a test key.
        """
        if channel != TEST_KEY_CHANNEL and self._has_test_keys(channel):
            raise RefusedError(
                f"publicly known test keys must not sign {channel}",
                "generate your own keys",
                command="./strake keys init --generate",
            )

    def set(self, role: str, content: Targets) -> None:
        """Replace the content of a delegated role."""
        own = copy.copy(content)  # Loaded roles are shared, and signing changes this one.
        # A role's name starts with its channel, as in `alpha-401.0.0`.
        days = self.keys.keyring.lifetime_days(role.partition("-")[0])
        own.expires = expires_in(self._now, days)
        self.state.roles[role] = Metadata(own)
        self._changed.add(role)

    def releases(self, channel: str) -> Targets:
        """Return all releases and withdrawals of a channel as one list, including its archive."""
        roles = (self.state.roles.get(name) for name in (channel, archive_role(channel)))
        newest, archive = (role.signed if role else None for role in roles)
        return merge_archive(newest, archive)

    def set_releases(self, channel: str, releases: Targets) -> None:
        """Replace the release list of a channel, and split it into the channel and archive roles.

        The channel's role keeps the newest releases, and older ones go into the archive role, which
        is signed again only if its content changes. The channel's role also delegates to the
        supplements.
        """
        kinds = [
            kind
            for kind in SUPPLEMENTS
            if kind in self.state.supplements(channel)
            or supplement_role(channel, kind) in self._changed
        ]
        newest, archive = split_archive(releases, channel, self.channel_keys(channel), kinds)
        self.set(channel, newest)
        name = archive_role(channel)
        before = self.state.roles.get(name)
        if archive is None and before is not None:
            archive = Targets()  # TUF does not allow removing a role from the snapshot.
        if archive and (before is None or _content(before.signed) != _content(archive)):
            self.set(name, archive)

    def set_supplement(self, channel: str, kind: str, content: Targets) -> None:
        """Replace the content of one of a channel's supplements."""
        self.set(supplement_role(channel, kind), content)
        if kind not in self.state.supplements(channel):
            self.set_releases(channel, self.releases(channel))

    def needs_renewal(self, channel: str) -> bool:
        """Return whether some metadata of a channel expires soon."""
        if channel not in self.state.roles or channel in self._changed:
            return False
        days = self.keys.keyring.lifetime_days(channel)
        documents = [self.state.roles[name].signed for name in self.state.channel_roles(channel)]
        return any(self._is_due(document.expires, days) for document in documents)

    def _is_due(self, expires: datetime.datetime, days: int) -> bool:
        """Return whether metadata with this expiry and a lifetime of `days` needs renewal.

        That is so in three cases. The examples are for a lifetime of 90 days.

        - More than two thirds of its lifetime have passed: it has less than 30 days left.
        - It would expire before the timestamp that is about to be signed. If timestamps last for
          45 days, the metadata is due with less than 45 days left. If timestamps last longer than
          90 days, the metadata can never keep up, and is due with less than 90 days left.
        - With `trust_clock`, it has more than 90 days left, so a clock that was ahead signed it.
        """
        from_future = self._trust_clock and expires > expires_in(self._now, days)
        timestamp_days = self.keys.keyring.lifetime_days("timestamp")
        expires_before_timestamp = expires < expires_in(self._now, min(days, timestamp_days))
        return from_future or expires_before_timestamp or needs_renewal(expires, self._now, days)

    def renew(self, channel: str) -> None:
        """Re-sign a channel and its releases with the channel's current keys.

        Raises:
            KeysError: the keys are not available.
        """
        self.keys.signers(channel)  # This raises before anything is changed.
        self.set_releases(channel, self.releases(channel))
        for name in self.state.channel_roles(channel):
            self.set(name, self.state.roles[name].signed)

    def publish(self) -> tuple[str, ...]:
        """Sign the changed roles, the snapshot and the timestamp, and publish them.

        Return the names of the published roles.

        Raises:
            ThresholdError: too few keys are available.
        """
        self._renew_aging_roles()
        self.state.snapshot.signed.unrecognized_fields |= self._snapshot_fields
        # The ceremony has signed targets, and `_adopt_targets` has already written it.
        for role in sorted(self._changed - {"targets"}):
            self._finish(role, self.state.roles[role], role.partition("-")[0])
        signed = [*sorted(self._changed)]
        if self._changed or self._snapshot_fields or self._snapshot_is_old():
            self._finish_snapshot()
            signed.append("snapshot")
        self._finish_timestamp()
        # The roots that the repository does not have yet. Root N is at index N - 1.
        roots = {
            f"{root.signed.version}.root.json": encode(root)
            for root in self.keys.complete_roots()[published_roots(self._store) :]
        }
        self.transaction.publish(encode(self.state.timestamp), roots)
        return (*signed, *(name.removesuffix(".json") for name in roots), "timestamp")

    def _set_identity_or_outages(self) -> None:
        has_outages = OUTAGES in self.state.snapshot.signed.unrecognized_fields
        if self.is_new:
            self._snapshot_fields[IDENTITY] = secrets.token_hex(8)
        elif self.state.timestamp.signed.is_expired(self._now) or (
            self._trust_clock and has_outages
        ):
            # If the timestamp has expired, this edit ends an outage, which is recorded. A clock
            # that was ahead may also have recorded outages that are still in the future. The list
            # in `_rules_state` ends at `now`, so `trust_clock` writes that list to remove them.
            self._snapshot_fields[OUTAGES] = [list(span) for span in self._rules_state.outages]

    def _renew_aging_roles(self) -> None:
        """In each changed channel, renew the roles that have used up a third of their lifetime.

        A channel expires with its oldest role, and the host of the daily refresh may lack the
        channel's keys. This edit signs with those keys anyway, so it uses the occasion.
        """
        for channel in self.state.channel_names():
            roles = self.state.channel_roles(channel)
            if self._changed.isdisjoint(roles):
                continue
            days = self.keys.keyring.lifetime_days(channel)
            for name in roles:
                content = self.state.roles[name].signed
                if is_aging(content.expires, self._now, days):
                    self.set(name, content)

    def _finish(self, role: str, document: Metadata[Targets], channel: str) -> None:
        """Sign and write the next version of a channel's role, and list it in the snapshot."""
        meta = self.state.snapshot.signed.meta
        before = meta.get(f"{role}.json")
        document.signed.version = before.version + 1 if before else 1
        self._write(role, document, self.state.targets.signed, channel)
        meta[f"{role}.json"] = meta_of(document)

    def _write(self, role: str, document: Document, delegator: Root | Targets, signer: str) -> None:
        """Sign and write a document under its version, or under the next one that is free.

        In a bucket, a publisher that failed may have left a file with that version, which is never
        overwritten. `signer` is the role whose keys sign, such as `alpha` for `alpha-401.0.0`.
        `delegator` is the metadata that lists those keys.
        """
        document.signed.version = max(document.signed.version, lowest_version(self.state))
        for _ in range(_MAX_TAKEN_VERSIONS):
            document.signatures.clear()
            sign(document, self.keys.signers(signer))
            self._require_signed(delegator, signer, document)
            name = f"{document.signed.version}.{role}.json"
            if self.transaction.write_metadata(name, encode(document)):
                return
            document.signed.version += 1
        raise RepositoryError(
            f"{_MAX_TAKEN_VERSIONS} unpublished versions of {role} are in {self._store.metadata}",
            "find the job that keeps failing; if the timestamp is an old copy, restore the newest",
        )

    def _finish_snapshot(self) -> None:
        snapshot = self.state.snapshot
        snapshot.signed.meta = self._trim_snapshot_meta(snapshot.signed.meta)
        snapshot.signed.unrecognized_fields[ANCESTORS] = next_ancestors(self._store, self.state)
        snapshot.signed.version += 1
        snapshot.signed.expires = expires_in(self._now, self.keys.keyring.lifetime_days("snapshot"))
        self._write("snapshot", snapshot, self.root, "snapshot")
        self.state.timestamp.signed.snapshot_meta = meta_of(snapshot)

    def _trim_snapshot_meta(self, meta: Mapping[str, MetaFile]) -> dict[str, MetaFile]:
        """Drop the hash and length from the entries of roles that machines rarely fetch.

        That keeps the snapshot small. Targets, each channel, and the roles to which a channel
        delegates directly keep theirs. The roles of archived and withdrawn releases keep only their
        version.
        """
        often_fetched = {"targets.json"}
        for channel in self.state.channel_names():
            if role := self.state.roles.get(channel):
                often_fetched |= {f"{name}.json" for name in (channel, *delegates(role.signed))}
        return {
            name: entry if name in often_fetched else MetaFile(entry.version)
            for name, entry in meta.items()
        }

    def _finish_timestamp(self) -> None:
        timestamp = self.state.timestamp
        timestamp.signed.version = max(timestamp.signed.version + 1, lowest_version(self.state))
        timestamp.signed.expires = expires_in(
            self._now, self.keys.keyring.lifetime_days("timestamp")
        )
        timestamp.signed.unrecognized_fields[SIGNED_AT] = rfc3339(self._now)
        timestamp.signatures.clear()
        sign(timestamp, self.keys.signers("timestamp"))
        self._require_signed(self.root, "timestamp", timestamp)

    def _require_signed(self, delegator: Root | Targets, role: str, document: Document) -> None:
        if not _is_signed(delegator, role, document):
            raise self.keys.mismatch(role)

    def _snapshot_is_old(self) -> bool:
        """Return whether the snapshot is due for renewal, or its keys have been replaced."""
        snapshot = self.state.snapshot
        days = self.keys.keyring.lifetime_days("snapshot")
        is_due = self._is_due(snapshot.signed.expires, days)
        return is_due or not _is_signed(self.root, "snapshot", snapshot)

    def _accepted(self, channel: str) -> bool:
        """Return whether a channel's role is signed with its current keys, or is about to be."""
        if channel in self._changed:
            return True
        return _is_signed(self.state.targets.signed, channel, self.state.roles[channel])

    def _empty(self) -> State:
        """Return the state of a new repository. Its versions are 0, so that the first is 1."""
        timestamp = Timestamp()
        snapshot = Snapshot(meta={})
        timestamp.version = snapshot.version = 0
        return State(Metadata(timestamp), Metadata(snapshot), self.keys.complete_targets())

    def _create_missing_channels(self) -> None:
        if self.is_new:
            self._create_channels(self.state.channel_names())
        elif "targets" in self._changed:
            # New targets metadata may add channels of the brand's own.
            added = (name for name in self.state.channel_names() if name not in CHANNELS)
            self._create_channels([name for name in added if name not in self.state.roles])

    def _create_channels(self, channels: Sequence[str]) -> None:
        """Create an empty role for each channel whose keys are available.

        TUF clients treat a delegation to a missing role as a broken repository.
        """
        for channel in channels:
            if channel != TEST_KEY_CHANNEL and self._has_test_keys(channel):
                continue
            try:
                self.keys.signers(channel)
            except KeysError:
                continue
            self.set(channel, Targets())

    def _has_test_keys(self, channel: str) -> bool:
        """Return whether the root, the channel or the artifact keys include a public test key."""
        named = labelled_keys(self.state.targets.signed)
        keys = [*labelled_keys(self.root).values()]
        keys += [named[key.keyid] for key in self.channel_keys(channel).keys]
        # Artifact keys are not keys of a TUF role. They are published as files, named by their ID.
        test_key_files = {f"{KEYS}/{keyid}.pem" for keyid in known_key_ids()}
        publishes_test_key = not test_key_files.isdisjoint(self.state.targets.signed.targets)
        return publishes_test_key or any(is_test_key(key) for key in keys)

    def _refuse_expired(self, *documents: Root | Targets) -> None:
        for document in documents:
            if document.is_expired(self._now):
                raise RefusedError(
                    f"{document.type} version {document.version} expired on "
                    f"{document.expires:%Y-%m-%d}: machines would not trust new signatures",
                    command="./strake keys rotate --renew",
                )

    def _adopt_targets(self) -> None:
        """Publish the ceremony's newest targets metadata and the key files that it lists."""
        newest = self.keys.complete_targets()
        meta = self.state.snapshot.signed.meta
        before = meta.get("targets.json")
        if before and before.version > newest.signed.version:
            raise RepositoryError(
                f"the repository has targets version {before.version}, newer than the ceremony's",
                "update this checkout with git pull, or "
                f"copy {before.version}.targets.json into {self.keys.path}",
            )
        if before and before.version == newest.signed.version:
            return
        require_channels(delegated_channels(newest.signed), self.state.targets.signed)
        self.state.targets = newest
        meta["targets.json"] = meta_of(newest)
        for name, data in self.keys.key_files().items():
            target = newest.signed.targets[f"{KEYS}/{name}"]
            self.transaction.put(f"{KEYS}/{target.hashes['sha256']}.{name}", data)
        name = f"{newest.signed.version}.targets.json"
        if not self.transaction.write_metadata(name, encode(newest)):
            raise RepositoryError(
                f"{self._store.metadata / name} differs from the one in {self.keys.path}",
                "use the same key directory as the other publishers, or sign a new version",
                command="./strake keys rotate --renew",
            )
        self._changed.add("targets")

    def _check_clock(self) -> None:
        signed_at = self.state.timestamp.signed.unrecognized_fields.get(SIGNED_AT)
        if signed_at is not None and parse_time(signed_at) > self._now:
            raise ClockError(
                f"the system time is {rfc3339(self._now)}, but the repository was last signed "
                f"at {rfc3339(parse_time(signed_at))}",
                "set the clock; if it is right, and the last signer's was wrong, sign again",
                command="./strake refresh --trust-clock",
            )


def _content(role: Targets) -> object:
    """Return the content of a role without its version and expiry, for comparison."""
    return role.targets, role.delegations, role.unrecognized_fields


def _is_signed(delegator: Root | Targets, role: str, document: Document) -> bool:
    return bool(delegator.get_verification_result(role, document.signed_bytes, document.signatures))
