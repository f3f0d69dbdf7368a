"""Count the rebuilders who have reproduced the files that a machine is about to install.

TUF shows that the vendor has published a file. A rebuilder's statement shows that the file is what
the release's commit builds. The owner chooses the rebuilders (`services.lib.release.rebuilders`),
and nothing in the repository can add one.

What always holds: `require` returns only if, for each file, enough distinct rebuilders have signed
its name and digest with keys that the vendor does not sign with. Only a key's newest statement
counts.
"""

from __future__ import annotations

import datetime
import shutil
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import Path

from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    PublicFormat,
    load_pem_public_key,
)

from services.lib import files
from services.lib.errors import StrakeError
from services.lib.release.rebuilders import (
    DIRECTORY,
    KEY,
    Rebuilder,
    RebuilderPolicy,
    RebuilderPolicyError,
)
from services.lib.release.version import Version
from services.lib.text.plural import counted
from services.lib.trust import statements
from services.lib.trust.errors import EndlessDataError
from services.lib.trust.layout import KEYS, Blob, custom_fields, labelled_keys
from services.lib.trust.session import CLOCK_TOLERANCE, Session, Target

_KEPT_RELEASES = 24
"""The number of releases whose statements stay on the machine."""
_NAMED_FILES = 3

_Digests = Mapping[str, str]


class NotReproducedError(StrakeError):
    """Too few rebuilders have reproduced a file so far.

    Attributes:
        signed: the lowest number of rebuilders among the files.
        disputed: whether a rebuilder has built one of the files with another digest.
    """

    def __init__(
        self, message: str, hint: str, version: Version, signed: int, *, disputed: bool
    ) -> None:
        super().__init__(message, hint)
        self.version = version
        self.signed = signed
        self.disputed = disputed


def require(
    session: Session, channel: str, version: Version, needed: Iterable[Blob | Target]
) -> None:
    """Check files of a release against the policy of the session's source, if it has one.

    Raises:
        NotReproducedError: the policy is not met yet.
        RebuilderPolicyError: it is invalid, or can never be met.
        TrustError: the repository cannot be read.
    """
    policy = session.source.rebuilder_policy
    if policy.error is not None:
        raise RebuilderPolicyError(
            f"nothing is installed: {policy.error.message}", policy.error.hint
        )
    if not policy.required:
        return
    wanted = {_name(file): file.sha256 for file in needed}
    rebuilders = _independent(policy, _vendor_keys(session, channel, version, wanted))
    owners = {key: rebuilder for rebuilder in rebuilders for key in rebuilder.keys}
    kept = _Kept(session.source.kept_statements, version)
    rebuilds_by_key: dict[bytes, list[statements.Rebuild]] = {}
    latest_credible = datetime.datetime.now(datetime.UTC) + CLOCK_TOLERANCE
    error = None
    # Each batch adds to the statements so far. The next is downloaded only if they do not suffice.
    for batch in _candidates(session, version, owners, kept):
        for key, rebuild in _verified(batch, version):
            rebuilds_by_key.setdefault(key, []).append(rebuild)
        digests_by_rebuilder: dict[Rebuilder, list[_Digests]] = {
            rebuilder: [] for rebuilder in rebuilders
        }
        for key, rebuilds in rebuilds_by_key.items():
            rebuild = statements.decisive(rebuilds, latest_credible)
            digests_by_rebuilder[owners[key]].append(rebuild.digests)
            kept.put(key, rebuild.bundle)
        error = shortfall(version, wanted, policy.required, digests_by_rebuilder)
        if not error:
            return
    if error:
        raise error


def _verified(
    batch: Iterable[tuple[bytes, bytes]], version: Version
) -> Iterator[tuple[bytes, statements.Rebuild]]:
    for key, bundle in batch:
        if rebuild := statements.verified(bundle, key, version):
            yield key, rebuild


def shortfall(
    version: Version,
    wanted: _Digests,
    required: int,
    found: Mapping[Rebuilder, Sequence[_Digests]],
) -> NotReproducedError | None:
    """Return what is missing, given the digests in each rebuilder's verified statements."""
    agreed = {
        rebuilder: {
            name for digests in built for name in wanted if digests.get(name) == wanted[name]
        }
        for rebuilder, built in found.items()
    }
    counts = {name: sum(name in names for names in agreed.values()) for name in wanted}
    short_files = {name for name, count in counts.items() if count < required}
    if not short_files:
        return None
    reasons, disputed = _why_short(short_files, agreed, found)
    signed = min(counts.values())
    hint = (
        "ask the vendor and the rebuilder why the builds differ"
        if disputed
        else "the machine checks again by itself; a mirror, registry or medium must be copied again"
        " once the statements are published"
    )
    return NotReproducedError(
        f"{version} waits for rebuilders: {signed} of {required} have reproduced it;"
        f" {'; '.join(reasons)}",
        hint,
        version,
        signed,
        disputed=disputed,
    )


