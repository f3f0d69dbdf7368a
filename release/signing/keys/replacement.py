"""Put the online keys of a keyring into a key service, or replace a key with another one.

All keys are *online keys* except those of root, targets and rebuilders, which stay where they are
unless they are named. A *prefix* is a key service's URI to which a key's name is appended.
"""

import dataclasses
import re
import tomllib
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from securesystemslib.signer import Key

from release.signing.keys.directory import KeyDirectory
from release.signing.keys.errors import KeysError
from release.signing.keys.keyring import (
    ARTIFACTS,
    FILE,
    QUALIFIERS,
    REBUILDERS,
    KeyEntry,
    Keyring,
    parse_keyring,
)
from release.signing.keys.service import KeyType, ServiceUri, is_service_uri, provide_key
from release.signing.keys.setup import PRIVATE, next_name, roles_of
from release.signing.keys.signers import ServiceSigner
from release.signing.keys.source import generate
from release.source_tree.settings import rewrite
from services.lib.text import textfile
from services.lib.trust.layout import KEYS, key_usage, labelled_keys

_NOT_ONLINE = frozenset({"root", "targets", REBUILDERS})
_OUTLIVE = (ARTIFACTS, QUALIFIERS, REBUILDERS)
"""The roles whose old signatures stay in the repository, and must remain verifiable."""
_HEADER = re.compile(r"(?m)^(?=[ \t]*\[)")
"""Matches the position before each table of a TOML file."""
_KEY_HEADER = re.compile(r"[ \t]*\[\[[ \t]*key[ \t]*\]\]")
_FIELD = re.compile(r"(?m)^[ \t]*(name|uri|public)[ \t]*=.*\n")


@dataclass(frozen=True, slots=True)
class Replacement:
    """A replaced key. `retired` is its public key, if that stays listed for old signatures."""

    old: KeyEntry
    new: KeyEntry
    retired: KeyEntry | None = None


def provide_online_keys(
    prefix: ServiceUri, directory: Path, names: Sequence[str], log: Callable[[str], None]
) -> dict[str, str]:
    """Create or adopt the online keys among the names of a new keyring. Return their URIs.

    Raises:
        KeysError: the service does not provide a key.
    """
    online = (name for name in names if _NOT_ONLINE.isdisjoint(roles_of(name)))
    return {name: str(_provide(prefix.named(name), directory, log).key.uri) for name in online}


def online_keys(keyring: Keyring, prefix: ServiceUri) -> list[KeyEntry]:
    """Return the online keys that are not in the kind of service that `prefix` names."""
    return [
        entry
        for entry in keyring.keys
        if entry.uri
        and _NOT_ONLINE.isdisjoint(entry.roles)
        and not (is_service_uri(entry.uri) and ServiceUri.parse(entry.uri).scheme == prefix.scheme)
    ]


def replace_keys(
    keys: KeyDirectory,
    entries: Sequence[KeyEntry],
    uri: ServiceUri,
    log: Callable[[str], None],
    *,
    is_prefix: bool,
) -> list[Replacement]:
    """Replace keys in the keyring's file, and leave the rest of the file as it is.

    With `is_prefix`, each new key is created, or adopted if it exists. Otherwise `uri` is the one
    new key, which must exist. The file changes only after every new key has signed.

    Raises:
        KeysError: a key cannot be provided or replaced.
    """
    _require_root_threshold(keys, entries)
    known = keys.known_keys()
    taken_names = {*known, *(entry.name for entry in keys.keyring.keys)}
    names_by_public_key = {key.keyval["public"].strip(): name for name, key in known.items()}
    replacements = []
    for old in entries:
        name = next_name(old.name, taken_names)
        taken_names.add(name)
        signer = _provide(uri.named(name) if is_prefix else uri, keys.path, log, create=is_prefix)
        if other := names_by_public_key.get(signer.public_key.keyval["public"].strip()):
            raise KeysError(
                f"{signer.key.uri} is the same key as {other}",
                f"choose a new key; if you imported {other} there, change only its uri in {FILE}",
            )
        new = KeyEntry(name, old.roles, str(signer.key.uri))
        replacements.append(Replacement(old, new, _retired(old, known.get(old.name))))
    path = keys.path / FILE
    rewrite(path, with_replacements(textfile.read(path, KeysError), replacements, str(path)))
    return replacements


