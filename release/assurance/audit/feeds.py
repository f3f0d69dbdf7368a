"""Get the feeds from their URLs or files, through the cache, and refuse those that are stale.

A *feed* is a database of vulnerabilities: that of Debian, of the kernel, or of Python packages.
"""

import datetime
import email.utils
import functools
import hashlib
import tempfile
from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from http import HTTPStatus
from pathlib import Path
from urllib.parse import unquote, urlsplit

from release.assurance.audit import cache, debian, feed_files, kernel, pypi
from release.assurance.audit.cache import Copy
from release.assurance.audit.json_stream import MalformedError
from release.assurance.audit.model import AuditError, FeedInfo
from release.assurance.audit.reduced_feed import ReducedFeed
from release.assurance.audit.settings import DEBIAN_FEED, PYTHON_FEED, FeedSettings
from services.lib.cli.durations import format_age
from services.lib.http import body
from services.lib.http.client import Client
from services.lib.http.download import Downloader
from services.lib.http.errors import HttpError, StatusError, TooLargeError
from services.lib.http.route import Response
from services.lib.text.redaction import shown_location
from services.lib.text.sizes import mebibytes, megabytes
from tools.workspace import cache_dir

REUSE_S = 3600
"""For this long, a download is used again without a request."""

_CLOCK_SKEW_S = 86400
_TIMEOUT_S = 120.0
_REPORT_BYTES = 20_000_000

Log = Callable[[str], object]


@dataclass(frozen=True, slots=True)
class _Kind:
    """A kind of feed.

    `parse` gets the feed's path, and the latest Unix time that a record can plausibly have.
    `is_feed_file` selects the files of a directory by name, so `bool` takes them all.
    """

    name: str
    title: str
    option: str
    parse: Callable[[Path, float], ReducedFeed]
    is_feed_file: Callable[[str], bool]


_DEBIAN = _Kind("debian", "the Debian feed", "--debian-feed", debian.parse, debian.is_feed_file)
_KERNEL = _Kind("kernel", "the kernel feed", "--kernel-feed", kernel.parse, kernel.is_feed_file)
_PYTHON = _Kind("python", "the Python feed", "--python-feed", pypi.parse, debian.is_feed_file)
_REJECTED = _Kind(
    "rejected", "the list of rejected CVEs", "--kernel-rejected", kernel.parse_rejected, bool
)


class Feeds:
    """The data of the feeds. `info` says where they are from, and how old they are."""

    def __init__(
        self,
        of_debian: ReducedFeed,
        of_kernel: ReducedFeed,
        info: tuple[FeedInfo, ...] = (),
        rejected: frozenset[str] = frozenset(),
        of_python: ReducedFeed | None = None,
    ) -> None:
        self.of_python = of_python
        self.info = info
        self.debian_releases = debian.releases(of_debian)
        self.rejected = rejected | kernel.rejected(of_kernel)
        self.entries = functools.cache(functools.partial(debian.entries, of_debian))
        """Returns the entries for the number of a Debian release and a source package."""
        self._of_kernel = of_kernel
        self._verdicts: dict[str, Mapping[str, kernel.Verdict]] = {}

    @functools.cached_property
    def kernel_records(self) -> Mapping[str, kernel.Record]:
        """The kernel's records by ID, including the rejected ones."""
        return kernel.records(self._of_kernel)

    def kernel_verdicts(self, upstream: str) -> Mapping[str, kernel.Verdict]:
        """Return what each record says about a kernel version. Flavors and releases share them."""
        if upstream not in self._verdicts:
            records = self.kernel_records.values()
            self._verdicts[upstream] = {
                record.id: kernel.judge(record, upstream) for record in records
            }
        return self._verdicts[upstream]


