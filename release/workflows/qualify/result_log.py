"""A qualification's results. Each is written as soon as its check ends, so a run can resume.

Results about the work tree are unsigned, and stay in the run's directory. Results about a release
are signed, and can be added to the release repository, where they decide whether the release may
enter a channel. Such a result *counts* only if it is about that very release, and one of the
*qualifiers* has signed it. Those are the keys that the repository trusts to sign test results.
"""

import hashlib
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

from release.assurance.qualification.evidence import RESULTS, read, weigh
from release.assurance.qualification.statement import parse_result, statement
from release.manifest import Manifest
from release.repository import Store
from release.repository.statements import MAX_STATEMENT_SIZE, read_directory
from release.rules.checks import Results
from release.rules.result import Result
from release.signing.sigstore import SUFFIX, ArtifactSigner, BundleError, Verifier, parse_statement
from release.workflows.qualify.errors import QualifyError
from release.workflows.qualify.report import JUNIT
from services.lib import files

FOLDER = "results"


class ResultLog:
    """Unsigned results about a work tree, in a run's directory.

    Attributes:
        release: the digest of what is tested. Results about anything else are ignored.
    """

    def __init__(self, directory: Path, release: str) -> None:
        self.folder = directory / FOLDER
        self.release = release
        self._results: dict[str, Result] = {}
        for path in sorted(self.folder.glob("*.unsigned.json")):
            with suppress(BundleError):
                data = path.read_bytes()
                self._remember(data, parse_result(parse_statement(data, path.name), path.name))

    @property
    def results(self) -> Results:
        """The results, by the SHA-256 of their files."""
        return self._results

    def add(self, result: Result) -> None:
        """Store a result durably."""
        data = statement(result)
        self._write(f"{hashlib.sha256(data).hexdigest()[:16]}.unsigned.json", data)
        self._remember(data, result)

    def _write(self, name: str, data: bytes) -> None:
        self.folder.mkdir(parents=True, exist_ok=True)
        files.write(self.folder / name, data)

    def _remember(self, data: bytes, result: Result) -> None:
        if result.release == self.release:
            self._results[hashlib.sha256(data).hexdigest()] = result


class SignedResultLog(ResultLog):
    """Signed results about a release: those of its repository, and those of a run's directory.

    Attributes:
        bundles: the signed files, by their SHA-256.
        rejected: why each other result in the repository does not count.
    """

    def __init__(
        self,
        directory: Path,
        manifest: Manifest,
        published: Iterable[tuple[str, bytes]],
        qualifiers: Verifier,
    ) -> None:
        self.folder = directory / FOLDER
        self.release = manifest.digest
        self._version = manifest.version
        self._qualifiers = qualifiers
        theirs = weigh(self.release, published, qualifiers)
        self._results = dict(theirs.results)
        self.bundles = dict(theirs.bundles)
        self.include(read_directory(self.folder))
        self.rejected = theirs.rejected
        self._published = set(theirs.bundles)
        self._signer: ArtifactSigner | None = None
        self._store: Store | None = None

    @property
    def unpublished(self) -> int:
        """The number of results that the repository lacks."""
        return len(self.bundles.keys() - self._published)

    def include(self, named_files: Iterable[tuple[str, bytes]]) -> None:
        """Count the valid results among files that the repository's index may not list."""
        new = (
            (name, data)
            for name, data in named_files
            if hashlib.sha256(data).hexdigest() not in self.bundles
        )
        evidence = weigh(self.release, new, self._qualifiers)
        self._results.update(evidence.results)
        self.bundles.update(evidence.bundles)

    def sign_with(self, signer: ArtifactSigner) -> None:
        """Set the signer of new results."""
        self._signer = signer

    def publish_to(self, store: Store) -> None:
        """Add the results that a repository lacks to it, now and whenever a check ends."""
        self._store = store
        for digest in sorted(self.bundles.keys() - self._published):
            RESULTS.add(store, self._version, self.bundles[digest])
            self._published.add(digest)

    def add(self, result: Result) -> None:
        """Sign a result and store it durably."""
        assert self._signer is not None
        self._add_signed(self._signer.sign_statement(statement(result)), result.check)

    def add_files(self, paths: Iterable[Path]) -> None:
        """Store the results of other hosts, all or none. A path is a file or a run's directory.

        Raises:
            QualifyError: a directory has no results, and is not that of a run.
            SigningError: a result does not count.
        """
        result_files = [file for path in paths for file in _result_files(path)]
        for path in result_files:
            if not path.is_file() or path.stat().st_size > MAX_STATEMENT_SIZE:
                raise QualifyError(
                    f"{path} is not a test result, which is a file of at most 1 MiB",
                    "pass a run's directory",
                )
        contents = {str(path): path.read_bytes() for path in result_files}
        # `read` raises for a result that does not count, so check all before any is stored.
        for where, data in contents.items():
            read(self.release, data, where, self._qualifiers)
        for where, data in contents.items():
            self._add_signed(data, where)

    def _add_signed(self, data: bytes, where: str) -> None:
        result = read(self.release, data, where, self._qualifiers)
        self._write(RESULTS.file_name(data), data)
        self._remember(data, result)
        self.bundles[hashlib.sha256(data).hexdigest()] = data
        if self._store:
            self.publish_to(self._store)


def _result_files(path: Path) -> list[Path]:
    """Return the signed results in a directory, or else the path itself."""
    folder = path / FOLDER if (path / FOLDER).is_dir() else path
    listed = sorted(folder.glob(f"*{SUFFIX}")) if path.is_dir() else [path]
    if not listed and not (path / JUNIT).is_file():  # A run may have had nothing to do.
        raise QualifyError(f"{path} has no signed results", "pass a run's directory")
    return listed
