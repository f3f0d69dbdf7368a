"""Download locked Debian packages before any other part of the project can run.

The sources are those of tools/debian/source_order.py, and the files are stored as
tools/debian/store.py does. This module supports CPython 3.6 and later, and uses only the standard
library.
"""

import hashlib
import http.client
import io
import json
import os
import re
import shutil
import sys
import tarfile
import threading
import time
import urllib.error
import urllib.parse
import urllib.request
from concurrent.futures import ThreadPoolExecutor, as_completed
from pathlib import Path

ROOT = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
sys.path.append(ROOT)

from tools.debian import aptsources, source_order  # noqa: E402

WORKERS = 4
ATTEMPTS = 4
TIMEOUT_S = 30.0
CHUNK = 1 << 18

SNAPSHOT_ATTEMPTS = 8
LONGEST_PAUSE_S = 120
BUSY_STATUSES = (408, 429, 500, 502, 503, 504, 509)
RANGE_NOT_SATISFIABLE = 416

ETC_APT = Path("/etc/apt")
DEBOOTSTRAP_LOCK = os.path.join(ROOT, "3rdparty/debian/debootstrap.lock")

INSTALL_HINT = (
    "or install that CPython yourself; the top of ./pants lists the variables that select it"
)
_NETWORK_HINT = "check the network, or set STRAKE_DEBIAN_MIRROR to a Debian mirror; " + INSTALL_HINT


class BootstrapError(Exception):
    """A fatal error. Its arguments are the message and the hint."""


def locked_packages(lock, name):
    """Return the packages of one set of a lock file."""
    with open(lock, encoding="utf-8") as file:
        return [package for package in json.load(file)["packages"] if name in package["sets"]]


def choose_sources(store, env):
    """Return the sources to try. The first place of settings that names a mirror decides alone."""
    places = (env, _user_config(env), _recorded(store))
    try:
        users = next(filter(None, map(source_order.users_mirrors, places)), ())
    except ValueError as error:
        raise BootstrapError(str(error), _NETWORK_HINT) from error
    # If the user's config has this setting, build-support/setup.sh has exported it.
    snapshot = env.get(source_order.SNAPSHOT, "").rstrip("/")
    return source_order.choose(users, aptsources.mirror(ETC_APT), snapshot)


def _url(location):
    """Return the URL of a location, which may also be a path, or one of apt's `copy:` URLs."""
    if location.startswith("/"):
        return Path(location).as_uri()
    return re.sub(r"^(file|copy):/*", "file:///", location)


def _user_config(env):
    """Return the table [mirror] of the user's config.toml, by the names of the variables.

    Old versions of CPython have no TOML parser, so patterns find the table and its two keys.
    """
    base = env.get("XDG_CONFIG_HOME", "")
    if not base.startswith("/"):
        base = os.path.join(env.get("HOME", ""), ".config")
    table = re.search(
        r"^\[mirror\]$(.*?)(^\[|\Z)", read_text(base + "/strake/config.toml"), re.M | re.S
    )
    pairs = re.findall(
        r"""^\s*(content|debian)\s*=\s*["'](.*?)["']""", table[1] if table else "", re.M
    )
    names = {"content": source_order.CONTENT, "debian": source_order.DEBIAN}
    return {names[name]: value for name, value in pairs}


def _recorded(store):
    """Return the mirror settings that ./pants has recorded in the store."""
    return json.loads(read_text(os.path.join(store, "mirror.json")) or "{}")


def read_text(path):
    """Return the text of a file, or "" if it is missing or unreadable."""
    try:
        with open(path, encoding="utf-8", errors="replace") as file:
            return file.read()
    except OSError:
        return ""


def blob_path(store, package):
    """Return the path of a package in the store."""
    return os.path.join(store, "store/sha256", package["sha256"][:2], package["sha256"])


def fetch(packages, store, what):
    """Download missing packages, resuming partial files. Return the paths by package name."""
    files = {package["name"]: blob_path(store, package) for package in packages}
    missing = [
        package for package in packages if not _digest_matches(files[package["name"]], package)
    ]
    if not missing:
        return files
    downloader = Downloader(store)
    total = sum(package["size"] for package in missing)
    done = 0
    last_report = 0.0
    with ThreadPoolExecutor(WORKERS) as pool:
        jobs = {pool.submit(downloader.download, package): package for package in missing}
        try:
            for job in as_completed(jobs):
                job.result()
                done += jobs[job]["size"]
                if time.monotonic() - last_report > 2 or done == total:
                    last_report = time.monotonic()
                    log(f"fetching {what}: {done / 1e6:.0f} of {total / 1e6:.0f} MB")
        except BaseException:
            for job in jobs:
                job.cancel()
            raise
    return files