def load(
    settings: FeedSettings, now: datetime.datetime, log: Log, directory: Path | None = None
) -> Feeds:
    """Return the feeds. `directory` is the cache, by default the user's.

    Raises:
        AuditError: a feed is missing, unreadable or stale.
    """
    getter = _Getter(settings, now.timestamp(), log, directory or cache_dir() / "audit")
    reduced = {}
    info = []
    locations = {_DEBIAN: settings.debian, _KERNEL: settings.kernel}
    if python := _python_feed(settings, getter.directory):
        locations[_PYTHON] = python
    for kind, location in locations.items():
        copy = getter.get(kind, location)
        date = datetime.datetime.fromtimestamp(int(copy.date), datetime.UTC)
        if (age := now.timestamp() - copy.date) > settings.max_age:
            remedy = "leave out --offline" if settings.offline else "get a current copy"
            raise AuditError(
                f"{kind.title} {_shown(location)} is stale: it is from {date:%Y-%m-%d}, "
                f"{_age(age)} ago, and the limit is {_age(settings.max_age)}",
                f"{remedy}, or accept its age with --max-age {int(age // 86400) + 1}d",
            )
        feed = copy.reduced
        reduced[kind] = feed
        info.append(FeedInfo(kind.name, feed.format, _shown(location), date, feed.records))
    rejected: frozenset[str] = frozenset()
    if settings.kernel_rejected:
        rejected = kernel.rejected(getter.get(_REJECTED, settings.kernel_rejected).reduced)
    return Feeds(reduced[_DEBIAN], reduced[_KERNEL], tuple(info), rejected, reduced.get(_PYTHON))


def _python_feed(settings: FeedSettings, directory: Path) -> str:
    """Return the location of the Python feed, or "" if audits must report it as a gap.

    The default Python feed is used only with the default Debian feed. A host with its own copy of
    the Debian feed may have no access to the Internet.
    """
    if settings.python or settings.debian != DEBIAN_FEED:
        return settings.python
    is_cached = cache.path_of(directory, _PYTHON.name, PYTHON_FEED).exists()
    return PYTHON_FEED if is_cached or not settings.offline else ""


