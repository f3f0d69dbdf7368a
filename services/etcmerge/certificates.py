"""Rebuilds the CA store from the release's CAs and the administrator's.

The *selection* is the file that lists which of the release's CAs are trusted. The *store* is the
directory with the symlinks to the trusted CAs, and the *bundle* has them all in one file. A comment
in the bundle names the file that each certificate came from, unless it was appended by hand.

The administrator's own CAs are files in the store or in `_ANCHORS`. Those in `_BLOCKLISTS` are
never trusted.
"""

from __future__ import annotations

import os
import re
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace

from services.etcmerge import legacy, selection
from services.etcmerge.machine import RUNTIME, LocalFiles
from services.etcmerge.snapshot import EtcFile, Kind, Snapshot, encode
from services.lib import files
from services.lib.certificates import ca_store
from services.lib.certificates.ca_store import (
    BUNDLE,
    SELECTION,
    SHIPPED,
    STORE,
    Certificate,
    Source,
)
from services.lib.proc import ProgramError, run

LOCAL = "/usr/local/share/ca-certificates"
_ANCHORS = (LOCAL, "/etc/pki/ca-trust/source/anchors")
_BLOCKLISTS = ("/etc/pki/ca-trust/source/blocklist", "/etc/pki/ca-trust/source/blacklist")
_SUFFIXES = (*ca_store.STORE_SUFFIXES, ".der")
_HOOKS = "/etc/ca-certificates/update.d"
_FOR_HOOKS = f"{RUNTIME}/ca-changes"
"""The changes that `run_hooks` has yet to pass on, as lines of `+PATH` or `-PATH`."""
_HASH_LINK = re.compile(r"[0-9a-f]{8}\.\d+")
"""A name by which OpenSSL looks up a CA: the hash of its subject and a counter."""


@dataclass(slots=True)
class CaStoreReport:
    """The outcome of `update`. `errors` names the files that could not be used."""

    trusted: int = 0
    added: list[str] = field(default_factory=list)
    removed: list[str] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)
    errors: list[str] = field(default_factory=list)


def is_generated(name: str, entry: EtcFile) -> bool:
    """Return whether an entry of the store is a symlink that `update` maintains."""
    if entry.kind is not Kind.SYMLINK:
        return False
    to_source = entry.text.startswith(tuple(f"{top}/" for top in (SHIPPED, *_ANCHORS)))
    if _HASH_LINK.fullmatch(name):
        within_store = "/" not in entry.text.removeprefix(f"{STORE}/")
        return to_source or within_store
    return to_source and name.endswith(".pem")


def update(
    machine: LocalFiles,
    base: Snapshot,
    image: Snapshot,
    *,
    at_boot: bool = False,
    all_shipped: bool = False,
) -> CaStoreReport:
    """Bring the selection, the symlinks and the bundle up to date, in this order.

    Args:
        at_boot: keep the certificates whose file is missing, because it may be on a disk that is
            not mounted yet.
        all_shipped: trust the shipped CAs that the selection distrusts, too.
    """
    report = CaStoreReport()
    store = _read_store(machine)
    previous = list(ca_store.read_bundle(_content(machine, BUNDLE)))
    bundled_paths = {path for path, _ in previous}
    chosen = _select(machine, base, image, store, bundled_paths)
    report.warnings += [
        f"{SELECTION}: {line} names no CA of this release" for line in chosen.unknown
    ]
    if not chosen.trusted:
        report.warnings.append(f"{SELECTION} trusts none of the release's CAs")

    shipped = _parse(machine, _find(machine, [SHIPPED], report), report)
    own = _parse(machine, [*_find(machine, _ANCHORS, report), *_own_files(machine, store)], report)
    blocked = _parse(machine, _find(machine, _BLOCKLISTS, report), report)
    if not all_shipped:
        distrusted = selection.names(chosen.text) - chosen.trusted
        blocked += [source for source in shipped if _name(source.path) in distrusted]
    own += _adopt(machine, previous, base, [*shipped, *own, *blocked], report)
    if at_boot:
        own += _unreachable(machine, previous)
    own.sort(key=lambda source: source.path)
    sources = list(_without([*shipped, *own], _fingerprints(blocked)))

    _write_links(machine, store, sources)
    _write_bundle(machine, sources, report)
    before = {certificate.fingerprint: path for path, certificate in previous}
    after = {c.fingerprint: source.path for source in sources for c in source.certificates}
    report.trusted = len(after)
    report.added = [path for key, path in after.items() if key not in before]
    report.removed = [path for key, path in before.items() if key not in after]
    _queue_for_hooks(machine, report)
    machine.stamp("certificates")
    return report