class Downloader:
    """Downloads packages from the first source that delivers each. Threads share one instance."""

    def __init__(self, store):
        self._store = store
        self._sources = choose_sources(store, os.environ)
        # Debian's public mirrors, or None until they have been looked up.
        self._public = None if self._sources.uses_public_mirrors else []
        # The mirrors on which all attempts at some package have failed.
        self._down = set()
        self._mutex = threading.Lock()
        chosen = source_order.proxies((os.environ, _recorded(store), aptsources.proxies(ETC_APT)))
        os.environ["no_proxy"] = chosen.pop("no", "")  # urllib reads it from the environment
        if "all" in chosen:
            chosen = {"http": chosen["all"], "https": chosen["all"], **chosen}
        self._opener = urllib.request.build_opener(urllib.request.ProxyHandler(chosen))
        self._archive = SnapshotClient(self._opener)

    def download(self, package):
        """Put a package into the store. Raises BootstrapError."""
        self._download(package, self._all_mirrors(), announce=True)

    def _all_mirrors(self):
        """Yield the mirrors in order. The public ones are looked up only when they are reached."""
        yield from self._sources.mirrors
        with self._mutex:
            if self._public is None:
                self._public = self._look_up_public_mirrors()
        yield from self._public

    def _look_up_public_mirrors(self):
        """Download debootstrap's package, and return the public mirrors that it names."""
        (package,) = locked_packages(DEBOOTSTRAP_LOCK, "debootstrap")
        deb = blob_path(self._store, package)
        if not _digest_matches(deb, package):
            try:
                self._download(package, self._sources.mirrors, announce=False)
            except BootstrapError:
                return []  # The caller's own download reports an error if it fails too.
        with open_data(deb) as tar:
            return source_order.public_mirrors(tar)

    def _download(self, package, mirrors, announce):
        """Try `mirrors`, and then the snapshot archive. Raises BootstrapError.

        With `announce`, the user is told when the snapshot archive is used.
        """
        target = blob_path(self._store, package)
        os.makedirs(os.path.dirname(target), exist_ok=True)
        part = os.path.join(os.path.dirname(target), ".cpython-" + package["sha256"])
        problems = []
        for mirror in self._down_last(mirrors):
            problem = self._try_mirror(mirror, package, part, target)
            if not problem:
                return
            problems.append(problem)
        reasons = problems[:1]  # Of the mirrors, the error names only the first that was tried.
        if self._sources.snapshot:
            if announce:
                self._archive.announce()
            problem = self._archive.download(self._sources.snapshot, package, part, target)
            if not problem:
                return
            reasons.append("the snapshot archive failed: " + problem)
        if not reasons:
            raise BootstrapError(
                "no Debian mirror is known: nothing is set and this host's apt names none",
                "set STRAKE_DEBIAN_MIRROR to the URL that holds debian/ and debian-security/; "
                + INSTALL_HINT,
            )
        raise BootstrapError(
            "package {name} {version}: ".format(**package) + "; ".join(reasons), _NETWORK_HINT
        )

    def _down_last(self, mirrors):
        """Yield the mirrors. Those that have been down come last."""
        postponed = []
        for mirror in mirrors:
            if mirror in self._down:
                postponed.append(mirror)
            else:
                yield mirror
        yield from postponed

    def _try_mirror(self, mirror, package, part, target):
        """Return why a mirror did not deliver the package, or an empty string if it did.

        The download goes to the file `part`, which is renamed to `target` once it is verified.

        A refusal, such as status 404 or a missing local file, ends the attempts at once. Any other
        failure, such as a timeout or status 503, is retried. A mirror that fails all attempts is
        marked as down, and later packages try it last.
        """
        url = _url(mirror.url(package["pool"], package["sha256"]))
        for attempt in range(ATTEMPTS):
            time.sleep(attempt)
            problem = "expected sha256 {}, found a different digest".format(package["sha256"])
            is_refused = False
            try:
                _receive(self._opener, url, part)
            except urllib.error.HTTPError as error:
                # Status 416 means that the mirror's file is no longer than what `part` has already.
                # The digest of `part` then decides.
                if error.code != RANGE_NOT_SATISFIABLE:
                    problem = str(error)
                    is_refused = error.code not in BUSY_STATUSES
            except (OSError, http.client.HTTPException) as error:
                problem = str(error) or type(error).__name__
                is_refused = url.startswith("file:")
            if _publish(part, target, package):
                return ""
            if is_refused:
                break
        else:
            self._down.add(mirror)
        shown = re.sub(r"//[^/]*@", "//", url)  # without a password
        return f"{problem} at {shown}"


