"""Build and sign the TUF root and targets metadata, which key holders sign rarely and offline.

The root metadata lists the keys of the top-level roles. The targets metadata lists the keys of the
channels and the artifact signing keys. This module does no file I/O.

A key's *labels* are its name and, for a test key, a marker. They are stored beside the keys, in the
field `KEY_LABELS`, because a key's ID must be the digest of all fields of the key.
"""

import datetime
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import TypeAlias

from securesystemslib.signer import Key, Signature, Signer
from tuf.api.metadata import (
    DelegatedRole,
    Delegations,
    Metadata,
    Root,
    Snapshot,
    TargetFile,
    Targets,
    Timestamp,
)
from tuf.api.metadata import Role as TufRole

from release.signing.keys.errors import KeysError
from release.signing.keys.keyring import (
    ARTIFACTS,
    QUALIFIERS,
    REBUILDERS,
    ROLES,
    TOP_LEVEL,
    Keyring,
)
from release.signing.keys.source import sign_bytes
from services.lib.trust.layout import (
    CUSTOM_KEY,
    KEY_LABELS,
    KEY_NAME,
    KEYS,
    ROLE_PATHS,
    delegated_channels,
    labelled_keys,
    labels,
    without_labels,
)

_KEY_FILE_ROLES = (ARTIFACTS, REBUILDERS, QUALIFIERS)

RoleKeys: TypeAlias = Mapping[str, Sequence[Key]]
"""The public keys of every role."""

Document: TypeAlias = Metadata[Root] | Metadata[Targets] | Metadata[Snapshot] | Metadata[Timestamp]
"""The metadata of any TUF role."""


@dataclass(frozen=True, slots=True)
class SignatureStatus:
    """The progress of a document towards one signature threshold. Keys are given by name.

    A new root must meet both its own threshold and the threshold of the previous root, so it has
    two such statuses.
    """

    key_set: str
    signed: tuple[str, ...]
    unsigned: tuple[str, ...]
    threshold: int

    @property
    def complete(self) -> bool:
        """Whether the threshold is met."""
        return len(self.signed) >= self.threshold


def make_root(
    keyring: Keyring, keys: RoleKeys, version: int, now: datetime.datetime
) -> Metadata[Root]:
    """Build unsigned root metadata with the given version."""
    roles = {}
    all_keys: dict[str, Key] = {}
    for role in TOP_LEVEL:
        all_keys |= {key.keyid: key for key in keys[role]}
        roles[role] = TufRole([key.keyid for key in keys[role]], keyring.threshold(role))
    root = Root(
        version, expires=_expiry(keyring, "root", now), keys=_without_labels(all_keys), roles=roles
    )
    root.unrecognized_fields[KEY_LABELS] = labels(all_keys.values())
    return Metadata(root)


def make_targets(
    keyring: Keyring,
    keys: RoleKeys,
    version: int,
    now: datetime.datetime,
    files: Mapping[str, bytes],
) -> Metadata[Targets]:
    """Build unsigned top-level targets metadata, with a delegation to each channel.

    `files` maps file names below `keys/` to their content, as returned by `key_files`. Each file
    becomes a target.
    """
    usage = {
        key_file(key): {"usage": role, "name": str(key.unrecognized_fields[KEY_NAME])}
        for role in _KEY_FILE_ROLES
        for key in keys[role]
    }
    all_keys: dict[str, Key] = {}
    roles: dict[str, DelegatedRole] = {}
    for channel in keyring.channels:
        all_keys |= {key.keyid: key for key in keys[channel]}
        roles[channel] = DelegatedRole(
            channel,
            [key.keyid for key in keys[channel]],
            keyring.threshold(channel),
            terminating=True,
            paths=[ROLE_PATHS.format(role=channel)],
        )
    targets = Targets(
        version,
        expires=_expiry(keyring, "targets", now),
        delegations=Delegations(_without_labels(all_keys), roles),
        targets={
            f"{KEYS}/{name}": _key_target(keyring, name, data, usage)
            for name, data in files.items()
        },
    )
    targets.unrecognized_fields[KEY_LABELS] = labels(all_keys.values())
    return Metadata(targets)


def require_channels(names: Sequence[str], before: Targets) -> None:
    """Raise KeysError unless `names` has every channel of earlier targets metadata.

    TUF cannot drop a role from the snapshot, and nothing could verify it without its delegation.
    """
    for name in delegated_channels(before):
        if name not in names:
            raise KeysError(
                f"the channel {name} is in targets version {before.version} and cannot be removed",
                f'keep its [[channel]] with name = "{name}", and a key for it, in keyring.toml',
            )