def run_hooks(machine: LocalFiles) -> list[str]:
    """Pass the changes since the last call to Debian's hooks. Return a message for each failure."""
    queue = machine.path(_FOR_HOOKS)
    if not queue.exists():
        return []
    failures = []
    for hook in run(["run-parts", "--test", machine.path(_HOOKS)]).text.splitlines():
        try:
            done = run([hook], stdin=queue.read_bytes(), base=os.environ)
            print(done.text, end="")
        except ProgramError as error:
            failures.append(error.message)
    queue.unlink()
    return failures


def _select(
    machine: LocalFiles,
    base: Snapshot,
    image: Snapshot,
    store: Mapping[str, EtcFile],
    bundled: Collection[str],
) -> selection.CaSelection:
    """Update the file that lists which shipped CAs are trusted, and return the selection."""
    default = image[SELECTION]
    path = machine.resolve(SELECTION)
    local = machine.read(path)
    unlinked = _unlinked(default, store, bundled)
    text = (local or default).text
    chosen = selection.update(text, base.get(SELECTION, default).text, default.text, unlinked)
    if local is None or (local.kind is Kind.FILE and chosen.text != text):
        machine.put(path, replace(local or default, content=encode(chosen.text)))
    return chosen


def _unlinked(default: EtcFile, store: Mapping[str, EtcFile], bundled: Collection[str]) -> set[str]:
    """Return the CAs whose symlink was deleted or masked. As on CoreOS, that distrusts them."""
    links = {name: store.get(ca_store.link_name(name)) for name in selection.names(default.text)}
    masked = {name for name, link in links.items() if link and link.text in ("", "/dev/null")}
    missing = {name for name, link in links.items() if link is None}
    # A CA is in the bundle only after its symlink was made, so a power cut deletes none.
    deleted = {name for name in missing if f"{SHIPPED}/{name}" in bundled}
    # If half of the links or more are gone, the store was damaged, and not edited.
    is_damage = 2 * len(deleted) >= len(links)
    return masked if is_damage else masked | deleted


def _read_store(machine: LocalFiles) -> dict[str, EtcFile]:
    directory = machine.path(STORE)
    names = sorted(os.listdir(directory)) if directory.is_dir() else []
    return {name: entry for name in names if (entry := machine.read(f"{STORE}/{name}"))}


def _own_files(machine: LocalFiles, store: Mapping[str, EtcFile]) -> Iterator[str]:
    for name, entry in store.items():
        path = f"{STORE}/{name}"
        if name.endswith(ca_store.STORE_SUFFIXES) and not is_generated(name, entry):
            is_bundle = machine.resolve(path) == machine.resolve(BUNDLE)
            if not is_bundle and not name.startswith(".") and _content(machine, path):
                yield path


def _find(machine: LocalFiles, directories: Iterable[str], report: CaStoreReport) -> Iterator[str]:
    for directory in directories:
        top = machine.path(directory)
        walk = os.walk(top, followlinks=True)
        visible_files = (
            f"{parent}/{name}" for parent, _, names in walk for name in names if name[0] != "."
        )
        for file in sorted(visible_files):
            path = directory + file.removeprefix(str(top))
            if path.lower().endswith(_SUFFIXES):
                yield path
            else:
                report.warnings.append(f"{path} is ignored: its name does not end in .crt or .pem")


def _parse(machine: LocalFiles, paths: Iterable[str], report: CaStoreReport) -> list[Source]:
    sources = []
    for path in paths:
        try:
            source = ca_store.parse(path, _content(machine, path))
        except ca_store.CertificateError as error:
            report.errors.append(error.message)
            continue
        if source.certificates:
            sources.append(source)
        elif not path.startswith(f"{STORE}/"):  # DH parameters and CRLs are commonly kept there.
            report.errors.append(f"{path} contains no certificate")
    return sources


