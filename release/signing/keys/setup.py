"""Create the initial keyring for `keys init`, and add a policy or a channel to an existing one.

A *policy* is the table `[qualification]`, which says what a release needs to enter a channel. A
*qualifier* is a key that signs test results. A *ceremony* is the signed root and targets metadata
in a key directory. *Test keys* are publicly known, and have a URI such as `test:root-1`.
"""

import itertools
import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from pathlib import Path

from tuf.api.exceptions import RepositoryError
from tuf.api.metadata import Metadata, Root

from release.rules.policy import QualificationPolicy
from release.signing.keys.errors import KeysError
from release.signing.keys.keyring import (
    ARTIFACTS,
    FILE,
    QUALIFIERS,
    KeyEntry,
    Keyring,
    load_keyring,
    parse_keyring,
    render_channel,
)
from release.signing.keys.source import generate
from release.signing.keys.testkeys import NAMES, QUALIFIER, is_test_key
from release.source_tree.settings import rewrite
from services.lib.text import textfile
from services.lib.trust.layout import CHANNELS, KEYS, labelled_keys

_TEN_YEARS = 3650
PRIVATE = "private"


def roles_of(name: str) -> tuple[str, ...]:
    """Derive the roles of a key from its name. `online-N` signs snapshot and timestamp."""
    kind = name.rpartition("-")[0]
    return ("snapshot", "timestamp") if kind == "online" else (kind,)


def next_name(name: str, taken: set[str]) -> str:
    """Return `stable-2` for `stable-1`. The metadata remembers names, so none is used twice."""
    stem = re.sub(r"-[0-9]+$", "", name)
    candidates = (f"{stem}-{number}" for number in itertools.count(2))
    return next(candidate for candidate in candidates if candidate not in taken)


def make_test_keyring(policy: QualificationPolicy | None = None) -> Keyring:
    """Return a keyring of test keys, with a qualifier if there is a policy.

    Root and targets are valid for ten years, because nobody is responsible for renewing them.
    """
    names = (*NAMES, QUALIFIER) if policy else NAMES
    keys = tuple(KeyEntry(name, roles_of(name), f"test:{name}") for name in names)
    days = {"root": _TEN_YEARS, "targets": _TEN_YEARS}
    return Keyring(keys, {"root": 2}, days, qualification=policy)


def generate_keyring(
    directory: Path,
    roots: int,
    threshold: int,
    passphrase: str,
    policy: QualificationPolicy | None = None,
    lines: Sequence[str] = (),
    provide: Callable[[Sequence[str]], Mapping[str, str]] | None = None,
) -> Keyring:
    """Generate a git-ignored key file for each role, and `roots` key files for the root role.

    `lines` are the channels that the brand defines. `provide` receives the names of the keys, and
    returns the URIs of those that are kept elsewhere and need no file.

    Raises:
        KeysError: the threshold cannot be met, or a key file already exists.
    """
    if not 1 <= threshold <= roots:
        raise KeysError(f"a threshold of {threshold} cannot be met by {roots} root keys")
    names = [f"root-{number}" for number in range(1, roots + 1)]
    names += ["targets-1", "online-1", *(f"{channel}-1" for channel in (*CHANNELS, *lines))]
    names.append(f"{ARTIFACTS}-1")
    if policy:
        names.append(QUALIFIER)
    uris = provide(names) if provide else {}
    entries = tuple(
        KeyEntry(name, roles_of(name), uris[name])
        if name in uris
        else _generate(directory, name, passphrase)
        for name in names
    )
    return Keyring(entries, {"root": threshold}, qualification=policy, lines=tuple(lines))