def key_files(keyring: Keyring, keys: RoleKeys, trusted_root: bytes | None) -> dict[str, bytes]:
    """Return the files that are needed to verify artifacts and statements, by file name.

    These are the PEM file of each artifact, rebuilder and qualifier key and, for keyless signing,
    the sigstore trusted root.

    Raises:
        KeysError: a qualifier is the same key as one with another role.
    """
    _require_separate_qualifiers(keyring, keys)
    files = {key_file(key): _pem(key) for role in _KEY_FILE_ROLES for key in keys[role]}
    if keyring.keyless and trusted_root is not None:
        files["trusted_root.json"] = trusted_root
    return files


def _require_separate_qualifiers(keyring: Keyring, keys: RoleKeys) -> None:
    for role in (*ROLES, *keyring.lines, REBUILDERS):
        others = {key.keyval["public"] for key in keys[role]}
        for key in keys[QUALIFIERS]:
            if key.keyval["public"] in others:
                raise KeysError(
                    f"{key.unrecognized_fields[KEY_NAME]} signs test results, so it cannot also "
                    f"be a key of {role}",
                    "give it a key of its own",
                )


def key_file(key: Key) -> str:
    """Return the file name of a public key below `keys/`."""
    return f"{key.keyid}.pem"


def same_content(one: Metadata[Root] | Metadata[Targets], other: object) -> bool:
    """Return whether two documents are equal apart from version, expiry and label placement."""
    return isinstance(other, Metadata) and _content(one.signed) == _content(other.signed)


def _content(signed: Root | Targets) -> dict[str, object]:
    """Return the fields to compare, with each key's labels in the key, wherever they are stored."""
    fields: dict[str, object] = signed.to_dict()
    for name in ("version", "expires", KEY_LABELS):
        fields.pop(name, None)
    holder = fields if isinstance(signed, Root) else fields.get("delegations")
    if isinstance(holder, dict):
        holder["keys"] = {keyid: key.to_dict() for keyid, key in labelled_keys(signed).items()}
    return fields


def signatures(
    document: Metadata[Root] | Metadata[Targets], roots: Sequence[Root], names: Mapping[str, str]
) -> tuple[SignatureStatus, ...]:
    """Return the signature status of a document under each of `roots`.

    `names` maps key IDs to key names.
    """
    role = document.signed.type
    statuses = []
    for root in roots:
        result = root.get_verification_result(role, document.signed_bytes, document.signatures)
        signed, unsigned = (
            tuple(sorted(names.get(keyid, keyid[:12]) for keyid in keyids))
            for keyids in (result.signed, result.unsigned)
        )
        key_set = f"{role} keys of root {root.version}"
        statuses.append(SignatureStatus(key_set, signed, unsigned, result.threshold))
    return tuple(statuses)


def sign(document: Document, signers: Sequence[Signer]) -> None:
    """Add the signatures of `signers` to a document.

    Raises:
        WrongKeyError: signing with one of the keys failed.
    """
    payload = document.signed_bytes
    for signer in signers:
        keyid = signer.public_key.keyid
        document.signatures[keyid] = Signature(keyid, sign_bytes(signer, payload).hex())


def _without_labels(keys: Mapping[str, Key]) -> dict[str, Key]:
    return {keyid: without_labels(key) for keyid, key in keys.items()}


def _key_target(
    keyring: Keyring, name: str, data: bytes, usage: Mapping[str, Mapping[str, str]]
) -> TargetFile:
    """Return the target for a file below `keys/`, with a custom field that says what it verifies.

    `usage` has that field for each public key. The only other file is Sigstore's trusted root.
    """
    target = TargetFile.from_data(f"{KEYS}/{name}", data, ["sha256"])
    if name in usage:
        fields = usage[name]
    elif keyring.keyless is None:
        raise KeysError(
            "a sigstore trusted root requires a keyless identity", "add [keyless] to the keyring"
        )
    else:
        keyless = keyring.keyless
        fields = {"usage": "keyless", "issuer": keyless.issuer, "identity": keyless.identity}
        if keyless.more_identities:
            fields = {**fields, "more_identities": " ".join(keyless.more_identities)}
    target.unrecognized_fields["custom"] = {CUSTOM_KEY: dict(fields)}
    return target


def _pem(key: Key) -> bytes:
    public = key.keyval["public"]
    if not public.startswith("-----BEGIN"):
        raise KeysError(
            "artifact keys must be ECDSA or RSA", "other verifiers need a key in PEM format"
        )
    return f"{public.strip()}\n".encode()


def _expiry(keyring: Keyring, role: str, now: datetime.datetime) -> datetime.datetime:
    return now.replace(microsecond=0) + datetime.timedelta(days=keyring.lifetime_days(role))