def _publish(part, target, package):
    """Rename a download to `target` if it matches the lock. Delete it if it cannot be resumed."""
    if _digest_matches(part, package):
        os.chmod(part, 0o444)
        os.replace(part, target)
        return True
    if os.path.exists(part) and os.path.getsize(part) >= package["size"]:
        os.unlink(part)
    return False


class SnapshotClient:
    """A client of Debian's snapshot archive, which tools/debian/snapshot.py describes.

    It sends one request at a time, and none after the archive has turned out to be down.
    """

    def __init__(self, opener):
        self._opener = opener
        self._one_at_a_time = threading.Lock()
        self._announced = threading.Lock()
        self._outage = ""

    def announce(self):
        """Tell the user that the archive is in use, once."""
        if self._announced.acquire(blocking=False):
            log("note: downloading from Debian's snapshot archive, which is slow")
            log("hint: set STRAKE_DEBIAN_MIRROR to a nearby Debian mirror")

    def download(self, base, package, part, target):
        """Download a package to `target`. Return why that failed, or an empty string."""
        with self._one_at_a_time:
            return self._outage or self._with_retries(base, package, part, target)

    def _with_retries(self, base, package, part, target):
        """Download a package. Return why that failed, or an empty string.

        The number of attempts depends on the failure:

        - A busy archive (status 503, for example) gets SNAPSHOT_ATTEMPTS.
        - Any other HTTP error, such as 404, concerns only this package, and is not retried.
        - All other failures, such as a timeout, get ATTEMPTS.

        In the first and the last case, the archive is considered down once the attempts are used
        up, or if it asks for a pause above LONGEST_PAUSE_S. Later packages then fail at once, with
        the same reason.
        """
        for attempt in range(1, SNAPSHOT_ATTEMPTS + 1):
            problem = "it has no file with sha256 " + package["sha256"]
            attempts = ATTEMPTS
            pause = min(2**attempt, LONGEST_PAUSE_S)
            try:
                for url in self._file_urls(base, package):
                    _receive(self._opener, url, part)
                    if _publish(part, target, package):
                        return ""
            except urllib.error.HTTPError as error:
                problem = str(error)
                attempts = SNAPSHOT_ATTEMPTS if error.code in BUSY_STATUSES else 1
                retry_after = error.headers.get("Retry-After", "")
                if retry_after.isdecimal():
                    pause = max(pause, int(retry_after))
            except (OSError, http.client.HTTPException) as error:
                problem = str(error) or type(error).__name__
            except ValueError:
                problem = "it sent no list of files"
            if attempt >= attempts or pause > LONGEST_PAUSE_S:
                break
            time.sleep(pause)
        if attempts > 1:  # The failure was not a refusal of just this file.
            self._outage = problem
        return problem

    def _file_urls(self, base, package):
        """Return the URLs in the archive that may have the package. Raises ValueError."""
        path = urllib.parse.quote("/mr/binary/{name}/{version}/binfiles".format(**package))
        request = urllib.request.Request(f"{base}{path}?fileinfo=1", None, {"User-Agent": "strake"})
        with self._opener.open(request, timeout=TIMEOUT_S) as response:
            listing = response.read(source_order.LISTING_LIMIT)
        return source_order.snapshot_urls(base, listing, package["pool"], package["size"])


def _receive(opener, url, part):
    """Resume the download into `part`, or restart it if the server ignores the Range header."""
    with open(part, "ab") as file:
        headers = {"User-Agent": "strake"}
        if file.tell():
            headers["Range"] = f"bytes={file.tell()}-"
        with opener.open(
            urllib.request.Request(url, headers=headers), timeout=TIMEOUT_S
        ) as response:
            if response.getcode() != 206:
                file.truncate(0)
            shutil.copyfileobj(response, file, CHUNK)


def _digest_matches(path, package):
    digest = hashlib.sha256()
    try:
        with open(path, "rb") as file:
            for chunk in iter(lambda: file.read(CHUNK), b""):
                digest.update(chunk)
    except OSError:
        return False
    return digest.hexdigest() == package["sha256"]


def open_data(deb):
    """Return the tar file with the contents of a .deb."""
    with open(deb, "rb") as file:
        members = dict(_ar(file.read()))
    name = next(name for name in members if name.startswith("data.tar"))
    return tarfile.open(fileobj=io.BytesIO(members[name]))


def _ar(data):
    """Yield the name and content of each member of an `ar` archive (deb(5))."""
    position = len(b"!<arch>\n")
    while position < len(data):
        # A header has 60 bytes: the name in the first 16, and the decimal size in bytes 48 to 57.
        # Contents are padded to an even length.
        name = data[position : position + 16]
        size = int(data[position + 48 : position + 58])
        yield name.decode().strip().rstrip("/"), data[position + 60 : position + 60 + size]
        position += 60 + size + size % 2


def log(text):
    print(text, file=sys.stderr, flush=True)
