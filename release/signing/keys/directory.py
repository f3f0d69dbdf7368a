"""The key ceremony directory, which holds the keyring and all versions of root and targets.

    keyring.toml      assigns keys to roles (see `keyring`)
    1.root.json …     root metadata; the newest version may be a draft that lacks signatures
    1.targets.json …  top-level targets metadata; the newest version may also be a draft
    keys/             public artifact keys and the sigstore trusted root, listed in the targets

The directory contains no secrets unless private keys were generated into it. It can therefore be
passed from one key holder to the next, and each holder runs `keys sign`.

A root or targets version is *complete* once it has all the signatures that it needs. Until then it
is a *draft*, and is not published. A root needs the threshold of its own root keys, and that of the
previous root's.

Once a key appears in the metadata, its public key is looked up there by name, and the private key
is needed only for signing. A replacement key must therefore have a new name.
"""

import copy
import datetime
import re
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TypeVar

from securesystemslib.exceptions import UnverifiedSignatureError
from securesystemslib.signer import Key, Signer
from tuf.api.exceptions import RepositoryError
from tuf.api.metadata import Metadata, Role, Root, Targets
from tuf.api.serialization.json import JSONSerializer

from release.signing.keys.ceremony import (
    RoleKeys,
    SignatureStatus,
    key_files,
    make_root,
    make_targets,
    require_channels,
    same_content,
    sign,
    signatures,
)
from release.signing.keys.errors import KeysError, ThresholdError, WrongKeyError
from release.signing.keys.keyring import KeyEntry, Keyring, load_keyring
from release.signing.keys.service import ServiceError
from release.signing.keys.source import Prompt, check_access, load_public_key, open_signer
from services.lib import files
from services.lib.trust.layout import KEY_NAME, KEYS, key_usage, labelled_keys

_VERSIONED = re.compile(r"(?P<version>[1-9]\d{0,8})\.(?P<role>root|targets)\.json")
_Document = TypeVar("_Document", Root, Targets)


@dataclass(frozen=True, slots=True)
class MetadataDraft:
    """A version of the root or targets metadata, with its signature status."""

    role: str
    version: int
    expires: datetime.datetime
    signatures: tuple[SignatureStatus, ...]

    @property
    def complete(self) -> bool:
        """Whether all thresholds are met, so that the document can be published."""
        return all(status.complete for status in self.signatures)


@dataclass(frozen=True, slots=True)
class PublishedKeys:
    """A repository's verified root and targets metadata, and a reader of its key files."""

    roots: tuple[Metadata[Root], ...]
    targets: Metadata[Targets]
    key_file: Callable[[str], bytes]