def _adopt(
    machine: LocalFiles,
    previous: Iterable[tuple[str, Certificate]],
    base: Snapshot,
    sources: Iterable[Source],
    report: CaStoreReport,
) -> Iterator[Source]:
    """Save each certificate that was appended to the bundle by hand in a file of its own."""
    old = ca_store.read_bundle(base[BUNDLE].content if BUNDLE in base else b"")
    known = _fingerprints(sources) | {certificate.fingerprint for _, certificate in old}
    for source_path, certificate in previous:
        fingerprint = certificate.fingerprint
        if source_path:
            continue  # It came from a file.
        # A CA that an earlier release shipped was not appended by hand, and must not be revived.
        if fingerprint in known or legacy.shipped_ca(fingerprint) or not certificate.is_valid():
            continue
        known.add(fingerprint)
        path = f"{LOCAL}/from-bundle-{fingerprint[:16]}.crt"
        machine.put(path, EtcFile(certificate.pem()))
        report.warnings.append(f"a certificate that was only in {BUNDLE} is now kept in {path}")
        yield Source(path, certificate.pem(), (certificate,))


def _unreachable(
    machine: LocalFiles, previous: Iterable[tuple[str, Certificate]]
) -> Iterator[Source]:
    """Yield the bundle's certificates whose file may be on a disk that is not mounted yet."""
    for path, certificate in previous:
        file = machine.path(path)
        if not file.exists() and (path.startswith(f"{LOCAL}/") or file.is_symlink()):
            yield Source(path, certificate.pem(), (certificate,))


def _without(sources: Iterable[Source], blocked: Collection[str]) -> Iterator[Source]:
    for source in sources:
        allowed = tuple(c for c in source.certificates if c.fingerprint not in blocked)
        if allowed:
            yield replace(source, certificates=allowed)


def _write_links(
    machine: LocalFiles, store: Mapping[str, EtcFile], sources: Iterable[Source]
) -> None:
    generated = {name for name, entry in store.items() if is_generated(name, entry)}
    taken = store.keys() - generated
    wanted = ca_store.links(sources, taken)
    for name, target in wanted.items():
        if name not in taken and store.get(name) != EtcFile.symlink(target):
            machine.put(f"{STORE}/{name}", EtcFile.symlink(target))
    for name in sorted(generated - wanted.keys()):
        machine.put(f"{STORE}/{name}", None)
    if wanted:
        machine.attempt(lambda: files.sync_directory(machine.path(STORE)))


def _write_bundle(machine: LocalFiles, sources: Iterable[Source], report: CaStoreReport) -> None:
    current = machine.read(BUNDLE)
    content = ca_store.bundle(sources)
    if current and current.kind is Kind.SYMLINK and _content(machine, BUNDLE):
        report.errors.append(f"{BUNDLE} is a symlink to {current.text}, so it is not updated")
    elif current != EtcFile(content):
        # Copy the selection to STATE. After a rollback to a release that does not ship the file,
        # Debian's update-ca-certificates would otherwise drop all public CAs.
        machine.attempt(lambda: os.utime(machine.path(SELECTION), follow_symlinks=False))
        machine.put(BUNDLE, EtcFile(content))


def _queue_for_hooks(machine: LocalFiles, report: CaStoreReport) -> None:
    if not any(machine.path(_HOOKS).glob("*")):
        return
    with machine.path(_FOR_HOOKS).open("ab") as queue:
        queue.writelines(_hook_lines("+", report.added))
        queue.writelines(_hook_lines("-", report.removed))


def _hook_lines(sign: str, paths: Iterable[str]) -> Iterator[bytes]:
    for path in dict.fromkeys(filter(None, paths)):
        link = path if path.startswith(STORE) else f"{STORE}/{ca_store.link_name(path)}"
        yield encode(f"{sign}{link}\n")


def _content(machine: LocalFiles, path: str) -> bytes:
    file = machine.path(path)
    return file.read_bytes() if file.is_file() else b""


def _name(path: str) -> str:
    return path.removeprefix(f"{SHIPPED}/")


def _fingerprints(sources: Iterable[Source]) -> set[str]:
    return {certificate.fingerprint for source in sources for certificate in source.certificates}
