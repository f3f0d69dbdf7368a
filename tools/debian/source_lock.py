"""Write the two files that accompany a lock: `sources.lock` and `notices.json`.

`notices.json` has the copyright files that the build cannot find in the image's packages: those of
statically linked code, of the kernel and of the boot loader. They are committed, so that a build
needs no source package.
"""

from __future__ import annotations

import json
import re
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path

from services.lib import files
from services.lib.text.plural import counted
from tools.debian import archive, copyrights, deb822, origins, sources
from tools.debian.catalogue import Catalogue
from tools.debian.errors import MissingError
from tools.debian.lock import NATIVE, LockedPackage
from tools.debian.origins import Source
from tools.debian.sources import LockedSource, SourceFile, SourceLock
from tools.debian.store import as_store_error, blob_path

NOTICES = "notices.json"

_BUILT_FROM = re.compile(
    r"^Package: (?P<binary>\S+)\n(?:.+\n)*?Source: (?P<source>\S+)", re.MULTILINE
)
_BOOT_CODE = ("linux-source-", "grub-pc-bin", "shim-signed")
"""The packages whose code is on the disk, but outside the root file system."""


@dataclass(frozen=True, slots=True)
class Gaps:
    """The sources that no index lists, and those whose notice could not be obtained."""

    unlisted: tuple[Source, ...] = ()
    without_notice: tuple[Source, ...] = ()

    def lines(self) -> list[str]:
        """Return a warning for each kind of gap."""
        kinds = (
            ("the mirror does not list", self.unlisted),
            ("no copyright notice could be obtained for", self.without_notice),
        )
        return [
            f"{text} {counted(len(lacking), 'source package')}: {', '.join(map(str, lacking))}"
            for text, lacking in kinds
            if lacking
        ]


def update(directory: Path, packages: Iterable[LockedPackage], catalogue: Catalogue) -> Gaps:
    """Bring both files in `directory` up to date.

    An entry that is still needed is taken from the old files, and is not looked up again. For
    arm64, `directory` is a subdirectory, and the entries of the x86-64 files in its parent are
    reused too. `catalogue` gives access to the mirror and its indices.

    Raises:
        DebianError: the mirror is unreachable, or an index or a file is invalid.
    """
    controls = catalogue.controls(filter(sources.has_source, packages))
    directories = [directory] if catalogue.architecture == NATIVE else [directory.parent, directory]
    before = (row for folder in directories for row in sources.load(folder / sources.FILE).sources)
    lock = resolve(controls, SourceLock(sources=tuple(before)), catalogue)
    boot = {
        origins.source(control)
        for package, control in controls.items()
        if package.name.startswith(_BOOT_CODE)
    }
    wanted = boot.union(*map(origins.embedded, controls.values()))
    kept = {
        name: text for folder in directories for name, text in _load_texts(folder / NOTICES).items()
    }
    texts = _texts(wanted, kept, lock, catalogue)
    document = {"version": 1, "boot": sorted(map(str, boot)), "texts": texts}
    with as_store_error(directory / sources.FILE):
        files.write(directory / sources.FILE, sources.dump(lock).encode())
        files.write(directory / NOTICES, f"{json.dumps(document, indent=0)}\n".encode())
    return Gaps(
        unlisted=tuple(row.source for row in lock.sources if not row.files),
        without_notice=tuple(source for source in sorted(wanted) if str(source) not in texts),
    )


def resolve(
    controls: Mapping[LockedPackage, deb822.Stanza], before: SourceLock, catalogue: Catalogue
) -> SourceLock:
    """Return the source lock of packages. The indices are read only for what `before` lacks."""
    needed = sources.required(controls)
    known = {row.source: row.files for row in before.sources if row.files}
    known |= find(needed.keys() - known.keys(), catalogue)
    rows = (LockedSource(source, sets, known.get(source, ())) for source, sets in needed.items())
    return SourceLock(sources.fingerprint(controls), tuple(rows))