class KeyDirectory:
    """The key ceremony stored in `path`. `prompt` asks the user for a passphrase or PIN.

    Raises:
        KeysError: the directory has no valid keyring.
    """

    def __init__(self, path: Path, prompt: Prompt) -> None:
        self.path = path
        self.keyring: Keyring = load_keyring(path)
        self._prompt = prompt
        self._opened: dict[str, Signer] = {}
        self._published: PublishedKeys | None = None

    def following(self, published: PublishedKeys) -> KeyDirectory:
        """Return a copy of this object that also knows a repository's root and targets metadata.

        A colleague may have published a newer version than this checkout has. The copy's
        `complete_roots` and `complete_targets` then return the published one. No file is changed.
        """
        view = copy.copy(self)
        view._published = published
        return view

    @property
    def is_behind(self) -> bool:
        """Whether the repository has root or targets metadata that this directory lacks.

        Callers use `following` only in that case, so this is true for the copy that it returns.
        """
        return self._published is not None

    def mismatch(self, role: str) -> ThresholdError:
        """Return the error for available keys that are not those which the metadata lists."""
        if self.is_behind:
            return ThresholdError(
                f"the keys of {role} were rotated, and {self.path} has the old ones",
                "update this checkout with git pull, and get the new private key from the person "
                "who rotated it",
            )
        return ThresholdError(
            f"the keys in the keyring do not meet the threshold of {role}",
            "if you changed the keys, rotate them",
            command="./strake keys rotate",
        )

    def signer(self, entry: KeyEntry) -> Signer:
        """Return the signer for a key, opening the key on first use.

        Raises:
            WrongKeyError: the private key is not available here.
        """
        if not entry.uri:
            raise WrongKeyError(
                f"key {entry.name} has only a public key here", "ask its holder to sign"
            )
        if entry.name not in self._opened:
            signer = open_signer(entry.uri, self.path, self._prompt)
            _named(signer.public_key, entry.name)
            self._opened[entry.name] = signer
        return self._opened[entry.name]

    def read_from(self, folder: Path, entries: Iterable[KeyEntry]) -> list[KeyEntry]:
        """Return the entries, each with its URI changed to the key file of that name in `folder`.

        For example, `file:private/root-1.pem` becomes `file:/media/usb/root-1.pem`. An entry stays
        as it is if its key is not a file, or `folder` lacks that file.
        """
        moved = []
        for entry in entries:
            path = folder.absolute() / Path(entry.uri.removeprefix("file:")).name
            is_there = entry.uri.startswith("file:") and path.is_file()
            moved.append(replace(entry, uri=f"file:{path}") if is_there else entry)
        return moved

    def signers(self, role: str) -> list[Signer]:
        """Return the signers for all keys of a role that are available here.

        Raises:
            ThresholdError: fewer keys are available than the role's threshold.
        """
        available = []
        reasons = []
        for entry in self.keyring.keys_for(role):
            try:
                signer = self.signer(entry)
                check_access(signer)
                available.append(signer)
            except ServiceError as error:
                reasons.append("; ".join(filter(None, (error.message, error.hint))))
            except WrongKeyError as error:
                reasons.append(error.message)
        threshold = self.keyring.threshold(role)
        if len(available) < threshold:
            raise ThresholdError(
                f"{role} requires {threshold} signatures, "
                f"but only {len(available)} keys are available",
                "; ".join(reasons),
            )
        return available

    def require_threshold(self, role: str) -> None:
        """Check that the available keys meet the role's threshold in the signed metadata.

        Raises:
            ThresholdError: too few keys match the metadata, for example after the keyring was
                edited.
        """
        roles: dict[str, Role] = dict(self.complete_roots()[-1].signed.roles)
        if delegations := self.complete_targets().signed.delegations:
            roles |= delegations.roles or {}
        available_ids = {signer.public_key.keyid for signer in self.signers(role)}
        signed_role = roles.get(role)
        if (
            signed_role is None
            or len(available_ids & set(signed_role.keyids)) < signed_role.threshold
        ):
            raise self.mismatch(role)

    def roots(self) -> list[Metadata[Root]]:
        """Return all roots, oldest first, including a draft. Raises KeysError if one is damaged."""
        return [self._load(path, Root) for path in self._paths("root")]

    def complete_roots(self) -> list[Metadata[Root]]:
        """Return the roots that meet their own threshold and the threshold of their predecessor.

        Raises:
            ThresholdError: not even the first root is fully signed.
        """
        roots = _complete(self.roots())
        if self._published and len(self._published.roots) > len(roots):
            return list(self._published.roots)
        if not roots:
            raise ThresholdError(
                f"no root in {self.path} is fully signed",
                "have the key holders sign it",
                command="./strake keys sign --all",
            )
        return roots

    def complete_targets(self) -> Metadata[Targets]:
        """Return the newest targets metadata that is valid under the newest fully signed root.

        Raises:
            ThresholdError: no version of the targets metadata is fully signed.
        """
        root = self.complete_roots()[-1].signed
        known = self._targets()
        if self._published:
            # The list is searched from its end. If the repository has version 3, that is inserted
            # after this directory's version 3, and so wins over it, but not over a version 4.
            known.insert(self._published.targets.signed.version, self._published.targets)
        for targets in reversed(known):
            if _accepts(root, targets):
                return targets
        raise ThresholdError(
            f"no targets metadata in {self.path} is fully signed",
            command="./strake keys sign --all",
        )

    def key_files(self) -> dict[str, bytes]:
        """Read the files below `keys/` that the newest fully signed targets metadata lists.

        Raises:
            KeysError: a file is missing or damaged.
        """
        contents = {}
        targets = self.complete_targets()
        # If the repository's targets are the ones in force, the key files come from there too.
        published = None
        if self._published and self._published.targets is targets:
            published = self._published
        for path, target in targets.signed.targets.items():
            file = self.path / path
            try:
                data = published.key_file(file.name) if published else file.read_bytes()
                target.verify_length_and_hashes(data)
            except (OSError, RepositoryError) as error:
                raise KeysError(f"{file} is missing or damaged", "restore it") from error
            contents[file.name] = data
        return contents

    def public_keys(self, *roles: str) -> list[bytes]:
        """Return the PEM files that the signed targets metadata lists for these roles.

        Raises:
            KeysError: a file is missing or damaged.
        """
        targets = self.complete_targets().signed.targets
        return [
            data
            for name, data in self.key_files().items()
            if key_usage(targets[f"{KEYS}/{name}"]).get("usage") in roles
        ]

    def draft(
        self, now: datetime.datetime, renew: Iterable[str] = (), revoke: Collection[str] = ()
    ) -> tuple[MetadataDraft, ...]:
        """Write new unsigned versions of root and targets if the keyring has changed.

        An existing draft that lacks signatures is replaced. `renew` lists the roles, `root` or
        `targets`, that get a new version with a later expiry even if nothing changed. `revoke`
        names the keys whose old signatures are meant to become invalid.

        Return the documents that now need signatures.
        """
        roots = self.roots()
        all_targets = self._targets()
        keys = self._public_keys(self._known(roots, all_targets))
        files = key_files(self.keyring, keys, self._trusted_root())
        complete = _complete(roots)
        # The versions of targets that the newest fully signed root accepts.
        accepted = [
            candidate
            for candidate in all_targets
            if complete and _accepts(complete[-1].signed, candidate)
        ]
        if accepted:
            require_channels(self.keyring.channels, accepted[-1].signed)
            _require_old_signers(accepted[-1].signed, files, revoke, all_targets[-1].signed)
        targets_version = max((candidate.signed.version for candidate in accepted), default=0) + 1
        root = make_root(self.keyring, keys, len(complete) + 1, now)
        targets = make_targets(self.keyring, keys, targets_version, now, files)
        is_root_unchanged = bool(roots) and same_content(root, roots[-1])
        if "root" in renew or not is_root_unchanged:
            roots.append(root)
            self._save(root)
        # Suppose that the targets key was replaced. The content of the targets is unchanged, but
        # the new root does not accept their signatures, so they need a new version too.
        is_newest_complete = bool(accepted) and accepted[-1] is all_targets[-1]
        has_obsolete_signatures = is_newest_complete and not _accepts(
            roots[-1].signed, all_targets[-1]
        )
        if (
            "targets" in renew
            or has_obsolete_signatures
            or not (all_targets and same_content(targets, all_targets[-1]))
        ):
            self._save(targets)
        for name, data in files.items():
            self._write(self.path / KEYS / name, data)
        return tuple(document for document in self.drafts() if not document.complete)

    def drafts(self) -> tuple[MetadataDraft, ...]:
        """Return the signature status of the newest root and the newest targets metadata."""
        drafts = []
        roots = self.roots()
        if roots:
            verifying_roots = [root.signed for root in roots[-2:]]
            statuses = signatures(roots[-1], verifying_roots, self._names(verifying_roots))
            drafts.append(_draft(roots[-1], statuses))
        all_targets = self._targets()
        if all_targets and roots:
            verifying_roots = [roots[-1].signed]
            statuses = signatures(all_targets[-1], verifying_roots, self._names(verifying_roots))
            drafts.append(_draft(all_targets[-1], statuses))
        return tuple(drafts)

    def sign(self, entries: Iterable[KeyEntry]) -> tuple[MetadataDraft, ...]:
        """Sign the newest root and targets metadata, each with the given keys of its role.

        Raises:
            WrongKeyError: a key belongs to neither role, or signing failed.
        """
        roots = self.roots()
        if not roots:
            raise KeysError(
                f"nothing to sign in {self.path}", command="./strake keys init --generate"
            )
        all_targets = self._targets()
        targets = all_targets[-1] if all_targets else None
        for entry in entries:
            if not _sign_for_its_roles(self.signer(entry), roots, targets):
                raise WrongKeyError(
                    f"key {entry.name} is neither a root key nor a targets key",
                    "it belongs to other roles",
                )
        self._save(roots[-1])
        if targets is not None:
            self._save(targets)
        return self.drafts()

    def ceremony_keys(self) -> list[KeyEntry]:
        """Return the root and targets keys for which the keyring has a private key URI."""
        return [
            key
            for key in self.keyring.keys
            if key.uri and ("root" in key.roles or "targets" in key.roles)
        ]

    def known_keys(self) -> dict[str, Key]:
        """Return the public keys that any version of the metadata lists, by key name."""
        return self._known(self.roots(), self._targets())

    def _public_keys(self, known: Mapping[str, Key]) -> RoleKeys:
        """Return each role's public keys. A key that is `known` from the metadata is not opened."""
        return {
            role: [
                known.get(key.name) or self._public_key(key) for key in self.keyring.keys_for(role)
            ]
            for role in self.keyring.all_roles
        }

    def _public_key(self, entry: KeyEntry) -> Key:
        if not entry.public:
            return self.signer(entry).public_key
        return _named(load_public_key(self.path / entry.public), entry.name)

    def _known(
        self, roots: Sequence[Metadata[Root]], all_targets: Sequence[Metadata[Targets]]
    ) -> dict[str, Key]:
        """Return the public keys in all versions of the metadata, by key name."""
        keys = [key for root in roots for key in labelled_keys(root.signed).values()]
        for targets in all_targets:
            keys += labelled_keys(targets.signed).values()
            for path, file in targets.signed.targets.items():
                name = key_usage(file).get("name")
                if name and (self.path / path).is_file():
                    keys.append(_named(load_public_key(self.path / path), name))
        return {str(key.unrecognized_fields.get(KEY_NAME)): key for key in keys}

    def _names(self, roots: Sequence[Root]) -> dict[str, str]:
        """Return the name of each key by its ID. A key without a name gets the start of its ID."""
        return {
            keyid: str(key.unrecognized_fields.get(KEY_NAME, keyid[:12]))
            for root in roots
            for keyid, key in labelled_keys(root).items()
        }

    def _trusted_root(self) -> bytes | None:
        """Return Sigstore's trusted root, which is no TUF root, if the keyring signs keyless."""
        keyless = self.keyring.keyless
        return (self.path / keyless.trusted_root).read_bytes() if keyless else None

    def _targets(self) -> list[Metadata[Targets]]:
        return [self._load(path, Targets) for path in self._paths("targets")]

    def _paths(self, role: str) -> list[Path]:
        """Return the files of `root` or `targets`, oldest first. Raises KeysError at a gap."""
        by_version = {}
        for path in self.path.iterdir():
            match = _VERSIONED.fullmatch(path.name)
            if match and match["role"] == role:
                by_version[int(match["version"])] = path
        if sorted(by_version) != list(range(1, len(by_version) + 1)):
            raise KeysError(f"{self.path}: a version of {role} is missing", "restore it")
        return [by_version[number] for number in sorted(by_version)]

    def _load(self, path: Path, kind: type[_Document]) -> Metadata[_Document]:
        try:
            document: Metadata[_Document] = Metadata.from_bytes(path.read_bytes())
        except (RepositoryError, ValueError) as error:
            raise KeysError(f"{path} is damaged: {error}", "restore it") from error
        if not isinstance(document.signed, kind) or not path.name.startswith(
            f"{document.signed.version}."
        ):
            raise KeysError(
                f"{path} does not contain the role and version in its file name", "restore it"
            )
        return document

    def _save(self, document: Metadata[Root] | Metadata[Targets]) -> None:
        path = self.path / f"{document.signed.version}.{document.signed.type}.json"
        self._write(path, document.to_bytes(JSONSerializer(compact=False)))

    def _write(self, path: Path, data: bytes) -> None:
        path.parent.mkdir(exist_ok=True)
        files.write(path, data)