def replace_with_files(
    keys: KeyDirectory, entries: Sequence[KeyEntry], revoked: Collection[str], passphrase: str
) -> list[Replacement]:
    """Replace keys with newly generated key files. Raises KeysError."""
    _require_root_threshold(keys, entries)
    known = keys.known_keys()
    taken_names = {*known, *(entry.name for entry in keys.keyring.keys)}
    folder = keys.path / PRIVATE
    folder.mkdir(mode=0o700, exist_ok=True)
    (folder / ".gitignore").write_text("*\n")
    taken_names.update(path.stem for path in folder.iterdir())
    replacements = []
    for old in entries:
        name = next_name(old.name, taken_names)
        taken_names.add(name)
        generate(folder / f"{name}.pem", passphrase)
        retired = None if old.name in revoked else _retired(old, known.get(old.name))
        replacements.append(
            Replacement(old, KeyEntry(name, old.roles, f"file:{PRIVATE}/{name}.pem"), retired)
        )
    path = keys.path / FILE
    rewrite(path, with_replacements(textfile.read(path, KeysError), replacements, str(path)))
    return replacements


def retire(keys: KeyDirectory, names: Iterable[str]) -> None:
    """List removed keys again as public keys, so that their signatures verify. Raises KeysError."""
    signed = keys.complete_targets().signed.targets
    paths = {key_usage(file).get("name"): path for path, file in signed.items()}
    in_use = {entry.name for entry in keys.keyring.keys if entry.uri}
    lines = [textfile.read(keys.path / FILE, KeysError)]
    for name in dict.fromkeys(names):
        if name not in paths or name in in_use:
            message = f"{name} is not a removed key of {', '.join(_OUTLIVE)}"
            raise KeysError(message, f"first replace its entry in {FILE}")
        role = key_usage(signed[paths[name]])["usage"]
        entry = KeyEntry(name, (role,), public=paths[name])
        if entry not in keys.keyring.keys:
            lines += entry.render()
    rewrite(keys.path / FILE, "\n".join(lines))


def with_replacements(text: str, replacements: Sequence[Replacement], where: str) -> str:
    """Return a keyring's text with replaced keys. Comments and all other settings are kept.

    Raises:
        KeysError: the text is laid out in a way that cannot be edited.
    """
    by_name = {replacement.old.name: replacement for replacement in replacements}
    before = parse_keyring(text, where)
    expected_keys = [new for old in before.keys for new in _successors(old, by_name)]
    edited = "".join(_edited(table, by_name) for table in _HEADER.split(f"{text.rstrip()}\n"))
    # The edit is textual, so check that it has changed the keys as intended, and nothing else.
    if parse_keyring(edited, where) != dataclasses.replace(before, keys=tuple(expected_keys)):
        raise KeysError(
            f"{where}: cannot edit the keys automatically",
            "write each key as a [[key]] table, with one setting on each line",
        )
    return edited


def _successors(old: KeyEntry, by_name: Mapping[str, Replacement]) -> list[KeyEntry]:
    """Return the entries that take the place of `old` in the keyring."""
    replacement = by_name.get(old.name)
    if replacement is None:
        return [old]
    return [entry for entry in (replacement.retired, replacement.new) if entry]


def _edited(table: str, by_name: Mapping[str, Replacement]) -> str:
    """Give a replaced key's table the new name and URI, and put the retired key before it."""
    if not _KEY_HEADER.match(table):
        return table
    replacement = by_name.get(tomllib.loads(table)["key"][0]["name"])
    if replacement is None:
        return table
    _header, name_line, _roles, uri_line, _blank = replacement.new.render()
    table = _FIELD.sub(lambda field: f"{name_line if field[1] == 'name' else uri_line}\n", table)
    retired_lines = replacement.retired.render() if replacement.retired else []
    return "\n".join([*retired_lines, table])


def _provide(
    uri: ServiceUri, base: Path, log: Callable[[str], None], *, create: bool = True
) -> ServiceSigner:
    key, is_new = provide_key(uri, base, KeyType.P256, create=create)
    log(f"created the key {key.uri}" if is_new else f"adopted the existing key {key.uri}")
    return ServiceSigner(key)


def _retired(old: KeyEntry, public: Key | None) -> KeyEntry | None:
    """Return a public-only entry for a replaced key, if its old signatures must still verify."""
    roles = tuple(role for role in old.roles if role in _OUTLIVE)
    if public is None or not roles:
        return None
    return KeyEntry(old.name, roles, public=f"{KEYS}/{public.keyid}.pem")


def _require_root_threshold(keys: KeyDirectory, entries: Sequence[KeyEntry]) -> None:
    """Refuse to remove the root keys that must sign the next root."""
    if not any("root" in entry.roles for entry in entries):
        return
    root = keys.complete_roots()[-1].signed
    known = keys.known_keys()
    role = root.roles["root"]
    current = {key.keyid for key in labelled_keys(root).values()} & set(role.keyids)
    kept = (entry.name for entry in keys.keyring.keys if entry not in entries)
    remaining = [name for name in kept if name in known and known[name].keyid in current]
    if len(remaining) < role.threshold:
        raise KeysError(
            f"the next root needs {role.threshold} signatures of the current root keys, "
            "and fewer would remain in the keyring",
            "replace one root key at a time, and sign each time; or first add a root key",
        )