def find(wanted: Collection[Source], catalogue: Catalogue) -> dict[Source, tuple[SourceFile, ...]]:
    """Return the files of those wanted sources that the mirror's indices list."""
    if not wanted:
        return {}
    listed: dict[Source, tuple[SourceFile, ...]] = {}
    for index in catalogue.indices:
        catalogue.note(f"{index.suite.name}: source index")
        try:
            text = archive.fetch_sources(
                index, catalogue.mirror, catalogue.transport, catalogue.store
            )
        except MissingError:
            continue  # Many mirrors have only binary packages.
        # An earlier suite takes precedence.
        listed = dict(sources.listed(text, index.suite.archive, wanted)) | listed
    return listed


def _texts(
    wanted: Collection[Source],
    before: Mapping[str, str],
    lock: SourceLock,
    catalogue: Catalogue,
) -> dict[str, str]:
    """Return the copyright file of each source for which one can be found, by `NAME VERSION`.

    These places are tried in order: `before`, which has the texts of the old notices.json; the file
    of the source package that has its `debian` directory; a binary package built from the source;
    and another wanted version of the same source. A text is "" until it is
    found.
    """
    texts = {source: before.get(str(source), "") for source in sorted(wanted)}
    _fill_from_source_packages(texts, lock, catalogue)
    _fill_from_binary_packages(texts, catalogue)
    _fill_from_other_versions(texts)
    return {str(source): text for source, text in texts.items() if text}


def _fill_from_source_packages(
    texts: dict[Source, str], lock: SourceLock, catalogue: Catalogue
) -> None:
    packaging = {
        row.source: file.download(row.source)
        for row in lock.sources
        if texts.get(row.source) == "" and (file := copyrights.packaging(row.files))
    }
    if packaging:
        catalogue.note(f"getting {counted(len(packaging), 'copyright file')}")
    absent = catalogue.fetch_available(packaging.values())
    for source, download in packaging.items():
        if download.sha256 not in absent:
            path = blob_path(catalogue.store, download.sha256)
            texts[source] = copyrights.from_source(path, download.name)


def _fill_from_binary_packages(texts: dict[Source, str], catalogue: Catalogue) -> None:
    still_missing = [source for source, text in texts.items() if not text]
    for source, package in _binaries(still_missing, catalogue):
        # `fetch_available` returns the files that it could not get, so an empty result is success.
        if not texts[source] and not catalogue.fetch_available([package]):
            path = blob_path(catalogue.store, package.sha256)
            texts[source] = copyrights.from_binary(path, package.name)


def _fill_from_other_versions(texts: dict[Source, str]) -> None:
    others = {source.name: (source.version, text) for source, text in texts.items() if text}
    for source in texts:
        if texts[source] or source.name not in others:
            continue
        version, text = others[source.name]
        texts[source] = f"This is the notice of version {version}, in place of its own.\n\n{text}"


def _binaries(
    wanted: Collection[Source], catalogue: Catalogue
) -> list[tuple[Source, LockedPackage]]:
    """Return the binary packages that were built from these sources, smallest first."""
    if not wanted:
        return []
    # A binary package has no Source field if it has the name of its source.
    names = {source.name for source in wanted}
    for index in catalogue.indices:
        names |= {
            stanza["binary"]
            for stanza in _BUILT_FROM.finditer(index.packages)
            if stanza["source"] in names
        }
    listed = (
        candidate for name in sorted(names) for candidate in catalogue.candidates.versions_of(name)
    )
    built = ((origins.source(candidate.fields), candidate.locked(sets=())) for candidate in listed)
    pairs = [(source, package) for source, package in built if source in wanted]
    return sorted(pairs, key=lambda pair: pair[1].size)


def _load_texts(path: Path) -> dict[str, str]:
    """Return the texts in the file, or none if it is missing or invalid, since it is rewritten."""
    try:
        return dict(json.loads(path.read_bytes())["texts"])
    except (OSError, ValueError, KeyError, TypeError):
        return {}