def _require_old_signers(
    signed: Targets, kept: Collection[str], revoke: Collection[str], drafted: Targets
) -> None:
    """Refuse to drop a key whose signatures stay in the repository, unless `revoke` names it.

    For example, someone replaces artifacts-1 with artifacts-2 in the keyring. Published releases
    are signed with artifacts-1, and would no longer verify if the targets metadata stopped listing
    it.

    Args:
        signed: the targets metadata in force.
        kept: the names of the key files that the next version will list.
        drafted: the newest version, signed or not. A key that it already lacks was dropped by an
            earlier command, and need not be named in `revoke` again.
    """
    for path, file in signed.targets.items():
        name = key_usage(file).get("name")
        is_dropped = path in drafted.targets and path.rpartition("/")[2] not in kept
        if name and is_dropped and name not in revoke:
            raise KeysError(
                f"without the key {name}, nothing that it has signed would verify",
                f"if it was stolen, pass --revoke {name}; otherwise, keep its public key",
                command=f"./strake keys rotate --retire {name}",
            )


def _sign_for_its_roles(
    signer: Signer, roots: Sequence[Metadata[Root]], targets: Metadata[Targets] | None
) -> bool:
    """Sign the newest root and `targets`, as far as the key is theirs. Return whether it is."""
    keyid = signer.public_key.keyid
    is_root_key = any(keyid in root.signed.roles["root"].keyids for root in roots[-2:])
    # Images pin a root byte for byte, so a valid signature is not replaced.
    if is_root_key and not _has_signed(roots[-1], signer.public_key):
        sign(roots[-1], [signer])
    if targets is not None and keyid in roots[-1].signed.roles["targets"].keyids:
        sign(targets, [signer])
        return True
    return is_root_key


def _has_signed(root: Metadata[Root], key: Key) -> bool:
    try:
        key.verify_signature(root.signatures[key.keyid], root.signed_bytes)
    except KeyError, UnverifiedSignatureError:
        return False
    return True


def _named(key: Key, name: str) -> Key:
    key.unrecognized_fields[KEY_NAME] = name
    return key


def _draft(
    document: Metadata[Root] | Metadata[Targets], statuses: tuple[SignatureStatus, ...]
) -> MetadataDraft:
    signed = document.signed
    return MetadataDraft(signed.type, signed.version, signed.expires, statuses)


def _complete(roots: Sequence[Metadata[Root]]) -> list[Metadata[Root]]:
    """Return the roots before the first root that misses its own or its predecessor's threshold."""
    complete: list[Metadata[Root]] = []
    for root in roots:
        verifying_roots = [document.signed for document in (*complete[-1:], root)]
        if not all(status.complete for status in signatures(root, verifying_roots, {})):
            break
        complete.append(root)
    return complete


def _accepts(root: Root, targets: Metadata[Targets]) -> bool:
    return all(status.complete for status in signatures(targets, [root], {}))
