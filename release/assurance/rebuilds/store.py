"""Storage for rebuilder statements. `services.lib.trust.statements` describes the layout."""

import datetime
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

from release.assurance.rebuilds.signer import self_verified
from release.assurance.rebuilds.statement import parse_report
from release.assurance.rebuilds.tally import Tally, tally
from release.errors import ReleaseError
from release.manifest import Manifest
from release.repository import store as repositories
from release.repository.statements import Fetch, StatementFolder
from release.signing.sigstore import Verifier, parse_bundle
from services.lib.release.version import Version
from services.lib.trust import statements

REPRODUCTIONS = StatementFolder(statements.FOLDER, max_statements=statements.MAX_LISTED)

_MAX_COPIED = 4096
_MAX_COPIED_BYTES = 64 << 20
"""The limits for the statements about one release that a copy of the repository takes."""


class Store:
    """The rebuilder statements in a repository."""

    def __init__(self, repository: Path) -> None:
        self.directory = repository / REPRODUCTIONS.name
        self._repository = repositories.Store(repository)

    def add(self, version: Version, bundle: bytes) -> Path:
        """Store a statement durably and return its path. Adding it again has no effect.

        The newest statement of each key also has a copy at a path that is named after the key.
        """
        path = REPRODUCTIONS.add(self._repository, version, bundle)
        key = statements.claimed_key_id(bundle)
        finished = _finished(bundle, version)
        if key is not None and finished is not None:
            copy = self._repository.directory / statements.path_by_key(version, key)

            def newer(old: bytes | None) -> bytes:
                if not old:
                    return bundle
                old_finished = _finished(old, version)
                return old if old_finished and old_finished > finished else bundle

            self._repository.update(copy, newer)
        return path

    def tally(self, manifest: Manifest, rebuilders: Verifier) -> Tally:
        """Count the statements about this exact release that trusted keys have signed."""
        return tally(manifest, REPRODUCTIONS.read(self._repository, manifest.version), rebuilders)


def fetch_statements(version: Version, fetch: Fetch) -> Iterator[tuple[str, bytes]]:
    """Yield the file name and content of each statement that a repository has for a version."""
    return REPRODUCTIONS.fetch(version, fetch)


def copy_statements(version: Version, fetch: Fetch) -> bool:
    """Fetch every file that a copy of the repository needs. Return False if there are too many.

    The contents are not kept here, so `fetch` must store them.
    """
    keys = set()
    size = 0
    folder = replace(REPRODUCTIONS, max_statements=_MAX_COPIED)
    for count, (_, bundle) in enumerate(folder.fetch(version, fetch), 1):
        size += len(bundle)
        if (key := statements.claimed_key_id(bundle)) and key not in keys:
            keys.add(key)
            size += len(fetch(statements.path_by_key(version, key), statements.MAX_BYTES) or b"")
        if size > _MAX_COPIED_BYTES or count == _MAX_COPIED:
            return False
    return True


def _finished(bundle: bytes, version: Version) -> datetime.datetime | None:
    """Return when a rebuild ended, if the key that the bundle names has signed a report of it."""
    try:
        statement = self_verified(parse_bundle(bundle, ""), where="")
        report = parse_report(statement, where="")
    except ReleaseError:
        return None
    return report.finished.astimezone(datetime.UTC) if report.version == version else None