def _why_short(
    short_files: set[str],
    agreed: Mapping[Rebuilder, set[str]],
    found: Mapping[Rebuilder, Sequence[_Digests]],
) -> tuple[list[str], bool]:
    """Return why rebuilders have not confirmed the files, and whether one got another digest."""
    silent = []
    reasons = []
    disputed = False
    for rebuilder, built in found.items():
        lacking = short_files - agreed[rebuilder]
        if different := {name for name in lacking for digests in built if digests.get(name)}:
            reasons.append(f"{rebuilder.name} got another digest for {_some(different)}")
            disputed = True
        elif lacking and built:
            reasons.append(f"{rebuilder.name} has not built {_some(lacking)}")
        elif lacking:
            silent.append(rebuilder.name)
    if silent:
        reasons.append(f"no statement from {', '.join(silent)}")
    return reasons, disputed


def _some(names: set[str]) -> str:
    more = len(names) - _NAMED_FILES
    return ", ".join(sorted(names)[:_NAMED_FILES]) + (f" and {more} more" if more > 0 else "")


def _name(file: Blob | Target) -> str:
    return file.name if isinstance(file, Blob) else file.path.rpartition("/")[2]


def _independent(policy: RebuilderPolicy, vendor: set[str]) -> list[Rebuilder]:
    """Return the rebuilders that have none of the vendor's keys. Raises RebuilderPolicyError."""
    of_vendor = [
        rebuilder
        for rebuilder in policy.rebuilders
        if vendor.intersection(map(statements.key_id, rebuilder.keys))
    ]
    others = [rebuilder for rebuilder in policy.rebuilders if rebuilder not in of_vendor]
    if len(others) < policy.required:
        raise RebuilderPolicyError(
            f"{KEY}={policy.required} cannot be met: the release's own key does not count"
            f" ({', '.join(rebuilder.name for rebuilder in of_vendor)}), which leaves"
            f" {counted(len(others), 'rebuilder')}",
            f"add the public key of an independent rebuilder to {DIRECTORY}",
        )
    return others


def _vendor_keys(session: Session, channel: str, version: Version, names: _Digests) -> set[str]:
    """Return the IDs of the keys that sign the repository's metadata and releases.

    The metadata no longer lists a key that was replaced, so one file's signature is read as well.
    """
    keys = (*labelled_keys(session.root).values(), *labelled_keys(session.targets).values())
    pems = [str(key.keyval.get("public", "")).encode() for key in keys]
    for path, file in session.targets.targets.items():
        if not path.startswith(f"{KEYS}/"):
            continue
        usage = custom_fields(file.custom).get("usage")
        if usage == "artifacts" and (target := session.find(path)):
            pems.append(session.read(target))
    key_ids = set()
    for pem in pems:
        with suppress(ValueError, UnsupportedAlgorithm):  # Ed25519 keys are not in PEM.
            key = load_pem_public_key(pem)
            der = key.public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)
            key_ids.add(statements.key_id(der))
    signatures = {name + statements.SUFFIX for name in names}
    for target in session.files(channel, version):
        if _name(target) in signatures and target.size <= statements.MAX_BYTES:
            return key_ids | {statements.claimed_key_id(session.read(target)) or ""}
    return key_ids


def _candidates(
    session: Session, version: Version, keys: Collection[bytes], kept: _Kept
) -> Iterator[list[tuple[bytes, bytes]]]:
    """Yield unverified statements with their keys, in batches that can each be judged.

    The first batch has the statements that the machine has kept, and the repository's copy of each
    key's newest statement. The second has those that the repository's index lists. Older publishers
    wrote no copies. There is then only one batch, because the index may list a newer statement than
    a kept one.
    """
    by_id = {statements.key_id(key): key for key in keys}
    copies = [
        (key, _download(session, statements.path_by_key(version, name)))
        for name, key in by_id.items()
    ]
    batch = [*((key, kept.get(key)) for key in keys), *copies]
    if any(bundle for _, bundle in copies):
        yield batch
        batch = []
    index = _download(session, statements.index_path(version))
    for path in statements.listed_paths(version, index):
        bundle = _download(session, path)
        if key := by_id.get(statements.claimed_key_id(bundle) or ""):
            batch.append((key, bundle))
    yield batch


def _download(session: Session, path: str) -> bytes:
    """Return a file outside TUF, or nothing if it is missing or too large to be a statement."""
    try:
        return session.unsigned(path, statements.MAX_BYTES) or b""
    except EndlessDataError:
        return b""


class _Kept:
    """Each key's newest statement so far. They are verified again at each use.

    With them, a release that came from a medium stays staged while the mirror lacks the statements.
    """

    def __init__(self, top: Path | None, version: Version) -> None:
        self._directory = top / str(version) if top else None

    def get(self, key: bytes) -> bytes:
        with suppress(OSError):
            return (self._directory / _file(key)).read_bytes() if self._directory else b""
        return b""

    def put(self, key: bytes, bundle: bytes) -> None:
        if self._directory is None or self.get(key) == bundle:
            return
        with suppress(OSError):  # The repository still has it.
            self._directory.mkdir(parents=True, exist_ok=True)
            files.write(self._directory / _file(key), bundle)
            others = [path for path in self._directory.parent.iterdir() if path != self._directory]
            others.sort(key=lambda path: path.stat().st_mtime_ns, reverse=True)
            for old in others[_KEPT_RELEASES - 1 :]:
                shutil.rmtree(old)


def _file(key: bytes) -> str:
    return statements.key_id(key) + statements.SUFFIX
