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

_BUILT_FROM = re.compile(r"^Package: (\S+)\n(?:.+\n)*?Source: (\S+)", re.MULTILINE)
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
            f"{text} {counted(len(found), 'source package')}: {', '.join(map(str, found))}"
            for text, found in kinds
            if found
        ]


def update(directory: Path, packages: Iterable[LockedPackage], catalogue: Catalogue) -> Gaps:
    """Bring both files in `directory` up to date. Their entries are kept.

    The files of another architecture are in a subdirectory, and reuse the entries of its parent's.

    Raises:
        DebianError: the mirror is unreachable, or an index or a file is invalid.
    """
    controls = catalogue.controls(filter(sources.has_source, packages))
    directories = [directory] if catalogue.architecture == NATIVE else [directory.parent, directory]
    before = (row for each in directories for row in sources.load(each / sources.FILE).sources)
    lock = resolve(controls, SourceLock(sources=tuple(before)), catalogue)
    boot = {
        origins.source(control)
        for package, control in controls.items()
        if package.name.startswith(_BOOT_CODE)
    }
    wanted = boot.union(*map(origins.embedded, controls.values()))
    kept = {
        name: text for each in directories for name, text in _load_texts(each / NOTICES).items()
    }
    texts = _texts(wanted, kept, lock, catalogue)
    document = {"version": 1, "boot": sorted(map(str, boot)), "texts": texts}
    with as_store_error(directory / sources.FILE):
        files.write(directory / sources.FILE, sources.dump(lock).encode())
        files.write(directory / NOTICES, f"{json.dumps(document, indent=0)}\n".encode())
    return Gaps(
        tuple(each.source for each in lock.sources if not each.files),
        tuple(each for each in sorted(wanted) if str(each) not in texts),
    )


def resolve(
    controls: Mapping[LockedPackage, deb822.Stanza], before: SourceLock, catalogue: Catalogue
) -> SourceLock:
    """Return the source lock of packages. The indices are read only for what `before` lacks."""
    needed = sources.required(controls)
    known = {each.source: each.files for each in before.sources if each.files}
    known |= find(needed.keys() - known.keys(), catalogue)
    rows = (LockedSource(source, sets, known.get(source, ())) for source, sets in needed.items())
    return SourceLock(sources.fingerprint(controls), tuple(rows))


def find(wanted: Collection[Source], catalogue: Catalogue) -> dict[Source, tuple[SourceFile, ...]]:
    """Return the files of those wanted sources that the mirror's indices list."""
    found: dict[Source, tuple[SourceFile, ...]] = {}
    for index in catalogue.indices if wanted else ():
        catalogue.note(f"{index.suite.name}: source index")
        try:
            text = archive.fetch_sources(
                index, catalogue.mirror, catalogue.transport, catalogue.store
            )
        except MissingError:
            continue  # Many mirrors have only binary packages.
        found = dict(sources.listed(text, index.suite.archive, wanted)) | found
    return found


def _texts(
    wanted: Collection[Source],
    before: Mapping[str, str],
    lock: SourceLock,
    catalogue: Catalogue,
) -> dict[str, str]:
    """Return each source's copyright file: from before, from the source, or from a binary."""
    texts = {source: before.get(str(source), "") for source in sorted(wanted)}
    packaging = {
        each.source: file.download(each.source)
        for each in lock.sources
        if texts.get(each.source) == "" and (file := copyrights.packaging(each.files))
    }
    if packaging:
        catalogue.note(f"getting {counted(len(packaging), 'copyright file')}")
    absent = catalogue.fetch_available(packaging.values())
    for source, download in packaging.items():
        if download.sha256 not in absent:
            path = blob_path(catalogue.store, download.sha256)
            texts[source] = copyrights.from_source(path, download.name)
    for source, package in _binaries([each for each in texts if not texts[each]], catalogue):
        if not texts[source] and not catalogue.fetch_available([package]):
            path = blob_path(catalogue.store, package.sha256)
            texts[source] = copyrights.from_binary(path, package.name)
    # As a last resort, use the notice of another version of the same source.
    others = {source.name: (source.version, text) for source, text in texts.items() if text}
    for source in (each for each in texts if not texts[each] and each.name in others):
        version, text = others[source.name]
        texts[source] = f"This is the notice of version {version}, in place of its own.\n\n{text}"
    return {str(source): text for source, text in texts.items() if text}


def _binaries(
    wanted: Collection[Source], catalogue: Catalogue
) -> list[tuple[Source, LockedPackage]]:
    """Return the binary packages that were built from these sources, smallest first."""
    names = {each.name for each in wanted}
    for index in catalogue.indices if wanted else ():
        names |= {found[1] for found in _BUILT_FROM.finditer(index.packages) if found[2] in names}
    listed = (each for name in sorted(names) for each in catalogue.candidates.versions_of(name))
    found = ((origins.source(each.fields), each.locked(())) for each in listed)
    return sorted((each for each in found if each[0] in wanted), key=lambda each: each[1].size)


def _load_texts(path: Path) -> dict[str, str]:
    """Return the texts in the file, or none if it is missing or invalid, since it is rewritten."""
    try:
        return dict(json.loads(path.read_bytes())["texts"])
    except (OSError, ValueError, KeyError, TypeError):
        return {}