def add_policy(
    directory: Path, policy: QualificationPolicy, passphrase: str, certified: Iterable[str]
) -> KeyEntry | None:
    """Append a policy to a keyring that has none, and leave the rest of the file as it is.

    A policy needs a qualifier. If the keyring has none, one is added and returned: a test key if
    all other keys are test keys, and otherwise a new key file. If the keyring has one, None is
    returned.

    `certified` are the names of all keys that the metadata has ever listed. A name is never used
    twice, so if `qualifiers-1` is among them, the new key is `qualifiers-2`.

    Raises:
        KeysError: the keyring is missing or malformed, or the key file already exists.
    """
    keyring = load_keyring(directory)
    entry = None
    if not keyring.keys_for(QUALIFIERS):
        taken = {*certified, *(key.name for key in keyring.keys)}
        name = next_name(QUALIFIER, taken) if QUALIFIER in taken else QUALIFIER
        entry = KeyEntry(name, (QUALIFIERS,), f"test:{name}")
        if has_own_keys(directory):
            entry = _generate(directory, name, passphrase)
    _append(directory / FILE, [*(entry.render() if entry else ()), *policy.render()])
    return entry


def add_channel(directory: Path, name: str, passphrase: str, uri: str = "") -> KeyEntry:
    """Append a channel and its key to a keyring, and leave the rest of the file as it is.

    Without `uri`, the key is a file, which is generated unless an interrupted run has left it.

    Raises:
        KeysError: the keyring is missing or malformed, or has a key of that name.
    """
    key = f"{name}-1"
    entry = KeyEntry(key, (name,), uri or f"file:{PRIVATE}/{key}.pem")
    if not uri and not (directory / PRIVATE / f"{key}.pem").exists():
        entry = _generate(directory, key, passphrase)
    _append(directory / FILE, [*render_channel(name), *entry.render()])
    return entry


def _append(path: Path, lines: Sequence[str]) -> None:
    text = "\n".join([textfile.read(path, KeysError).rstrip(), "", *lines])
    parse_keyring(text, str(path))  # Fail before writing if the result would be invalid.
    rewrite(path, text)


def _generate(directory: Path, name: str, passphrase: str) -> KeyEntry:
    place = Path(PRIVATE) / f"{name}.pem"
    generate(directory / place, passphrase)
    (directory / PRIVATE / ".gitignore").write_text("*\n")
    return KeyEntry(name, roles_of(name), f"file:{place}")


def require_key_directory(directory: Path) -> None:
    """Check that a directory without a keyring contains only keys and ceremony files.

    Raises:
        KeysError: the directory contains unrelated files.
    """
    if not directory.is_dir() or (directory / FILE).exists():
        return
    for path in sorted(directory.iterdir()):
        known = path.name in (PRIVATE, KEYS) or path.suffix in (".pem", ".json", ".md")
        if not known and not path.name.startswith("."):
            raise KeysError(
                f"{directory} is not a key directory: it contains {path.name}",
                "choose an empty directory",
            )


def has_own_keys(directory: Path) -> bool:
    """Return whether any root or the keyring has a key that is no test key. Raises KeysError."""
    for path in directory.glob("*.root.json"):
        try:
            root = Metadata[Root].from_bytes(path.read_bytes()).signed
        except RepositoryError:
            return True  # It may have real keys, which `discard_test_keys` must not remove.
        if not all(map(is_test_key, labelled_keys(root).values())):
            return True
    if not (directory / FILE).exists():
        return False
    return not all(key.uri.startswith("test:") for key in load_keyring(directory).keys)


def discard_test_keys(directory: Path) -> bool:
    """Remove a ceremony that uses test keys. Return whether any file was removed.

    Anyone can sign with test keys, so chaining a new root to the old root would add no security.

    This does not check whose keys they are. The caller must first ask `has_own_keys`.
    """
    documents = [*directory.glob("*.root.json"), *directory.glob("*.targets.json")]
    paths = [*documents, *(directory / KEYS).glob("*.pem"), *directory.glob(FILE)]
    for path in paths:
        path.unlink()
    return bool(paths)


def write_keyring(directory: Path, keyring: Keyring) -> None:
    """Write the keyring file into a directory.

    Raises:
        KeysError: the directory already has a keyring.
    """
    directory.mkdir(parents=True, exist_ok=True)
    try:
        with (directory / FILE).open("x", encoding="utf-8") as file:
            file.write(keyring.render())
    except FileExistsError as error:
        raise KeysError(
            f"{directory} already has a keyring",
            "to change keys, rotate them",
            command="./strake keys rotate",
        ) from error