@dataclass(frozen=True, slots=True)
class _Getter:
    settings: FeedSettings
    now: float
    log: Log
    directory: Path

    def get(self, kind: _Kind, location: str) -> Copy:
        path = cache.path_of(self.directory, kind.name, location)
        cached = cache.load(path)
        what = f"{kind.title} {_shown(location)}"
        hint = f"name another one with {kind.option}"
        try:
            if "://" in location and not location.startswith("file://"):
                copy = self._of_url(kind, location, cached)
            else:
                copy = self._of_path(kind, _path(location), cached)
        except MalformedError as error:
            raise AuditError(f"{what} is unreadable: {error}", hint) from None
        except HttpError as error:
            advice = error.advice or ("try again later" if error.transient else "check the URL")
            if cached and self.settings.refresh:
                advice += "; to use the cached copy, leave out --refresh-feeds"
            raise AuditError(
                f"cannot download {what}: {error.reason}",
                f"{advice}; or pass a copy with {kind.option} FILE",
            ) from error
        except OSError as error:
            raise AuditError(f"cannot read {what}: {error.strerror}", hint) from error
        if copy.modified > self.now + _CLOCK_SKEW_S:
            raise AuditError(f"{what} has a date in the future", "check the clocks")
        if copy is not cached:
            try:
                cache.store(path, copy)
            except OSError as error:
                self.log(f"warning: cannot cache {kind.title} in {path.parent}: {error.strerror}")
        # A check that is dated in the future must not make the copy seem newer than now.
        return replace(copy, checked=min(copy.checked, self.now))

    def _of_path(self, kind: _Kind, path: Path, cached: Copy | None) -> Copy:
        if path.is_dir():
            names = feed_files.listing(path, kind.is_feed_file)
        elif path.is_file() or not path.exists():
            names = [""]  # `path / ""` is the file itself.
        else:
            raise MalformedError("it is neither a file nor a directory")
        stats = [(path / name).stat() for name in names]
        facts = [(stat.st_size, stat.st_mtime_ns, stat.st_ctime_ns) for stat in stats]
        tag = hashlib.sha256(ascii((names, facts)).encode()).hexdigest()
        if cached and cached.tag == tag and not self.settings.refresh:
            return cached
        self.log(f"read {kind.title} {path}")
        reduced = kind.parse(path, self.now + _CLOCK_SKEW_S)
        modified = max(1.0, *(stat.st_mtime for stat in stats))  # 0 would mean "no date".
        return Copy(reduced, modified, self.now, tag)

    def _of_url(self, kind: _Kind, url: str, cached: Copy | None) -> Copy:
        if self.settings.offline:
            if cached is None:
                raise AuditError(
                    f"{kind.title} {_shown(url)} is not in the cache",
                    f"leave out --offline, or pass a copy with {kind.option} FILE",
                )
            return cached
        if cached and self._may_reuse(cached):
            return cached
        return self._download_or_cached(kind, url, cached)

    def _may_reuse(self, cached: Copy) -> bool:
        is_fresh = self.now - cached.date <= self.settings.max_age
        is_just_checked = 0 <= self.now - cached.checked < REUSE_S
        return not self.settings.refresh and is_fresh and is_just_checked

    def _download_or_cached(self, kind: _Kind, url: str, cached: Copy | None) -> Copy:
        self.log(f"download {kind.title} {_shown(url)}")
        try:
            return self._download(kind, url, cached)
        except HttpError as error:
            status = error.status if isinstance(error, StatusError) else 0
            if cached and status == HTTPStatus.NOT_MODIFIED:
                return replace(cached, checked=self.now)
            is_outage = error.transient or not error.connected
            if cached is None or self.settings.refresh or not is_outage:
                raise
            self.log(f"warning: cannot download {kind.title}, so its cached copy is used: {error}")
            return cached

    def _download(self, kind: _Kind, url: str, cached: Copy | None) -> Copy:
        headers = {"Accept-Encoding": "gzip"}
        if cached and cached.tag:
            headers["If-None-Match"] = cached.tag
        elif cached and cached.modified:
            headers["If-Modified-Since"] = email.utils.formatdate(cached.modified, usegmt=True)
        progress = Downloader().progress(url)
        self.directory.mkdir(parents=True, exist_ok=True)
        with tempfile.NamedTemporaryFile(dir=self.directory, prefix=".download-") as file:
            with Client(_TIMEOUT_S).open(url, headers=headers, progress=progress) as response:
                self._save(url, response, file.write)
            file.flush()
            reduced = kind.parse(Path(file.name), self.now + _CLOCK_SKEW_S)
        tag = response.getheader("ETag", "")
        tag = tag if tag.isascii() and tag.isprintable() and len(tag) < 256 else ""
        return Copy(reduced, _last_modified(response), self.now, tag)

    def _save(self, url: str, response: Response, write: Callable[[bytes], object]) -> None:
        too_large = TooLargeError(url, f"it is larger than {mebibytes(feed_files.MAX_SIZE)}")
        if (response.length or 0) > feed_files.MAX_SIZE:
            raise too_large
        size = 0
        for chunk in body.chunks(url, response):
            if not size:
                body.check_start("", chunk)  # Refuse an HTML page, whatever the URL ends in.
            size += len(chunk)
            if size > feed_files.MAX_SIZE:
                raise too_large
            write(chunk)
            is_report_due = size % _REPORT_BYTES < len(chunk)  # This chunk has passed a multiple.
            if is_report_due:
                self.log(f"  {megabytes(size, '.0f')}")


def _last_modified(response: Response) -> float:
    try:
        when = email.utils.parsedate_to_datetime(response.getheader("Last-Modified", ""))
        return max(1.0, when.replace(tzinfo=when.tzinfo or datetime.UTC).timestamp())
    except ValueError, OverflowError:
        return 0.0


def _path(location: str) -> Path:
    return Path(unquote(urlsplit(location).path) if location.startswith("file://") else location)


def _shown(location: str) -> str:
    return shown_location(location)


def _age(seconds: float) -> str:
    return format_age(seconds, prose=True)
