"""Check that a repository's public URL serves what was published, as machines request it."""

import re
import time
from collections.abc import Callable, Iterable
from http import HTTPStatus
from pathlib import Path
from urllib.parse import quote

from release.repository.bucket.client import in_parallel
from release.repository.bucket_transaction import timestamp_version
from release.repository.errors import RepositoryError
from release.repository.store import Store
from release.repository.transaction import TIMESTAMP
from services.lib.http.client import Client
from services.lib.http.errors import HttpError, StatusError
from services.lib.runtime.retry import Backoff
from services.lib.trust import LIMITS

WAIT_S = 60
"""How long a cache may take to show a new timestamp."""

_BACKOFF = Backoff(1.0, 10.0)
_MAX_AGE = re.compile(r"(?:max-age|s-maxage)=(\d{1,12})")
_HINT = (
    "check that the URL leads to this repository, that anyone may read it, and that no cache "
    "keeps the timestamp or a 404 response; then check again"
)


class NotPublicError(RepositoryError):
    """Machines do not get what the repository holds."""


def check(
    store: Store,
    url: str,
    files: Iterable[Path],
    log: Callable[[str], None],
    ranged: Iterable[Path] = (),
) -> int:
    """Compare the timestamp and some files with those at `url`. Return the number of files.

    Metadata is compared in full, and targets by their size, so that no release is downloaded.
    Of each file in `ranged`, a closed range is requested, and an open one as for resuming.

    Raises:
        NotPublicError: a file is missing or differs, or the server ignores a range.
    """
    client = Client(agent="services.lib.trust")
    base = url.rstrip("/")
    _await_timestamp(store, client, base, log)

    def problem(path: Path) -> str:
        relative = path.relative_to(store.directory).as_posix()
        address = f"{base}/{quote(relative)}"
        try:
            if relative.startswith("metadata/"):
                same = client.read(address, LIMITS.targets_max_length) == path.read_bytes()
            else:
                same = _size(client, address) == path.stat().st_size
        except HttpError as error:
            return error.message
        except FileNotFoundError:
            return f"{path} is missing"
        return "" if same else f"{address} differs from {path}"

    wanted = sorted(set(files) - {store.metadata / TIMESTAMP})
    problems = [message for message in in_parallel(problem, wanted) if message]
    if problems:
        existence = zip(wanted, in_parallel(lambda path: path.is_file(), wanted), strict=True)
        if lost := [path for path, exists in existence if not exists]:
            raise NotPublicError(
                f"the repository itself has lost {lost[0]}{_more(len(lost))}",
                "take what is lost from a mirror's directory or another copy, by repeating the "
                "check with --restore-from LOCATION; without a copy, withdraw the release",
            )
        raise _error(base, f"{problems[0]}{_more(len(problems))}")
    for path in ranged:
        _check_range(
            client, base, path.relative_to(store.directory).as_posix(), path.stat().st_size
        )
    return len(wanted) + 1


def _more(count: int) -> str:
    return f" (and {count - 1} more)" if count > 1 else ""


def _check_range(client: Client, base: str, relative: str, size: int) -> None:
    def is_honoured(offset: int, end: str) -> bool:
        """Request a range of one byte, and return whether exactly that byte is served."""
        headers = {"Range": f"bytes={offset}-{end}"}
        try:
            with client.open(f"{base}/{quote(relative)}", headers=headers) as response:
                part = response.getheader("Content-Range") or ""
                is_partial = response.status == HTTPStatus.PARTIAL_CONTENT
                return is_partial and part.startswith(f"bytes {offset}-{offset}/")
        except HttpError as error:
            raise _error(base, f"a range request failed: {error.message}") from error

    if not is_honoured(offset=1, end="1"):
        raise NotPublicError(
            f"{base} ignores range requests, so machines download more, and cannot resume",
            "let the server or the CDN pass on the Range header; then check again",
            command="./strake repository probe",
        )
    if not is_honoured(offset=size - 1, end=""):
        raise NotPublicError(
            f"{base} ignores ranges without an end, so machines cannot resume a download",
            "on Azure, set the account's DefaultServiceVersion to 2011-08-18 or later; then check "
            "again",
            command="./strake repository probe",
        )


def _await_timestamp(store: Store, client: Client, base: str, log: Callable[[str], None]) -> None:
    """Wait until the URL serves the current timestamp, and warn if caches may keep it for long.

    An older timestamp is tolerated for `WAIT_S`. A network error or a 5xx status is tolerated only
    in the first two attempts, and any other error status not at all.
    """
    address = f"{base}/metadata/{TIMESTAMP}"
    waited_s = 0.0
    failures = 0
    while True:
        try:
            with client.open(address, headers={"Cache-Control": "no-cache"}) as response:
                cache_control = response.getheader("Cache-Control") or ""
                served = response.read_all(LIMITS.timestamp_max_length)
        except HttpError as error:
            is_refused = isinstance(error, StatusError) and error.status < 500
            if is_refused or failures >= 2:
                raise _error(base, error.message) from error
            problem = error.message
        else:
            current = store.read(TIMESTAMP) or b""
            if served == current:
                break
            problem = _describe_outdated(base, address, served, current)
        if waited_s >= WAIT_S:
            raise _error(base, f"after {waited_s:.0f} s, {problem}")
        if not failures:
            log(f"waiting: {problem}")
        failures += 1
        waited_s += _BACKOFF.delay(failures)
        time.sleep(_BACKOFF.delay(failures))
    age = max(map(int, _MAX_AGE.findall(cache_control)), default=0)
    if age > WAIT_S:
        log(f"warning: caches may keep {address} for {age} s; let them obey its no-cache header")


def _describe_outdated(base: str, address: str, served: bytes, current: bytes) -> str:
    """Describe an older timestamp. Raises NotPublicError if `served` differs in another way."""
    ours = timestamp_version(current)
    theirs = timestamp_version(served)
    is_older_version = 0 < theirs < ours  # 0 stands for a malformed timestamp.
    if not is_older_version:
        raise _error(base, f"{address} is not this repository's timestamp")
    return f"{address} has version {theirs} instead of {ours}"


def _size(client: Client, address: str) -> int | None:
    with client.open(address, method="HEAD") as response:
        length = response.getheader("Content-Length") or ""
    return int(length) if length.isdecimal() else None


def _error(base: str, problem: str) -> NotPublicError:
    return NotPublicError(
        f"machines cannot update from {base}: {problem}", _HINT, command="./strake repository probe"
    )
